// SPDX-License-Identifier: Apache-2.0
/** A few stored kilobytes can unpack to megabytes, so consumers unpack only what the application gets next. */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Consumer, PopConsumer } from "../../../src/client/mod.ts";
import { SysFlag } from "../../../src/protocol/message/sys_flag.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { startTestCluster, type TestCluster } from "../../harness/cluster.ts";
import { sendRequest } from "../../harness/requests.ts";
import { until } from "../../harness/until.ts";
import { ackNext, next, openScene, type Place } from "./simple_scenarios.ts";

const BODY = new Uint8Array(9 << 20);

let cluster: TestCluster;
let place: Place;

before(async () => {
  cluster = await startTestCluster();
  place = { nameServers: cluster.nameServer.address, brokerAddress: cluster.broker.address };
});
after(() => cluster.stop());

for (const kind of ["Consumer", "PopConsumer"]) {
  test(`a ${kind} ends a batch at 16 MiB of unpacked bodies`, async () => {
    await using scene = await openScene(place);
    const { topic, group } = scene;
    const producer = scene.producer({ compressOverBytes: 0 });
    for (let count = 0; count < 3; count++) await producer.send({ topic, body: BODY });
    const batches: number[][] = [];
    const options = {
      nameServers: place.nameServers,
      group,
      from: "first" as const,
      onMessages: (messages: { body: Uint8Array }[]) =>
        void batches.push(messages.map(({ body }) => body.length)),
    };
    await using consumer = kind === "Consumer"
      ? new Consumer({ ...options, subscriptions: { [topic]: "*" } })
      : new PopConsumer({ ...options, topic });
    await consumer.start();
    await until(() => batches.flat().length === 3);
    assert.deepEqual(batches, [[BODY.length, BODY.length], [BODY.length]]);
  });
}

test("a SimpleConsumer unpacks a body only when it hands the message out", async () => {
  await using scene = await openScene(place);
  const client = new RemotingClient();
  const damaged = sendRequest({ topic: scene.topic, header: { sysFlag: String(SysFlag.COMPRESSED) } });
  await scene.send("first");
  await client.request(place.brokerAddress, damaged, 60_000).finally(() => client.close());
  await scene.send("last");
  const consumer = scene.consumer();
  await (await next(consumer)).ack();
  assert.equal(scene.errors.length, 0);
  assert.deepEqual(await ackNext(consumer, 1), ["last"]);
  assert.match(scene.errors[0].message, /becomes a dead letter/);
});
