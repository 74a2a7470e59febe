// SPDX-License-Identifier: Apache-2.0
/** What lets a supervisor take the members of a set one after the other. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeBrokerHealth } from "../../../../../src/protocol/bodies/broker_health.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { eventually } from "../../../../harness/until.ts";
import { type ControlledSet, type CuttableMember, TIMEOUT_MS, withSet } from "./set_steps.ts";

async function obstacleAt({ ask }: Pick<ControlledSet, "ask">, member: CuttableMember) {
  return decodeBrokerHealth((await ask(member, { code: RequestCode.GET_BROKER_HEALTH })).body).obstacle
    ?.cause;
}

test(
  "a slave is ready only while it is in sync",
  { timeout: TIMEOUT_MS },
  withSet({ pairs: ["syncBrokerMetadataPeriod=200"] }, async ({ members: [one, two], ...steps }) => {
    await one.start();
    await steps.settled(1, [1]);
    await steps.send(one, "to be copied");
    one.cutLog();
    await two.start();
    assert.deepEqual([await obstacleAt(steps, one), await obstacleAt(steps, two)], [undefined, "notInSync"]);
    one.heal();
    await eventually(async () => await obstacleAt(steps, two) === undefined);
    assert.deepEqual(steps.record()!.inSync, [1, 2]);
  }),
);

test(
  "a stopping master hands over, and forwards sends for shutdownForwardTime while it has a successor",
  { timeout: TIMEOUT_MS },
  withSet({}, async ({ members: [one, two], ...steps }) => {
    const sigterm = new AbortController();
    one.options = { stopping: sigterm.signal };
    await one.start("shutdownForwardTime=3600000");
    await steps.settled(1, [1]);
    await two.start();
    await steps.settled(1, [1, 2]);
    await steps.send(one, "before");
    sigterm.abort();
    const stopping = one.member.stop();
    await steps.settled(2, [1, 2]);
    assert.equal((await steps.send(one, "with an old route")).code, 0);
    assert.deepEqual(await steps.bodiesAt(two), ["before", "with an old route"]);
    await two.member.stop();
    await stopping;
  }),
);

test(
  "a stopping master asks again for its handover, because etcd may be electing a leader",
  { timeout: TIMEOUT_MS },
  withSet({}, async ({ members: [one, two], ...steps }, controller) => {
    await one.start("shutdownForwardTime=3600000");
    await steps.settled(1, [1]);
    await two.start();
    await steps.settled(1, [1, 2]);
    let requestCount = 0;
    const refusal = { code: ResponseCode.SYSTEM_ERROR, remark: "etcd can't be used" };
    controller.wrap(
      [RequestCode.CONTROLLER_ELECT_MASTER],
      (handler) => (request) => ++requestCount === 1 ? refusal : handler(request),
    );
    const stopping = one.member.stop();
    await steps.settled(2, [1, 2]);
    assert.equal((await steps.send(one, "with an old route")).code, 0);
    await two.member.stop();
    await stopping;
  }),
);
