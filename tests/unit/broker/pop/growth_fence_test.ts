// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { fifoQueueOf } from "../../../../src/protocol/fifo_queue.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { putTopic } from "../../../../src/requests/topics.ts";
import { brokerTest, type ConfiguredBroker } from "../../../harness/configured_broker.ts";
import { Member, send } from "../clients/deployed_group.ts";

const KEYS = Array.from({ length: 20 }, (_, at) => `key${at}`);
const BY_KEY = { order: true, orderByKey: true };

function resize({ admin }: ConfiguredBroker, count: number) {
  const config = topicConfig("T", { readQueueNums: count, writeQueueNums: count });
  return putTopic(admin, config, new Map([["+message.type", "FIFO"]]));
}

for (const [order, pop] of Object.entries({ key: BY_KEY, queue: { order: true } })) {
  for (const laterMs of [0, 60_000]) {
    brokerTest(
      `pops by ${order} keep the order ${laterMs} ms after their topic has grown twice`,
      [],
      async (broker) => {
        // The producer learns of each growth late.
        for (const [round, [count, knownCount]] of [[2, 2], [4, 2], [4, 4], [8, 4], [8, 8]].entries()) {
          await resize(broker, count);
          await broker.pass(1000);
          for (const key of KEYS) {
            const header = { queueId: String(fifoQueueOf(key, knownCount)) };
            await broker.send({ body: `${key} ${round}`, properties: { __SHARDINGKEY: key }, header });
          }
        }
        await broker.stop();
        await broker.start();
        await broker.pass(laterMs, 10_000);
        const member = await Member.join(broker, "a", { T: "*" });
        const received: string[] = [];
        for (let count = 0; count < 100; count++) {
          received.push(...await member.pop({ ...pop, maxMsgNums: 4 }));
        }
        for (const key of KEYS) {
          const rounds = received.filter((body) => body.startsWith(`${key} `)).map((body) => body.at(-1));
          assert.equal(rounds.join(""), "01234", key);
        }
      },
    );
  }
}

for (const [laterMs, expected] of [[0, []], [60_000, ["new"]]] as const) {
  brokerTest(
    `a slow message from ${laterMs} ms after a growth lets [${expected}] pass`,
    [],
    async (broker) => {
      for (const count of [1, 2]) await resize(broker, count);
      await broker.pass(laterMs, 10_000);
      await send(broker, ["slow"], 0);
      const member = await Member.join(broker, "a", { T: "*" });
      const unacknowledged = {
        ...BY_KEY,
        queueId: 0,
        maxMsgNums: 1,
        invisibleTime: 60_000,
        pollTime: 0,
        initMode: 0,
      };
      await member.ask(RequestCode.POP_MESSAGE, unacknowledged);
      await send(broker, ["new"], 1);
      assert.deepEqual(await member.pop(BY_KEY), expected);
    },
  );
}
