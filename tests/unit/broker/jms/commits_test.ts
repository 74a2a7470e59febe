// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { DECISIONS_PER_BASE, MESSAGES_PER_STEP } from "../../../../src/broker/jms/commits.ts";
import { ConsumedMessages } from "../../../../src/broker/jms/consumed.ts";
import {
  decodeIndexes,
  decodeJmsCommit,
  encodeJmsCommit,
} from "../../../../src/protocol/bodies/jms_commit.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { bodyBytes } from "../../../harness/memory_connection.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { turns } from "../../../harness/until.ts";
import { Bank, GROUP, INVISIBLE_MS, textOf } from "./bank.ts";

function bankTest(name: string, run: (bank: Bank) => Promise<void>): void {
  test(name, async () => {
    const bank = await Bank.open();
    await run(bank);
    await bank.broker!.stop();
  });
}

bankTest(
  "a message and its revived copies can be consumed only once, also after a long outage",
  async (bank) => {
    for (const body of ["a", "b"]) await bank.send(body);
    const [a, b] = await bank.pop();
    await bank.pass(INVISIBLE_MS + 4000);
    const copies = await bank.pop();
    assert.deepEqual(copies.map(textOf), ["a", "b"]);
    assert.deepEqual(decodeIndexes(bodyBytes((await bank.transfer([b, ...copies]))!)), [2]);
    assert.equal((await bank.transfer([copies[0]]))?.code, ResponseCode.SUCCESS);
    assert.deepEqual(decodeIndexes(bodyBytes((await bank.transfer([b, a]))!)), [1]);
    bank.die(3_600_000);
    await bank.start();
    await bank.pass(4000);
    const again = await bank.pop();
    assert.ok(again.some((one) => textOf(one) === "a" && one.reconsumeTimes === 2));
    assert.deepEqual([...new Set((await bank.due(again)).map(textOf))], ["b"]);
    assert.deepEqual(await bank.bodies("out"), ["a"]);
  },
);

bankTest("a receipt for a message that a failover has replaced consumes nothing", async (bank) => {
  await bank.send("new");
  const [message] = await bank.pop();
  for (const other of [{ storeTimestampMs: 1 }, { physicalOffset: 7 }, { physicalOffset: 2 ** 40 }]) {
    assert.equal((await bank.transfer([{ ...message, ...other }]))?.code, ResponseCode.MESSAGE_ILLEGAL);
  }
  assert.deepEqual([await bank.due([message]), await bank.bodies("out")], [[message], []]);
});

bankTest("a commit with a message that can't be stored has no effect", async (bank) => {
  await bank.send("a");
  const received = await bank.pop();
  const sends = [["missing", "x"], ["out", ""], ["out", "x".repeat(1 << 20)], ["rmq_sys_jms~commits", "x"]];
  for (const bad of [...sends, ["out", "x", "TRAN_MSG\x01true\x02PGROUP\x01p"]]) {
    const { code } = (await bank.commit(received, [["out", "good"], bad]))!;
    assert.ok(code !== ResponseCode.SUCCESS && code !== ResponseCode.FLUSH_DISK_TIMEOUT, bad[0]);
  }
  const hugeGroup = encodeJmsCommit({ sends: [], receipts: [{ ...received[0], group: "g".repeat(1000) }] });
  const emptySend = Buffer.from('\0\0\0\x1c{"sends":[[]],"receipts":[]}');
  for (const body of [null, Buffer.of(0, 0, 0, 9, 1), emptySend, Buffer.from(hugeGroup)]) {
    assert.match(
      (await bank.ask({ code: RequestCode.COMMIT_JMS_TRANSACTION, body }))!.remark!,
      /is malformed/,
    );
  }
  bank.die(1);
  await bank.start();
  assert.deepEqual([await bank.due(received), await bank.bodies("out")], [received, []]);
});

const REWINDS = {
  "a reset": [RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, { group: GROUP, timestamp: "0", isForce: "true" }],
  "a lower offset": [RequestCode.UPDATE_CONSUMER_OFFSET, {
    consumerGroup: GROUP,
    queueId: "0",
    commitOffset: "0",
  }],
  "the deletion of the group": [RequestCode.DELETE_SUBSCRIPTIONGROUP, {
    groupName: GROUP,
    cleanOffset: "true",
  }],
} as const;

for (const [name, [code, fields]] of Object.entries(REWINDS)) {
  bankTest(`after ${name}, consumed messages are due again`, async (bank) => {
    await bank.send("a");
    const received = await bank.pop();
    await bank.transfer(received);
    await bank.pass(1000);
    assert.deepEqual(await bank.due(received), []);
    assert.equal((await bank.ask({ code, fields: { ...fields, topic: "in" } }))?.code, ResponseCode.SUCCESS);
    assert.deepEqual(await bank.due(received), received);
    bank.die(1);
    await bank.start();
    assert.deepEqual(await bank.due(received), received);
  });
}

bankTest("the messages of a recreated topic are not taken for consumed ones", async (bank) => {
  await bank.send("old");
  await bank.transfer(await bank.pop());
  await bank.ask({ code: RequestCode.DELETE_TOPIC_IN_BROKER, fields: { topic: "in" } });
  await bank.createTopic("in");
  for (const body of ["a", "b"]) await bank.send(body);
  const [a, b] = await bank.pop();
  await bank.transfer([b]);
  assert.deepEqual(await bank.due([a, b]), [a]);
});

bankTest("consumed messages are known after more commits than a start reads", async (bank) => {
  for (const body of ["a", "b"]) await bank.send(body);
  const [a, b] = await bank.pop();
  await bank.transfer([a]);
  await Promise.all(Array.from({ length: DECISIONS_PER_BASE + 5 }, () => bank.commit([], [["out", "x"]])));
  bank.die(1);
  await bank.start();
  assert.deepEqual(await bank.due([a, b]), [b]);
});

const LARGE = Array.from({ length: 2 * MESSAGES_PER_STEP + 1 }, (_, at) => `${at}`);

/** Begins a large commit, while another producer sends to the same queue in every turn. */
async function beginLarge(bank: Bank, turnCount: number): Promise<void> {
  void bank.commit([], LARGE.map((body) => ["out", body]));
  for (let turn = 0; turn < turnCount; turn++) {
    void bank.send("other", "out");
    await turns(1);
  }
}

/** @returns whether the large commit has taken effect */
async function requireAllOrNothing(bank: Bank): Promise<boolean> {
  const bodies = (await bank.bodies("out")).filter((body) => body !== "other");
  assert.deepEqual(bodies, bodies.length === 0 ? [] : LARGE);
  return bodies.length > 0;
}

bankTest("other senders are served during a large commit, and later commits follow it", async (bank) => {
  const large = bank.commit([], LARGE.map((body) => ["out", body]));
  const small = bank.commit([], [["out", "small"]]);
  let isDone = false;
  void small.then(() => isDone = true);
  for (; !isDone; await turns(1)) void bank.send("other", "out");
  assert.deepEqual([(await large)?.code, (await small)?.code], [0, 0]);
  const bodies = await bank.bodies("out");
  assert.deepEqual(bodies.filter((body) => body !== "other"), [...LARGE, "small"]);
  assert.ok(bodies.slice(bodies.indexOf("0"), bodies.indexOf(LARGE.at(-1)!)).includes("other"));
});

const INTERRUPTIONS: Record<string, (bank: Bank) => Promise<void>> = {
  "a kill": async (bank) => {
    bank.die(1);
    await bank.start();
  },
  "a power cut": async (bank) => {
    bank.die(1, new SeededRandom(1));
    await bank.start();
  },
  "a failed write": async (bank) => {
    bank.files.fail({ operation: "write", path: /commitlog/, code: "ENOSPC" });
    await bank.pass(5000);
  },
  "a reset and a kill": async (bank) => {
    const [code, fields] = REWINDS["a lower offset"];
    void bank.ask({ code, fields: { ...fields, topic: "in" } });
    await turns(1);
    bank.die(1);
    await bank.start();
  },
  "a stop": async (bank) => {
    await bank.broker!.stop();
    await bank.start();
  },
};

for (const [name, interrupt] of Object.entries(INTERRUPTIONS)) {
  test(`a large commit is atomic with ${name} in any of its turns`, async () => {
    const outcomes = new Set<boolean>();
    for (let turnCount = 1; turnCount <= 12; turnCount++) {
      const bank = await Bank.open("flushDiskType=SYNC_FLUSH");
      await bank.send("a");
      await bank.commit(await bank.pop(), []);
      await bank.ask({
        code: RequestCode.UPDATE_CONSUMER_OFFSET,
        fields: { ...REWINDS["a lower offset"][1], topic: "in", commitOffset: "1" },
      });
      await beginLarge(bank, turnCount);
      await interrupt(bank);
      await bank.pass(2000);
      outcomes.add(await requireAllOrNothing(bank));
      await bank.broker!.stop();
    }
    assert.ok(outcomes.has(true));
  });
}

test("a commit is the same JSON object with and without line breaks", () => {
  const sends = LARGE.map((topic) => ({
    topic,
    queueId: 0,
    bornTimestampMs: 1,
    properties: "\n",
    body: Buffer.of(7),
  }));
  const commit = { sends, receipts: [{ group: "g", physicalOffset: 1, storeTimestampMs: 2 }] };
  const body = Buffer.from(encodeJmsCommit(commit));
  assert.deepEqual(decodeJmsCommit(body), commit);
  assert.deepEqual(decodeJmsCommit(body.map((byte, at) => at >= 4 && byte === 0x0a ? 0x20 : byte)), commit);
});

test("spans hold exactly what was added, merge, and stay bounded", () => {
  const random = new SeededRandom(1);
  const [consumed, model] = [new ConsumedMessages(), new Set<number>()];
  const span = (at: number) => ["g", "q", at * 10 - 10, at * 10] as const;
  const all = Array.from({ length: 60 }, (_, at) => at);
  while (model.size < all.length) {
    const at = random.between(0, all.length - 1);
    consumed.add(span(at));
    model.add(at);
    assert.deepEqual(all.filter((at) => consumed.has(span(at))), all.filter((at) => model.has(at)));
  }
  assert.deepEqual(consumed.toRows(), [["g", "q", [-10, 600]]]);
  for (const at of all) consumed.add(["gaps", "q", at * 2, at * 2 + 1]);
  consumed.trim(20);
  assert.ok(consumed.toRows().flatMap(([, , bounds]) => bounds).length <= 2 * 20);
  const copy = new ConsumedMessages();
  for (const row of consumed.toRows()) copy.addRow(row);
  assert.deepEqual(copy.toRows(), consumed.toRows());
  assert.ok(
    consumed.has(span(0)) && consumed.has(["gaps", "q", 118, 119]) && !consumed.has(["gaps", "q", 0, 1]),
  );
});
