// SPDX-License-Identifier: Apache-2.0
/** Compacted topics in a replica set, with real brokers. */
import assert from "node:assert/strict";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { decodeRecords } from "../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { type Member, newBrokerSet } from "../../harness/broker_set.ts";
import { bodyOf } from "../../harness/requests.ts";
import { eventually } from "../../harness/until.ts";

async function bodiesAt(member: Member, topic: string): Promise<string[]> {
  const bodies: string[] = [];
  for (let offset = 0;;) {
    const { records, nextBeginOffset } = await member.api.pull(topic, 0, offset);
    if (nextBeginOffset <= offset) return bodies;
    bodies.push(...decodeRecords([records]).map(bodyOf));
    offset = nextBeginOffset;
  }
}

test("a new slave fetches expired keys from its master, and gives them back to a master with a new disk", async () => {
  const set = await newBrokerSet(
    "mappedFileSizeCommitLog=8192",
    "slaveReadEnable=true",
    "enablePropertyFilter=true",
  );
  const { master, slave } = set;
  try {
    await master.start();
    for (const topic of ["Busy", "Idle"]) {
      await master.api.body(RequestCode.UPDATE_AND_CREATE_TOPIC, {
        ...{ topic, readQueueNums: "1", writeQueueNums: "1", perm: "6" },
        attributes: "+cleanup.policy=COMPACTION",
      });
    }
    const send = (topic: string, key: string) =>
      set.send(master, topic, { body: key, properties: { KEYS: key } });
    const keys = Array.from({ length: 100 }, (_, index) => `key-${index}`);
    await send("Idle", "only");
    for (const key of keys) await send("Busy", key);
    await master.stop();
    const log = join(master.store, "commitlog");
    for (const name of readdirSync(log).sort().slice(0, 2)) rmSync(join(log, name));
    await master.start();
    await slave.start();
    await eventually(async () => (await bodiesAt(slave, "Idle").catch(() => [])).length > 0);
    await eventually(async () => (await bodiesAt(slave, "Busy")).length === keys.length);

    await master.stop();
    master.loseStore();
    await master.start();
    await send("Idle", "next");
    assert.deepEqual(await bodiesAt(master, "Busy"), keys);
    assert.deepEqual(await bodiesAt(master, "Idle"), ["only", "next"]);
    const popped = await master.api.body(RequestCode.POP_MESSAGE, {
      ...{ consumerGroup: "g", topic: "Busy", queueId: "-1", maxMsgNums: "32", initMode: "0" },
      ...{ invisibleTime: "60000", pollTime: "0", bornTime: `${Date.now()}` },
      ...{ expType: "SQL92", exp: "KEYS in ('key-1', 'key-3')" },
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
