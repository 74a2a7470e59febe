// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { POP_FROM } from "../../../../src/protocol/pop_start.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { brokerTest } from "../../../harness/configured_broker.ts";
import { Member, send, setAttribute } from "../clients/deployed_group.ts";

/** No message counts as recent. */
const AGED = ["accessMessageInMemoryMaxRatio=0"];
const BY_TIME = { consumeFromWhere: "CONSUME_FROM_TIMESTAMP" };

brokerTest(
  "a client that starts at a time chooses its offsets, unless its group is an old one",
  [],
  async (broker) => {
    for (const queueId of [0, 1]) await send(broker, ["a"], queueId);
    const member = await Member.join(broker, "a", { T: "*" }, BY_TIME);
    assert.equal(await member.startOf(0), undefined);
    await member.ask(RequestCode.UPDATE_CONSUMER_OFFSET, { queueId: 0, commitOffset: 1 });
    assert.equal(await member.startOf(1), undefined);
    await member.leave();
    await member.heartbeat();
    assert.equal(await member.startOf(1), 0);
  },
);

for (const pairs of [[], AGED]) {
  brokerTest(`a group starts at the time in its settings [${pairs}]`, pairs, async (broker) => {
    await send(broker, ["a", "b"]);
    await broker.pass(1000);
    await setAttribute(broker, POP_FROM, String(broker.clock.nowMs()));
    await send(broker, ["c", "d"]);
    await broker.pass(1000);
    assert.equal(await (await Member.join(broker, "a", { T: "*" })).startOf(0), 2);
    const fromFirst = await Member.join(broker, "b", { T: "*" }, {
      consumeFromWhere: "CONSUME_FROM_FIRST_OFFSET",
    });
    assert.equal(await fromFirst.startOf(0), pairs === AGED ? undefined : 0);
  });
}

for (const consumeType of ["CONSUME_PASSIVELY", "CONSUME_ACTIVELY"]) {
  brokerTest(
    `an added topic starts when its first member has joined, even after a restart (${consumeType})`,
    AGED,
    async (broker) => {
      for (const queueId of [0, 1]) await send(broker, ["a", "b"], queueId);
      await Member.join(broker, "old", { U: "*" }, { consumeType });
      const added = await Member.join(broker, "new", { T: "*", U: "*" }, { consumeType });
      await broker.pass(1000);
      for (const queueId of [0, 1]) await send(broker, ["c"], queueId);
      assert.equal(await added.startOf(0), 2);
      await broker.stop();
      await broker.start();
      await added.heartbeat();
      assert.equal(await added.startOf(1), 2);
    },
  );
}

brokerTest("a program that pulls by itself chooses where its new group starts", AGED, async (broker) => {
  await send(broker, ["a"]);
  const member = await Member.join(broker, "a", { T: "*" }, { consumeType: "CONSUME_ACTIVELY" });
  assert.equal(await member.startOf(0), undefined);
});
