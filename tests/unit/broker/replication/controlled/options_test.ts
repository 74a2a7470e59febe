// SPDX-License-Identifier: Apache-2.0
/** Settings that change whom a master waits for, and how members connect. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { mutualTlsKeys, opensslTest, pairsOf, withAuthority } from "../../../../harness/certificates.ts";
import { eventually } from "../../../../harness/until.ts";
import { TIMEOUT_MS, unlessReopening, withSet } from "./set_steps.ts";

const timeout = TIMEOUT_MS;

test(
  "a learner follows every master, but is never waited for or elected",
  { timeout },
  withSet({ count: 3, pairs: ["slaveReadEnable=true"] }, async (steps) => {
    const { members: [learner, two, three], send, settled, bodiesAt } = steps;
    const hasCopied = (bodies: string) =>
      eventually(unlessReopening(async () => (await bodiesAt(learner)).join() === bodies));
    await learner.start("asyncLearner=true");
    await eventually(async () => steps.record()?.members.length === 1);
    await two.start();
    await settled(2, [2]);
    await three.start();
    await settled(2, [2, 3]);
    await send(two, "first");
    await hasCopied("first");
    await assert.rejects(steps.elect(1), /not in the in-sync set/);
    await two.member.stop();
    await settled(3, [3]);
    assert.equal((await send(three, "second")).code, ResponseCode.SUCCESS);
    await hasCopied("first,second");
    assert.deepEqual(steps.record()!.inSync, [3]);
  }),
);

test(
  "with allAckInSyncStateSet=false a send waits for inSyncReplicas, and consumers for the whole set",
  { timeout },
  withSet({
    count: 3,
    pairs: [
      ...["allAckInSyncStateSet=false", "inSyncReplicas=2"],
      ...["slaveTimeout=600000", "haMaxTimeSlaveNotCatchup=600000", "haHousekeepingInterval=600000"],
    ],
  }, async ({ members: [one, , three], startAll, send, bodiesAt }) => {
    await startAll();
    three.cutLog();
    assert.equal((await send(one, "two copies")).code, ResponseCode.SUCCESS);
    assert.deepEqual(await bodiesAt(one), []);
    three.heal();
    await eventually(async () => (await bodiesAt(one)).join() === "two copies");
  }),
);

opensslTest("members replicate over TLS in either role", { timeout }, () =>
  withAuthority((ca) => {
    const keys = Object.entries(mutualTlsKeys(ca)).filter(([key]) => key !== "tls.server.mode");
    const pairs = [...pairsOf(Object.fromEntries(keys)), "haTlsEnable=true"];
    return withSet({ pairs, hasOwnNetwork: true }, async (steps) => {
      const { members: [one, two], send, settled, bodiesAt } = steps;
      await steps.startAll();
      await send(one, "first");
      await steps.elect(2);
      await settled(2, [1, 2]);
      await send(two, "second");
      assert.deepEqual(await bodiesAt(two), ["first", "second"]);
    })();
  }));

test("a silent metrics collector does not hold up a role change", { timeout }, async () => {
  const sockets: Socket[] = [];
  const collector = createServer((socket) => sockets.push(socket.on("error", () => {})));
  await once(collector.listen(0, "127.0.0.1"), "listening");
  const otlp = [
    "metricsExporterType=OTLP_GRPC",
    `metricsGrpcExporterTarget=http://127.0.0.1:${(collector.address() as AddressInfo).port}`,
    `metricGrpcExporterTimeOutInMills=${2 * timeout}`,
  ];
  await withSet({ count: 1 }, async ({ members: [one], settled }) => {
    try {
      await one.start(...otlp);
      await settled(1, [1]);
    } finally {
      collector.close();
      for (const socket of sockets) socket.destroy();
    }
  })();
});
