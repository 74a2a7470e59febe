// SPDX-License-Identifier: Apache-2.0
/**
 * The queue entries, index entries and notifications of a record are the same on a master, on a replica, and
 * on either after a kill. RMQ_LONG=1 tries many more records.
 */
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import type { MessageStore, StoreOptions } from "../../../src/store/message_store.ts";
import { parseProperties } from "../../../src/protocol/message/properties.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { SEED, SeededRandom } from "../../harness/seeded_random.ts";
import { draft, openStore, visible } from "../../harness/store.ts";
import { logBytes } from "../../unit/broker/replication/log_shipping/parts.ts";

const COUNT = process.env.RMQ_LONG === "1" ? 20_000 : 400;
const FILE_BYTES = 64 * 1024;
const TOPICS = ["T", "SCHEDULE_TOPIC_XXXX", "%RETRY%g", "Thema-\u00e4", "%LMQ%a", "%LMQ%b"];
const KEYS = ["k1", "k2", "u1", "\u00e9", "a", "b"];
const PIECES = [
  ...[
    "TAGS\u0001a\u0002",
    "TAGS\u0001b\u0002",
    "TAGS\u0001\u0002",
    "TAGS\u0001\u00e9\u0002",
    "TAGS",
    "INNER_MULTI_DISPATCH\u0001%LMQ%a,%LMQ%b\u0002",
    "xTAGS\u0001c\u0002",
  ],
  ...[
    "KEYS\u0001k1 k2\u0002",
    "KEYS\u0001 \u00e9  k1\u0002",
    "KEYS\u0001\u0002",
    "UNIQ_KEY\u0001u1\u0002",
    "UNIQ_KEY\u0001a\u0002",
  ],
  ...[
    "WAIT\u0001true\u0002",
    "WAIT\u0001x\u0002",
    "DELAY\u00012\u0002",
    "DELAY\u00019\u0002",
    "INNER_NUM\u00013\u0002",
  ],
  ...[
    "\u0001",
    "\u0002",
    "\u0002\u0002",
    "a\u0001b",
    "colour\u0001red\u0002",
    "\u0000\u0001\u007f\u0002",
    "__SHARDINGKEY\u00011\u0002",
  ],
];

function properties(random: SeededRandom): string {
  const count = random.between(0, 5);
  return Array.from({ length: count }, () => PIECES[random.between(0, PIECES.length - 1)]).join("");
}

/** The notifications of a listener, as text. */
function listen(store: MessageStore): string[] {
  const told: string[] = [];
  store.onArrival((topic, queueId, queueOffset, tagsCode, storeTimestampMs, properties) =>
    told.push(JSON.stringify([
      ...[topic, queueId, queueOffset, tagsCode, storeTimestampMs],
      ...["TAGS", "KEYS", "colour", "INNER_NUM"].map((name) =>
        properties.has(name) ? properties.get(name) : null
      ),
    ]))
  );
  return told;
}

function derived(store: MessageStore) {
  const queues = TOPICS.flatMap((topic) =>
    [0, 1].map((queueId) => {
      const end = store.maxOffset(topic, queueId);
      return Array.from({ length: end }, (_, offset) => store.queueEntry(topic, queueId, offset));
    })
  );
  const found = TOPICS.flatMap((topic) =>
    KEYS.map((key) => store.queryByKey(topic, key, 64, 0, Number.MAX_SAFE_INTEGER).records.length)
  );
  return { queues, found };
}

const kinds: [string, Partial<StoreOptions>][] = [
  ["of one queue each", {}],
  ["of several queues", { multiDispatch: true }],
  ["with entries that are extended", { consumeQueueExtension: true }],
  ["with checksums", { appendRecordCrc: true }],
];
for (const [what, given] of kinds) {
  test(`a store, its copy, and both after a kill derive the same data from records ${what}`, async () => {
    const random = new SeededRandom(SEED);
    const clock = new ManualClock();
    const files = { master: new MemoryFiles(), copy: new MemoryFiles() };
    const open = (name: "master" | "copy") =>
      openStore("/store", { files: files[name], clock, commitLogFileBytes: FILE_BYTES, ...given });
    let [master, copy] = [await open("master"), await open("copy")];
    const told = [listen(master), listen(copy)];
    for (let n = 0; n < COUNT; n++) {
      const text = properties(random);
      const queueId = random.between(0, 1);
      const sysFlag = [0, 1, 8, 0x100][random.between(0, 3)];
      const message = draft(TOPICS[random.between(0, TOPICS.length - 1)], "x".repeat(random.between(0, 99)));
      master.append({ ...message, queueId, sysFlag, properties: text, propertyMap: parseProperties(text) });
      if (random.next() < 0.1) clock.advance(random.between(0, 1000));
    }
    await visible(master);
    const bytes = await logBytes(master, 0, master.writtenOffset);
    for (let at = 0; at < bytes.length;) {
      const end = Math.min(at + random.between(1, 30_000), bytes.length, at - at % FILE_BYTES + FILE_BYTES);
      copy.appendReplicated(at, bytes.subarray(at, end));
      if (random.next() < 0.3) copy.writeReplicated();
      at = end;
    }
    copy.writeReplicated();
    await visible(copy);
    const wanted = derived(master);
    assert.ok(wanted.found.some((count) => count > 0), `seed ${SEED}`);
    assert.deepEqual(derived(copy), wanted, `seed ${SEED}`);
    assert.deepEqual(told[1], told[0], `seed ${SEED}`);
    files.master = files.master.kill();
    files.copy = files.copy.kill();
    [master, copy] = [await open("master"), await open("copy")];
    assert.deepEqual(derived(master), wanted, `seed ${SEED}`);
    assert.deepEqual(derived(copy), wanted, `seed ${SEED}`);
    await Promise.all([master.close(), copy.close()]);
  });
}
