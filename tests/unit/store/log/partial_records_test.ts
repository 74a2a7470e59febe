// SPDX-License-Identifier: Apache-2.0
/** How soon a slave refuses bytes that can't become a record, and what it keeps after a failed write. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { topicHashOf } from "../../../../src/protocol/message/java_string.ts";
import { MAGIC_BLANK, type RecordFields } from "../../../../src/protocol/message/record.ts";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import type { DispatchEntry } from "../../../../src/store/dispatch/dispatcher.ts";
import { MAX_QUEUE_OFFSET } from "../../../../src/store/dispatch/enqueue.ts";
import { ReplicaAppender } from "../../../../src/store/log/replica_appender.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { commitLog, fields, recordBytes } from "../parts.ts";

function newReplica(fileBytes = 1024, multiDispatch = false) {
  const { log } = commitLog(new MemoryFiles(), fileBytes);
  const entries: DispatchEntry[] = [];
  const cleared: string[] = [];
  const queueOf = (topic: string, isBlank = false) => ({
    topic,
    topicHash: 1,
    isBlank,
    isBatched: topic === "B",
    clear: () => cleared.push(topic),
  });
  const queues = {
    all: () => [queueOf("used"), queueOf("blank", true)],
    ofRecord: (topic: string) => topic.endsWith("bad") ? undefined : queueOf(topic),
  };
  const starts: number[] = [];
  const dispatcher = {
    add: (entry: DispatchEntry) => entries.push(entry),
    startAt: (offset: number) => starts.push(offset),
  };
  const replica = new ReplicaAppender(
    {
      log,
      queues,
      dispatcher,
      multiDispatch,
      delayLevelsMs: [1000],
      index: { hashOf: (topicHash: number) => topicHash },
    } as never,
  );
  /** Appends a whole record at the end. */
  const add = (given: Partial<RecordFields> = {}, queueOffset = 0) =>
    replica.append(
      replica.nextOffset,
      recordBytes(fields("body", given), { physicalOffset: replica.nextOffset, queueOffset }),
    );
  return { replica, log, entries, cleared, starts, add };
}

const recordOf = (totalBytes: number) => recordBytes(fields("x".repeat(totalBytes - 92)));

/** Hands the bytes over one by one. @returns how many it takes until they are refused, and why */
function refusedAfter(bytes: Buffer): string | undefined {
  const { replica } = newReplica();
  for (const at of bytes.keys()) {
    try {
      replica.append(at, bytes.subarray(at, at + 1));
    } catch (error) {
      return `${at + 1} ${/LENGTHS|mappedFileSize|NO_MAGIC|BODY_CRC/.exec((error as Error).message)}`;
    }
  }
}

function withInt(bytes: Buffer, at: number, value: number): Buffer {
  bytes.writeInt32BE(value, at);
  return bytes;
}

test("a length is judged as soon as the head shows it, so that no garbage is waited for", () => {
  const blankOf = (length: number) => withInt(withInt(Buffer.alloc(1024), 0, length), 4, MAGIC_BLANK);
  assert.deepEqual(
    [recordOf(112), recordOf(113), recordOf(1024), blankOf(1024)].map(refusedAfter),
    Array(4).fill(undefined),
  );
  assert.deepEqual(
    [
      withInt(recordOf(500), 0, 7),
      withInt(recordOf(500), 84, 501),
      withInt(recordOf(500), 32, 1),
      recordOf(1025),
      blankOf(1023),
      blankOf(1025),
    ].map(refusedAfter),
    ["8 LENGTHS", "112 LENGTHS", "112 LENGTHS", "112 mappedFileSize", "8 mappedFileSize", "8 mappedFileSize"],
  );
});

test("a head that can't be a record's is refused in the call that brings it, after the whole records before it", () => {
  const { replica, log } = newReplica();
  const wrong = withInt(recordOf(500), 0, 900).subarray(0, 200);
  assert.throws(
    () => replica.append(0, Buffer.concat([recordOf(100), wrong])),
    /offset 100 is not a message/,
  );
  assert.equal(log.appendedOffset, 100);
});

test("an empty log clears used queues when it begins, and one that only goes on is not started again", () => {
  const { replica, log, cleared, starts } = newReplica();
  const record = recordBytes(fields("body"), { physicalOffset: 2048 });
  for (const _ of [1, 2]) {
    replica.dropUnfinished();
    replica.append(2048, record.subarray(0, 10));
  }
  replica.append(2058, record.subarray(10));
  assert.deepEqual([starts, cleared, log.minOffset, replica.storeTimestampMs], [
    [2048],
    ["used", "used"],
    2048,
    2000,
  ]);
  const fresh = newReplica();
  fresh.add();
  assert.deepEqual(fresh.starts, [0]);
});

test("records that a failed write has taken are not described with the bytes that take their place", () => {
  const { replica, log, entries, add } = newReplica();
  add({ properties: "TAGS\x01a\x02" });
  log.write();
  replica.drop(log.writtenOffset);
  add({ properties: "TAGS\x01b\x02" });
  replica.append(replica.nextOffset, Buffer.alloc(3));
  replica.drop(log.writtenOffset);
  log.dropUnwritten();
  add({ properties: "TAGS\x01c\x02" });
  replica.describe();
  assert.deepEqual(entries.map(({ tagsCode }) => tagsCode), [97, 0, 99]);
  entries[0].tagsCode = 0;
  replica.describe();
  assert.equal(entries[0].tagsCode, 0, "each record is described once");
  add({ properties: "TAGS\x01d\x02" });
  replica.drop(0);
  replica.describe();
  assert.equal(entries[3].tagsCode, 0);
});

test("only a queued record gets a tag code, only one of a batch queue a count, and a bad name still gets keys", () => {
  const { replica, entries, add } = newReplica(4096);
  const properties = "TAGS\x01a\x02UNIQ_KEY\x01u\x02";
  const counted = `${properties}INNER_NUM\x013\x02INNER_BASE\x010\x02`;
  add({ properties, sysFlag: SysFlag.TRANSACTION_PREPARED });
  add({ topic: "B", properties: counted, sysFlag: SysFlag.INNER_BATCH });
  add({ topic: "T", properties: counted });
  add({ topic: "T", properties, sysFlag: SysFlag.INNER_BATCH });
  add({ topic: "bad", properties }, MAX_QUEUE_OFFSET);
  add({ properties });
  replica.describe();
  assert.deepEqual(
    entries.map(({ tagsCode, messageCount, uniqueKey }) => [tagsCode, messageCount, uniqueKey]),
    [
      [0, 1, "u"],
      [97, 3, "u"],
      [97, 1, "u"],
      [97, 1, "u"],
      [97, 1, topicHashOf("bad")],
      [97, 1, 1],
    ],
  );
  assert.equal(entries[1].properties.get("INNER_NUM"), "3");
});

test("a record enters its light queues only if they are enabled, it is queued itself, and they can exist", () => {
  const properties = "INNER_MULTI_DISPATCH\x01%LMQ%a,%LMQ%bad\x02INNER_MULTI_QUEUE_OFFSET\x017,8\x02";
  const furtherOf = (multiDispatch: boolean, given: Partial<RecordFields>) => {
    const { entries, add } = newReplica(1024, multiDispatch);
    add(given);
    return entries[0].further?.map(({ queue, queueOffset }) => `${queue.topic} ${queueOffset}`);
  };
  assert.deepEqual(furtherOf(true, { properties }), ["%LMQ%a 7"]);
  assert.deepEqual([
    furtherOf(false, { properties }),
    furtherOf(true, { properties, sysFlag: SysFlag.TRANSACTION_PREPARED }),
    furtherOf(true, {}),
  ], Array(3).fill(undefined));
});

test("megabytes of small records go into the log's ordinary buffers", () => {
  const { replica, log } = newReplica(4 << 20);
  const records = Array.from(
    { length: 15 },
    (_, at) => recordBytes(fields(new Uint8Array(100_000 - 92)), { physicalOffset: at * 100_000 }),
  );
  replica.append(0, Buffer.concat(records));
  assert.deepEqual([log.memoryAt(0)!.buffer.length, log.memoryAt(0)!.endOffset, log.appendedOffset], [
    1 << 20,
    900_000,
    1_500_000,
  ]);
});
