// SPDX-License-Identifier: Apache-2.0
/** Recovery from existing files, including Apache's. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { afterEach, describe, test } from "node:test";
import { readLong, type RecordFields, writeLong } from "../../../../src/protocol/message/record.ts";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import { MessageStore, type StoreOptions } from "../../../../src/store/message_store.ts";
import { StoreCorruptError } from "../../../../src/store/types.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { bodiesOf, draft, openStore, visible } from "../../../harness/store.ts";
import { until } from "../../../harness/until.ts";
import { fields, recordBytes } from "../parts.ts";

const LOG_FILE_BYTES = 4096;
const QUEUE_FILE_BYTES = 20 * 10;
const FIRST_MS = 1_700_000_000_000;
const name = (offset: number) => String(offset).padStart(20, "0");
const LOG_FILE = (start: number) => `/store/commitlog/${name(start)}`;
const QUEUE_FILE = (start: number, topic = "T") => `/store/consumequeue/${topic}/0/${name(start)}`;

interface Made extends Partial<RecordFields> {
  queueOffset: number;
  storeTimestampMs?: number;
}

/** A directory as some broker has left it: records of a second each, by default of queue 0 of topic T. */
class Left {
  readonly files = new MemoryFiles();
  readonly clock = new ManualClock(FIRST_MS + 3_600_000);
  readonly places: number[] = [];
  #end = 0;

  /** Adds a record of `bytes` bytes in all. */
  add(bytes: number, { queueOffset, storeTimestampMs, ...given }: Made): this {
    const number = this.places.length;
    const record = fields(String(number).padEnd(bytes - 92), { queueId: 0, ...given });
    if (this.#end % LOG_FILE_BYTES + bytes + 8 > LOG_FILE_BYTES) this.#endFile();
    const start = this.#end - this.#end % LOG_FILE_BYTES;
    if (this.#end === start) {
      this.files.makeDirectory("/store/commitlog");
      this.files.create(LOG_FILE(start), LOG_FILE_BYTES).close();
    }
    const made = recordBytes(record, {
      queueOffset,
      physicalOffset: this.#end,
      storeTimestampMs: storeTimestampMs ?? FIRST_MS + number * 1000,
    });
    this.files.damage(LOG_FILE(start), this.#end - start, made);
    this.places.push(this.#end);
    this.#end += made.length;
    return this;
  }

  /** Adds `count` records of 1000 bytes, four to a file. */
  addMany(count: number, from = 0): this {
    for (let n = from; n < from + count; n++) this.add(1000, { queueOffset: n });
    return this;
  }

  #endFile(): void {
    const start = this.#end - this.#end % LOG_FILE_BYTES;
    const blank = Buffer.from("00000000cbd43194", "hex");
    blank.writeInt32BE(start + LOG_FILE_BYTES - this.#end, 0);
    this.files.damage(LOG_FILE(start), this.#end - start, blank);
    this.#end = start + LOG_FILE_BYTES;
  }

  /** Queue entries for records, at their correct offsets by default. */
  entries(numbers: readonly number[], topic = "T", from = 0): this {
    this.files.makeDirectory(`/store/consumequeue/${topic}/0`);
    for (const [index, number] of numbers.entries()) {
      const entry = Buffer.alloc(20);
      writeLong(entry, this.places[number], 0);
      entry.writeInt32BE(1000, 8);
      const at = (from + index) * 20;
      const start = at - at % QUEUE_FILE_BYTES;
      const path = QUEUE_FILE(start, topic);
      if (this.files.stat(path) === undefined) this.files.create(path, QUEUE_FILE_BYTES).close();
      this.files.damage(path, at - start, entry);
    }
    return this;
  }

  checkpoint(physicMs: number, logicsMs = physicMs): this {
    const values = Buffer.alloc(4096);
    writeLong(values, physicMs, 0);
    writeLong(values, logicsMs, 8);
    this.files.create("/store/checkpoint", 4096).close();
    this.files.damage("/store/checkpoint", 0, values);
    return this;
  }

  crashed(): this {
    this.files.create("/store/abort", 0).close();
    return this;
  }

  zero(number: number, from = 0, bytes = 8): this {
    const start = this.places[number] - this.places[number] % LOG_FILE_BYTES;
    this.files.damage(LOG_FILE(start), this.places[number] - start + from, new Uint8Array(bytes));
    return this;
  }

  /** Makes it outlive power cuts. */
  settle(directory = "/"): this {
    for (const name of this.files.list(directory)) {
      const path = directory === "/" ? `/${name}` : `${directory}/${name}`;
      if (this.files.stat(path)!.kind === "directory") this.settle(path);
      else this.files.open(path).syncNow();
    }
    this.files.syncDirectory(directory);
    return this;
  }

  open(given: Partial<StoreOptions> = {}): Promise<MessageStore> {
    return openStore("/store", {
      files: this.files,
      clock: this.clock,
      commitLogFileBytes: LOG_FILE_BYTES,
      consumeQueueFileBytes: QUEUE_FILE_BYTES,
      messageIndex: false,
      ...given,
    });
  }
}

const numbers = (count: number, from = 0) => Array.from({ length: count }, (_, n) => from + n);

describe("recovery", () => {
  let store: MessageStore | undefined;

  afterEach(async () => {
    await store?.close();
    store = undefined;
  });

  async function open(left: Left, given: Partial<StoreOptions> = {}): Promise<MessageStore> {
    return store = await left.open(given);
  }

  async function bodies(topic = "T"): Promise<number[]> {
    return (await bodiesOf(store!, topic)).map((body) => Number(body));
  }

  test("a log that can't be synced after a crash is refused, and noted for the next start to write again", async () => {
    const left = new Left().addMany(14).entries(numbers(14)).checkpoint(FIRST_MS + 11_000).crashed();
    left.files.fail({ operation: "sync", code: "EIO", path: /commitlog/ });
    await assert.rejects(left.open(), { code: "EIO" });
    assert.match(new TextDecoder().decode(left.files.read("/store/abort")), / not synced from 8192\n$/);
  });

  test("after a crash, queues are rebuilt from the last file whose first message the checkpoint covers", async () => {
    // The first record of the third file has 8 s; the checkpoint's times count 3 s less.
    for (const [checkpointS, entriesKept] of [[10, 4], [11, 8], [100, 12], [0, 0]]) {
      const left = new Left().addMany(14);
      // Plausible but wrong entries show which part is rebuilt from the log.
      left.entries(numbers(14)).checkpoint(checkpointS === 0 ? 0 : FIRST_MS + checkpointS * 1000).crashed();
      const torn = Buffer.alloc(8, 0xff);
      for (let n = entriesKept; n < 14; n++) {
        left.files.damage(QUEUE_FILE(n < 10 ? 0 : 200), (n % 10) * 20, torn);
      }
      await open(left);
      assert.deepEqual(await bodies(), numbers(14));
      await store!.close();
    }
  });

  test("after a clean stop, what the queues lack of the last messages is added", async () => {
    await open(new Left().addMany(14).entries(numbers(11)));
    assert.deepEqual(await bodies(), numbers(14));
    assert.equal(store!.append(draft("T", "next")).queueOffset, 14);
  });

  test("without queues, they are built from the start of the log, cleanly stopped or not", async () => {
    for (const isClean of [true, false]) {
      const left = new Left().addMany(14);
      await open(isClean ? left : left.checkpoint(FIRST_MS + 1e6).crashed());
      assert.deepEqual((await bodies()).slice(isClean ? 0 : -2), isClean ? numbers(14) : [12, 13]);
      await store!.close();
    }
  });

  describe("where the queues were removed", () => {
    /** A topic of which no message came late, and another one. */
    function withoutQueues(): Left {
      const left = new Left();
      for (let n = 0; n < 4; n++) left.add(1000, { queueOffset: n, topic: "Old" });
      return left.addMany(9).checkpoint(FIRST_MS + 12_000);
    }

    async function checkAll(): Promise<void> {
      assert.deepEqual(await bodies("Old"), numbers(4));
      assert.deepEqual(await bodies(), numbers(9, 4));
    }

    test("after a crash, all of them are rebuilt", async () => {
      await open(withoutQueues().crashed());
      await checkAll();
    });

    test("all of them are rebuilt even if the process dies before they are durable", async () => {
      const left = withoutQueues();
      await left.open({ consumeQueueFlushIntervalMs: 100 });
      left.files.fail({ operation: "create", code: "ENOSPC", path: /queue\/Old/, times: Infinity });
      left.clock.advance(100);
      await until(() => left.files.stat(QUEUE_FILE(0)) !== undefined);
      await open(left, { files: left.files.kill() });
      await checkAll();
    });

    test("they do not count as complete if the log is rejected during the rebuild", async () => {
      const left = withoutQueues().zero(9);
      await assert.rejects(left.open(), StoreCorruptError);
      assert.notEqual(left.files.stat("/store/abort"), undefined);
    });

    test("all of them are rebuilt even if one was being built when a process died", async () => {
      const left = withoutQueues().crashed();
      left.files.makeDirectory("/store/rmq");
      const noted = JSON.stringify([{ topic: "T", queueId: 0, isBatched: false }]);
      left.files.replace("/store/rmq/rebuilding.json", new TextEncoder().encode(noted));
      await open(left);
      await checkAll();
    });

    test("old damage costs its message only, even if the process dies before they are durable", async () => {
      const left = withoutQueues().zero(5);
      await left.open();
      await open(left, { files: left.files.kill() });
      assert.deepEqual(await bodies("Old"), numbers(4));
      assert.deepEqual(await bodies(), [4, ...numbers(7, 6)]);
      await store!.close();
      // Nor does a crash without queues end the log there.
      await open(withoutQueues().zero(5).crashed());
      assert.deepEqual(await bodies(), [4, ...numbers(7, 6)]);
    });
  });

  test("a queue that lacks entries which should be durable is rebuilt from the whole log", async () => {
    const left = new Left().addMany(14).entries(numbers(3)).checkpoint(FIRST_MS + 11_000).crashed();
    const warnings = await logged(async () => {
      await open(left);
    });
    assert.deepEqual(await bodies(), numbers(14));
    assert.match(warnings.join(), /entries are missing in "?T"?, queue 0; rebuilding it/);
  });

  test("damage in the middle of what the checkpoint covers is refused, and the log is left as it is", async () => {
    for (const isClean of [true, false]) {
      const left = new Left().addMany(14).entries(numbers(14)).checkpoint(FIRST_MS + 13_000).zero(12);
      const before = left.files.read(LOG_FILE(12_288));
      await assert.rejects(
        left.open.call(isClean ? left : left.crashed()),
        (error) =>
          error instanceof StoreCorruptError && error.file === LOG_FILE(12_288) &&
          /no whole message at offset 12288 .*follow from offset 13288/.test(error.message),
      );
      assert.deepEqual(left.files.read(LOG_FILE(12_288)), before);
      assert.equal(left.files.stat("/store/abort") === undefined, isClean);
      // The remedy that the error suggests.
      left.files.remove("/store/checkpoint");
      await open(left);
      assert.equal(store!.maxPhysicalOffset, 12_288);
      assert.deepEqual(await bodies(), numbers(12));
      await store!.close();
    }
  });

  test("damage in what the checkpoint does not cover is a torn end", async () => {
    const left = new Left().addMany(14).entries(numbers(14)).checkpoint(FIRST_MS + 11_500).crashed().zero(12);
    await open(left);
    assert.deepEqual(await bodies(), numbers(12));
  });

  test("what Apache has cut off and left there does not look like damage, nor come back", async () => {
    // It crashed after 14, cut at 12, and has stored one shorter record since.
    const left = new Left().addMany(14).entries(numbers(14));
    const later = recordBytes(fields("14".padEnd(500), { queueId: 0 }), {
      queueOffset: 12,
      physicalOffset: 12_288,
      storeTimestampMs: FIRST_MS + 60_000,
    });
    left.files.damage(LOG_FILE(12_288), 0, later);
    const entry = Buffer.alloc(20);
    writeLong(entry, 12_288, 0);
    entry.writeInt32BE(later.length, 8);
    left.files.damage(QUEUE_FILE(200), 40, entry);
    left.checkpoint(FIRST_MS + 60_000);
    await open(left);
    assert.equal(store!.maxPhysicalOffset, 12_288 + later.length);
    assert.deepEqual(await bodies(), [...numbers(12), 14]);
    const rest = left.files.read(LOG_FILE(12_288)).subarray(later.length);
    assert.ok(rest.every((byte) => byte === 0));
    assert.equal(store!.append(draft("T", "next")).queueOffset, 13);
  });

  test("flushed messages that are lost without trace are reported, and the broker continues", async () => {
    const left = new Left().addMany(8).entries(numbers(8)).checkpoint(FIRST_MS + 60_000).crashed();
    const warnings = await logged(async () => {
      await open(left);
    });
    assert.match(warnings.join(), /the log ends at offset 8096; messages stored up to .* are lost/);
    assert.deepEqual(await bodies(), numbers(8));
  });

  test("entries that point after the log's end are cut, after a clean stop as well", async () => {
    const left = new Left().addMany(14).entries(numbers(14)).zero(11, 0, 1000).zero(12, 0, 1000).zero(
      13,
      0,
      1000,
    );
    await open(left);
    assert.deepEqual(await bodies(), numbers(11));
    assert.equal(store!.append(draft("T", "next")).queueOffset, 11);
  });

  test("an invalid queue offset skips its message and does not fill the disk", async () => {
    for (const absurd of [2 ** 50, 2 ** 53, 2 ** 62, -1, -(2 ** 62), 1e9]) {
      const left = new Left().addMany(3).add(1000, { queueOffset: absurd }).addMany(2, 3).crashed();
      const warnings = await logged(async () => {
        await open(left);
      });
      assert.deepEqual(await bodies(), [0, 1, 2, 4, 5], String(absurd));
      assert.match(warnings.join(), /offset 3000 is left out of its queue/);
      assert.ok(left.files.list("/store/consumequeue/T/0").length <= 1);
      await store!.close();
    }
  });

  test("an absurd queue offset as a queue's first one does not make it unusable", async () => {
    for (const absurd of [2 ** 50, 2 ** 62, -5]) {
      await open(new Left().add(1000, { queueOffset: absurd }).addMany(3).crashed());
      assert.deepEqual(await bodies(), [1, 2, 3]);
      await store!.close();
    }
  });

  test("a small gap that the log itself has is skipped by consumers", async () => {
    const left = new Left().addMany(3).addMany(3, 5).crashed();
    const warnings = await logged(async () => {
      await open(left);
    });
    assert.deepEqual(await bodies(), numbers(6));
    assert.equal(store!.maxOffset("T", 0), 8);
    assert.match(warnings.join(), /leaves a gap/);
  });

  test("a record with an earlier, non-zero queue offset leaves the queue unchanged", async () => {
    const left = new Left().addMany(6).add(1000, { queueOffset: 2 }).add(1000, { queueOffset: 6 }).crashed();
    await open(left);
    assert.deepEqual(await bodies(), [0, 1, 2, 3, 4, 5, 7]);
  });

  test("a topic that was deleted and made again has the messages of its last life only", async () => {
    await open(new Left().addMany(6).addMany(2).addMany(3).crashed());
    assert.deepEqual(await bodies(), [8, 9, 10]);
    assert.equal(store!.append(draft("T", "next")).queueOffset, 3);
  });

  test("a topic that was recreated just before a crash does not take a scan through the whole log", async () => {
    for (const hasFile of [true, false]) {
      const left = new Left().addMany(14).addMany(3).checkpoint(FIRST_MS + 12_000).crashed();
      if (hasFile) left.entries([14, 15, 16]);
      // Something is there of other queues.
      else left.entries([0], "Other");
      const warnings = await logged(async () => {
        await open(left, { queueKinds: () => () => false });
      });
      assert.deepEqual(await bodies(), [14, 15, 16]);
      assert.doesNotMatch(warnings.join(), /rebuilding/);
      assert.equal(store!.append(draft("T", "next")).queueOffset, 3);
      await store!.close();
    }
  });

  test("the same record twice in the log is once in its queue", async () => {
    const left = new Left().addMany(4);
    left.addMany(1, 3).crashed();
    await open(left);
    assert.deepEqual(await bodies(), [0, 1, 2, 3]);
  });

  test("prepared and rolled back messages are in no queue, committed ones are", async () => {
    const left = new Left();
    left.add(1000, { queueOffset: 0, sysFlag: SysFlag.TRANSACTION_PREPARED });
    left.add(1000, { queueOffset: 0, sysFlag: SysFlag.TRANSACTION_COMMIT });
    left.add(1000, { queueOffset: 0, sysFlag: SysFlag.TRANSACTION_ROLLBACK });
    left.add(1000, { queueOffset: 1 });
    await open(left.crashed());
    assert.deepEqual(await bodies(), [1, 3]);
  });

  test("messages of a topic that can't be a directory are left out, others not", async () => {
    for (const topic of ["a/b", "..", "x".repeat(300)]) {
      const left = new Left().addMany(2).add(1000, { queueOffset: 0, topic }).addMany(2, 2).crashed();
      const warnings = await logged(async () => {
        await open(left);
      });
      assert.deepEqual(await bodies(), [0, 1, 3, 4]);
      assert.match(warnings.join(), /offset 2000 is left out of its queue/);
      await store!.close();
    }
  });

  test("expired entries are gone, and the queue keeps its offsets", async () => {
    const left = new Left().addMany(14).entries(numbers(14)).checkpoint(FIRST_MS + 13_000);
    left.files.remove(LOG_FILE(0));
    left.files.remove(LOG_FILE(4096));
    await open(left);
    assert.deepEqual([store!.minOffset("T", 0), store!.maxOffset("T", 0)], [8, 14]);
    assert.deepEqual(await bodies(), numbers(6, 8));
  });

  test("a queue of which everything has expired continues with its next number, after a crash as well", async () => {
    for (const isClean of [true, false]) {
      const left = new Left();
      for (let n = 0; n < 4; n++) left.add(1000, { queueOffset: n, topic: "Old" });
      left.entries(numbers(4), "Old").addMany(9).entries(numbers(9, 4)).checkpoint(FIRST_MS + 12_000);
      left.files.remove(LOG_FILE(0));
      await open(isClean ? left : left.crashed());
      assert.deepEqual([store!.minOffset("Old", 0), store!.maxOffset("Old", 0)], [4, 4]);
      assert.equal(store!.append(draft("Old", "next")).queueOffset, 4);
      await store!.close();
    }
  });

  test("a log that begins after 0 and loses its only messages continues there, not at 0", async () => {
    const left = new Left().addMany(8).entries(numbers(8)).crashed();
    left.files.remove(LOG_FILE(0));
    left.zero(4, 0, 4000);
    await open(left);
    assert.equal(store!.maxPhysicalOffset, 4096);
    await store!.close();
    await open(left);
    assert.equal(store!.append(draft("T", "next")).physicalOffset, 4096);
  });

  test("store times continue where the log is, even if the clock was set back since", async () => {
    const left = new Left().add(1000, { queueOffset: 0, storeTimestampMs: FIRST_MS + 3_700_000 });
    await open(left);
    assert.equal(store!.append(draft("T", "a")).storeTimestampMs, FIRST_MS + 3_700_000);
  });

  test("a store time in the far future is ignored", async () => {
    const left = new Left().addMany(2).add(1000, { queueOffset: 2, storeTimestampMs: 9_000_000_000_000 });
    await open(left.crashed());
    assert.equal(store!.append(draft("T", "a")).storeTimestampMs, left.clock.nowMs());
    await visible(store!);
    assert.equal((await bodiesOf(store!, "T")).length, 4);
  });

  test("repeated crashes during recovery do not change its result", async () => {
    for (let seed = 0; seed < 40; seed++) {
      const random = new SeededRandom(seed);
      const left = new Left().addMany(14).entries(numbers(14)).checkpoint(FIRST_MS + 8000).crashed();
      left.zero(12, 20, 100).settle();
      let files = left.files;
      for (let death = 0; death < 3; death++) {
        files.dieAt(files.changeCount + random.between(0, 15));
        const opened = await openStore("/store", {
          files,
          clock: left.clock,
          commitLogFileBytes: LOG_FILE_BYTES,
          consumeQueueFileBytes: QUEUE_FILE_BYTES,
        }).catch((error) => {
          if (!files.isDead) throw error;
        });
        void opened;
        files = random.next() < 0.5 ? files.kill() : files.crash(random);
      }
      await open(left, { files });
      assert.deepEqual(await bodies(), numbers(12), `seed ${seed}`);
      assert.equal(store!.maxPhysicalOffset, 12_288);
      await store!.close();
    }
  });

  /** Four log files with complete queues. The checkpoint covers the start of the third. */
  const fourFiles = () => new Left().addMany(14).entries(numbers(14)).checkpoint(FIRST_MS + 11_000);

  /** Opens and closes the store. @returns what the start has logged */
  async function linesOf(left: Left): Promise<string[]> {
    const lines = await logged(() => open(left), "info");
    await store!.close();
    return lines;
  }

  /** The log files whose `operation` a start needs. */
  async function filesNeeding(operation: "sync" | "write", make: () => Left): Promise<number[]> {
    const starts: number[] = [];
    for (const start of [0, 4096, 8192, 12_288]) {
      const left = make();
      const fault = left.files.fail({ operation, code: "EIO", path: new RegExp(LOG_FILE(start)) });
      const opened = await left.open().catch(() => void starts.push(start));
      fault.remove();
      await opened?.close();
    }
    return starts;
  }

  test("a start syncs what a crash may have left unsynced, and first rewrites what a failed sync has", async () => {
    const doubting = () => {
      const left = fourFiles();
      left.files.replace("/store/abort", new TextEncoder().encode("1 not synced from 5000\n"));
      return left;
    };
    assert.deepEqual(await filesNeeding("sync", fourFiles), [12_288]);
    assert.deepEqual(await filesNeeding("sync", () => fourFiles().crashed()), [8192, 12_288]);
    assert.deepEqual(await filesNeeding("sync", doubting), [4096, 8192, 12_288]);
    assert.deepEqual(await filesNeeding("write", () => fourFiles().crashed()), []);
    assert.deepEqual(await filesNeeding("write", doubting), [4096, 8192, 12_288]);
  });

  test("a start reports a crash and a torn end, and nothing of a store that is whole", async () => {
    const checked = (bytes: number, end: number) =>
      `recovered after an unclean stop: ${bytes} bytes checked, the log ends at ${end}`;
    assert.deepEqual(await linesOf(fourFiles()), []);
    assert.deepEqual(await linesOf(fourFiles().crashed()), [checked(6096, 14_288)]);
    assert.deepEqual(await linesOf(fourFiles().crashed().zero(13, 500)), [
      `${LOG_FILE(12_288)}: no whole message at offset 13288 (BODY_CRC); the log ends there`,
      checked(5096, 13_288),
    ]);
  });

  test("a scan after a crash begins at a file whose first message is whole, dated and three seconds old", async () => {
    const scanStartOf = async (left: Left) =>
      14_288 - Number(/(\d+) bytes checked/.exec((await linesOf(left.crashed())).join())![1]);
    const covering = (ms: number, logicsMs = ms) =>
      new Left().addMany(14).entries(numbers(14)).checkpoint(FIRST_MS + ms, FIRST_MS + logicsMs);
    assert.equal(await scanStartOf(covering(10_999)), 4096);
    assert.equal(await scanStartOf(covering(13_000, 7000)), 4096);
    assert.equal(await scanStartOf(covering(7000, 13_000)), 4096);
    assert.equal(await scanStartOf(covering(6999)), 0);
    const undated = new Left().addMany(8).add(1000, { queueOffset: 8, storeTimestampMs: 0 }).addMany(5, 9);
    assert.equal(await scanStartOf(undated.entries(numbers(14)).checkpoint(FIRST_MS + 11_000)), 4096);
  });

  test("after a clean stop the scan begins in the file where the queues end", async () => {
    for (const [entryCount, endOffset] of [[13, 14_288], [12, 9192]]) {
      await open(new Left().addMany(14).entries(numbers(entryCount)).zero(9, 500));
      assert.equal(store!.maxPhysicalOffset, endOffset);
      await store!.close();
    }
  });

  test("the checkpoint stops vouching for queues only if they are built anew", async () => {
    const withoutQueues = () => new Left().addMany(14).checkpoint(FIRST_MS + 11_000);
    const times = [];
    for (const left of [fourFiles(), fourFiles().crashed(), withoutQueues(), withoutQueues().crashed()]) {
      await open(left);
      times.push(readLong(Buffer.from(left.files.read("/store/checkpoint")), 8));
      await store!.close();
    }
    assert.deepEqual(times, [FIRST_MS + 11_000, FIRST_MS + 11_000, 0, 0]);
  });

  test("zeros in properties count as a lost sector only after a crash, and after the checkpoint", async () => {
    const cases = [[false, 0, 2], [true, 4000, 2], [true, 3999, 1]] as const;
    for (const [isCrashed, coveredMs, count] of cases) {
      const left = new Left().addMany(1).add(900, { queueOffset: 1, properties: "a\x01b\x00" });
      left.entries([0]).checkpoint(FIRST_MS + coveredMs);
      await logged(() => open(isCrashed ? left.crashed() : left));
      assert.equal(store!.maxOffset("T", 0), count, `${isCrashed}, ${coveredMs}`);
      await store!.close();
    }
  });

  test("a message after damage counts as flushed from the time of the last whole one to that of the checkpoint", async () => {
    const outcomes = [];
    for (const ms of [-1, 0, 5000, 5001]) {
      const left = new Left().addMany(2).add(1000, { queueOffset: 2, storeTimestampMs: FIRST_MS + ms });
      left.entries([0]).checkpoint(FIRST_MS + 5000).crashed().zero(1);
      outcomes.push(await linesOf(left).then((lines) => /are lost here/.test(lines.join()), () => "refused"));
    }
    assert.deepEqual(outcomes, [true, "refused", "refused", true]);
  });

  test("a log that has become shorter since a clean stop is reported with both ends", async () => {
    const left = fourFiles();
    await linesOf(left);
    left.files.remove("/store/checkpoint");
    assert.doesNotMatch((await linesOf(left)).join(), /lost/);
    const lines = await linesOf(left.zero(13, 0, 1000));
    assert.match(lines.join(), /12288: the log ends at offset 13288; it was left at 14288/);
  });

  test("a missing last file is refused only if another broker's checkpoint covers it", async () => {
    const withoutLast = (left: Left) => (left.files.remove(LOG_FILE(12_288)), left);
    assert.doesNotMatch((await linesOf(withoutLast(fourFiles()))).join(), /lost/);
    const covering = () => new Left().addMany(14).entries(numbers(14)).checkpoint(FIRST_MS + 11_001);
    await assert.rejects(withoutLast(covering()).open(), { file: LOG_FILE(12_288), message: /is missing/ });
    const own = covering();
    await linesOf(own);
    assert.match((await linesOf(withoutLast(own))).join(), /the log ends at offset 12288; it was left at/);
  });

  test("queues without a log are emptied only after a crash before the first flush", async () => {
    const withoutLog = () => {
      const left = new Left().addMany(3).entries(numbers(3));
      left.files.remove(LOG_FILE(0));
      return left;
    };
    for (const left of [withoutLog(), withoutLog().checkpoint(FIRST_MS).crashed()]) {
      await assert.rejects(left.open(), /there is no CommitLog, but ConsumeQueues hold messages \(topic T\)/);
    }
    await open(withoutLog().crashed());
    assert.equal(store!.append(draft("T", "first")).queueOffset, 0);
  });

  test("a replay restores tags and keys, and indexes no message that was rolled back", async () => {
    const left = new Left();
    const flags = [0, SysFlag.TRANSACTION_PREPARED, SysFlag.TRANSACTION_ROLLBACK];
    for (const [at, sysFlag] of flags.entries()) {
      const properties = `TAGS\x01a\x02KEYS\x01key${at}\x02UNIQ_KEY\x01id${at}\x02`;
      left.add(200, { queueOffset: 0, sysFlag, properties });
    }
    await open(left.crashed(), { messageIndex: true });
    const found = ["key0", "id0", "key1", "id1", "key2", "id2"].filter((key) =>
      store!.queryByKey("T", key, 10, 0, Infinity).records.length > 0
    );
    assert.deepEqual([found, store!.queueEntry("T", 0, 0)!.tagsCode], [["key0", "id0", "key1", "id1"], 97]);
  });

  test("store times continue from a message that is up to a day ahead", async () => {
    for (const [aheadMs, expectedMs] of [[86_400_000, 86_400_000], [86_400_001, 0]]) {
      const left = new Left();
      const nowMs = left.clock.nowMs();
      await open(left.add(1000, { queueOffset: 0, storeTimestampMs: nowMs + aheadMs }));
      assert.equal(store!.append(draft("T", "a")).storeTimestampMs - nowMs, expectedMs);
      await store!.close();
    }
  });

  test("a queue without files is rebuilt from the whole log if its topic exists, and not if it was deleted", async () => {
    for (const exists of [true, false]) {
      const left = new Left().addMany(14).entries([0], "Other").checkpoint(FIRST_MS + 11_000).crashed();
      await logged(() => open(left, { queueKinds: () => () => exists ? false : undefined }));
      assert.deepEqual(await bodies(), exists ? numbers(14) : numbers(6, 8));
      assert.equal(left.files.stat("/store/rmq/rebuilding.json"), undefined);
      await store!.close();
    }
  });
});
