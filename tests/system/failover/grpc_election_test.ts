// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { adminPeer, ask } from "../../../src/requests/ask.ts";
import { Code } from "../../../src/grpc/generated/definition_pb.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { bodyOf, message, TestClient } from "../../unit/grpc/client.ts";
import { createGroup, createTopic, startWorld } from "../../unit/grpc/world.ts";
import { PATIENCE_MS } from "../../harness/processes/child.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { etcdTest } from "./etcd.ts";
import { Site, TOPIC } from "./site.ts";

/** The official clients make their attempts without a pause. */
const ATTEMPT_COUNT = 3;

async function send(client: TestClient): Promise<void> {
  const failures: string[] = [];
  while (failures.length < ATTEMPT_COUNT) {
    const { status } = await client.call("sendMessage", { messages: [message(TOPIC, "m")] });
    if (status.code === Code.OK) return;
    failures.push(status.message);
  }
  assert.fail(failures.join("; "));
}

etcdTest(
  "an election costs no send of a gRPC client whose route still names the old master",
  async () => {
    const ports = [await freePort(), await freePort()];
    const brokerProperties = (index: number) => ({ grpcServerPort: ports[index] });
    await Site.with({ size: 1, brokers: ["rmq", "rmq"], brokerProperties }, async (site) => {
      for (let round = 0; round < 2; round++) {
        const index = site.brokers.indexOf(await site.inSync());
        const client = new TestClient(`http://127.0.0.1:${ports[index]}`);
        let isElected = false;
        const sending = async () => {
          while (!isElected) await send(client);
        };
        try {
          await send(client);
          const electing = site.elect(site.brokers[1 - index]).then(() => site.inSync());
          await Promise.all([sending(), electing.finally(() => isElected = true)]);
          await send(client);
        } finally {
          client.close();
        }
      }
    });
  },
);

etcdTest("a long poll that a member has forwarded to another master outlasts its role change", async () => {
  const ports = [await freePort(), await freePort()];
  const longPolls = { grpcClientConsumerMaxLongPollingTimeoutMillis: PATIENCE_MS };
  const brokerProperties = (index: number) => ({ grpcServerPort: ports[index], ...longPolls });
  await Site.with({ size: 1, brokers: ["rmq", "rmq"], brokerProperties }, async (site) => {
    await using stack = new AsyncDisposableStack();
    const defer = (cleanUp: () => unknown) => stack.defer(async () => void await cleanUp());
    const other = await startWorld(defer, `namesrvAddr=${site.namesrvAddr}`, "brokerName=broker-b");
    await createTopic(other.admin, "t");
    await createGroup(other.admin, "g", {});
    const slave = site.brokers[1];
    await createGroup(adminPeer(site.client, (await site.master()).address, PATIENCE_MS), "g", {});
    const client = stack.adopt(new TestClient(`http://127.0.0.1:${ports[1]}`), (one) => one.close());
    // This client never leaves its first endpoint, which therefore forwards to other sets.
    client.headers["x-mq-language"] = "NODE_JS";
    const polling = client.receive("t", "g", {
      messageQueue: { topic: { name: "t" }, broker: { name: "broker-b" } },
      longPollingTimeout: durationFromMs(PATIENCE_MS),
    });
    const queue = { consumerGroup: "g", topic: "t", queueId: "-1" };
    await site.until(
      "the forwarded poll",
      async () => (await ask(other.admin, RequestCode.POLLING_INFO, queue)).fields!.pollingNum === "1",
    );
    await site.elect(slave);
    await site.inSync();
    // This call waits until the port serves the new master.
    await send(client);
    await other.client.send("t", "after the election");
    const received = await polling;
    assert.deepEqual(received.map(bodyOf), ["after the election"]);
    assert.equal(await client.ack("g", received[0]), "OK");
  });
});
