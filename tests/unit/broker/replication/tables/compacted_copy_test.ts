// SPDX-License-Identifier: Apache-2.0
/** Compacted topics in a replica set, with real brokers. */
import assert from "node:assert/strict";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { decodeRecords } from "../../../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../../../harness/broker_set.ts";
import { bodyOf } from "../../../../harness/requests.ts";
import { eventually } from "../../../../harness/until.ts";
import { TIMEOUT_MS, withSet } from "../controlled/set_steps.ts";

async function bodiesAt(member: Member, topic: string): Promise<string[]> {
  const bodies: string[] = [];
  for (let offset = 0;;) {
    const { records, nextBeginOffset } = await member.api.pull(topic, 0, offset);
    if (nextBeginOffset <= offset) return bodies;
    bodies.push(...decodeRecords([records]).map(bodyOf));
    offset = nextBeginOffset;
  }
}

const KEYS = Array.from({ length: 100 }, (_, index) => `key-${index}`);

function sendKey(set: BrokerSet, master: Member, topic: string, key: string) {
  return set.send(master, topic, { body: key, properties: { KEYS: key } });
}

/** The log loses the only message of Idle, and the first ones of Busy. */
async function stopWithExpiredKeys(set: BrokerSet, master: Member): Promise<void> {
  for (const topic of ["Busy", "Idle"]) {
    await master.api.body(RequestCode.UPDATE_AND_CREATE_TOPIC, {
      topic,
      readQueueNums: "1",
      writeQueueNums: "1",
      perm: "6",
      attributes: "+cleanup.policy=COMPACTION",
    });
  }
  await sendKey(set, master, "Idle", "only");
  for (const key of KEYS) await sendKey(set, master, "Busy", key);
  await master.stop();
  const log = join(master.store, "commitlog");
  for (const name of readdirSync(log).sort().slice(0, 2)) rmSync(join(log, name));
}

test(
  "a new member of a controlled set is in sync only when it has the expired keys",
  { timeout: TIMEOUT_MS },
  withSet({ pairs: ["mappedFileSizeCommitLog=8192"] }, async ({ set, members: [one, two], settled }) => {
    await one.start();
    await settled(1, [1]);
    await stopWithExpiredKeys(set, one.member);
    await one.start();
    await settled(1, [1]);
    await two.start();
    await settled(1, [1, 2]);
    await one.member.stop();
    await settled(2, [2]);
    assert.deepEqual(await bodiesAt(two.member, "Busy"), KEYS);
    assert.deepEqual(await bodiesAt(two.member, "Idle"), ["only"]);
  }),
);

test("a new slave fetches expired keys from its master, and gives them back to a master with a new disk", async () => {
  const set = await newBrokerSet(
    "mappedFileSizeCommitLog=8192",
    "slaveReadEnable=true",
    "enablePropertyFilter=true",
  );
  const { master, slave } = set;
  try {
    await master.start();
    await stopWithExpiredKeys(set, master);
    await master.start();
    await slave.start();
    await eventually(async () => (await bodiesAt(slave, "Idle").catch(() => [])).length > 0);
    await eventually(async () => (await bodiesAt(slave, "Busy")).length === KEYS.length);

    await master.stop();
    master.loseStore();
    await master.start();
    await sendKey(set, master, "Idle", "next");
    assert.deepEqual(await bodiesAt(master, "Busy"), KEYS);
    assert.deepEqual(await bodiesAt(master, "Idle"), ["only", "next"]);
    const popped = await master.api.body(RequestCode.POP_MESSAGE, {
      consumerGroup: "g",
      topic: "Busy",
      queueId: "-1",
      maxMsgNums: "32",
      initMode: "0",
      invisibleTime: "60000",
      pollTime: "0",
      bornTime: `${Date.now()}`,
      expType: "SQL92",
      exp: "KEYS in ('key-1', 'key-3')",
    });
    assert.deepEqual(
      decodeRecords([popped!]).map(bodyOf),
      ["key-1", "key-3"],
      "POP and filters read the copy",
    );
  } finally {
    await set.stop();
  }
});
