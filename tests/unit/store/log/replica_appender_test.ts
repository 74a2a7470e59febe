// SPDX-License-Identifier: Apache-2.0
/** Replicates a log through the store's public interface. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { describe, test } from "node:test";
import {
  decodeRecord,
  MAGIC_BLANK,
  measureRecord,
  writeRecord,
} from "../../../../src/protocol/message/record.ts";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import { SCHEDULE_TOPIC } from "../../../../src/store/dispatch/queue_tags.ts";
import type { MessageStore, StoreOptions } from "../../../../src/store/message_store.ts";
import { ReplicaError, StoreRefusedError } from "../../../../src/store/types.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { bodiesOf, draft, openStore, visible } from "../../../harness/store.ts";
import { fill, logBytes } from "../../broker/replication/log_shipping/parts.ts";

const FILE_BYTES = 16 * 1024;

function open(files = new MemoryFiles()): Promise<MessageStore> {
  return openStore("/root/store", { files });
}

/** A log of several files. */
async function master(): Promise<{ store: MessageStore; bytes: Buffer }> {
  const store = await open();
  fill(store, 60);
  await store.flush();
  return { store, bytes: await logBytes(store, 0, store.writtenOffset) };
}

/** Hands bytes over in pieces as a slave would: none of them crosses the end of a file. */
function append(store: MessageStore, bytes: Buffer, pieceBytes: () => number, from = 0): void {
  for (let at = from; at < bytes.length;) {
    const end = Math.min(at + pieceBytes(), bytes.length, at - at % FILE_BYTES + FILE_BYTES);
    const piece = Buffer.from(bytes.subarray(at, end));
    store.appendReplicated(at, piece);
    piece.fill(0xee); // the socket's buffer is used again
    at = end;
  }
}

/** One record at an offset, encoded by hand. */
function record(
  offset: number,
  given: { queueOffset?: number; sysFlag?: number; topic?: string; body?: string },
) {
  const message = draft(given.topic ?? "topic", given.body ?? "body", { sysFlag: given.sysFlag ?? 0 });
  const lengths = measureRecord(message);
  const bytes = Buffer.alloc(lengths.totalBytes);
  const place = {
    queueOffset: given.queueOffset ?? 0,
    physicalOffset: offset,
    storeTimestampMs: 1_700_000_000_000,
  };
  writeRecord(bytes, 0, message, lengths, place);
  return bytes;
}

describe("appendReplicated()", () => {
  test("produces the same log and queues however the bytes are split", async () => {
    const { store, bytes } = await master();
    assert.ok(bytes.length > 3 * FILE_BYTES);
    await visible(store);
    const random = new SeededRandom(7);
    const cuts = [() => 1, () => 7, () => 111, () => 4096, () => FILE_BYTES, () => random.between(1, 3000)];
    for (const pieceBytes of cuts) {
      const copy = await open();
      append(copy, bytes, pieceBytes);
      copy.writeReplicated();
      assert.equal(copy.writtenOffset, bytes.length);
      assert.deepEqual(await logBytes(copy, 0, bytes.length), bytes);
      for (const queueId of [0, 1, 2]) {
        assert.deepEqual(await bodiesOf(copy, "topic", queueId), await bodiesOf(store, "topic", queueId));
        const last = store.maxOffset("topic", queueId) - 1;
        assert.deepEqual(copy.queueEntry("topic", queueId, last), store.queueEntry("topic", queueId, last));
      }
      await copy.close();
    }
    await store.close();
  });

  test("exposes neither partial nor unwritten records", async () => {
    const { store, bytes } = await master();
    const copy = await open();
    const first = decodeRecord(bytes);
    assert.ok(typeof first !== "string");
    copy.appendReplicated(0, bytes.subarray(0, first.totalBytes - 1));
    copy.writeReplicated();
    assert.deepEqual([copy.maxPhysicalOffset, copy.writtenOffset], [0, 0]);
    assert.equal(copy.replicatedOffset, first.totalBytes - 1);
    copy.appendReplicated(first.totalBytes - 1, bytes.subarray(first.totalBytes - 1, first.totalBytes + 50));
    assert.equal(copy.maxPhysicalOffset, first.totalBytes);
    assert.equal(copy.writtenOffset, 0);
    assert.equal(copy.maxOffset("topic", 0), 0);
    copy.writeReplicated();
    assert.equal(copy.writtenOffset, first.totalBytes);
    assert.equal(copy.maxOffset("topic", 0), 1);
    copy.dropUnfinished();
    assert.equal(copy.replicatedOffset, first.totalBytes);
    await Promise.all([store.close(), copy.close()]);
  });

  test("begins at the start of any file, and nowhere else", async () => {
    const { store, bytes } = await master();
    const copy = await open();
    assert.throws(() => copy.appendReplicated(FILE_BYTES + 1, bytes.subarray(FILE_BYTES + 1)), ReplicaError);
    append(copy, bytes, () => 1000, FILE_BYTES);
    copy.writeReplicated();
    assert.deepEqual([copy.minPhysicalOffset, copy.writtenOffset], [FILE_BYTES, bytes.length]);
    await visible(store);
    assert.ok(copy.minOffset("topic", 0) > 0);
    assert.equal(copy.maxOffset("topic", 0), store.maxOffset("topic", 0));
    assert.deepEqual(
      await bodiesOf(copy, "topic", 0),
      await bodiesOf(store, "topic", 0, copy.minOffset("topic", 0)),
    );
    await Promise.all([store.close(), copy.close()]);
  });

  test("restarts an empty log at another offset, durably removing its file", async () => {
    const { store, bytes } = await master();
    const files = new MemoryFiles();
    const copy = await open(files);
    copy.appendReplicated(0, bytes.subarray(0, 1));
    copy.dropUnfinished();
    append(copy, bytes, () => 5000, FILE_BYTES);
    copy.writeReplicated();
    assert.equal(copy.minPhysicalOffset, FILE_BYTES);
    await copy.flush();
    const again = await open(files.crash(new SeededRandom(3)));
    assert.deepEqual([again.minPhysicalOffset, again.maxPhysicalOffset], [FILE_BYTES, bytes.length]);
    await Promise.all([store.close(), again.close()]);
  });

  for (const isBatched of [false, true]) {
    const kind = isBatched ? "inner batches" : "plain messages";
    test(`shows ${kind} at whatever number they come, where a power cut has left files of queues only`, async () => {
      const files = new MemoryFiles();
      const queueKinds = () => () => isBatched;
      const store = await openStore("/store", { files: new MemoryFiles(), queueKinds });
      for (let n = 0; store.maxPhysicalOffset < 3 * FILE_BYTES; n++) store.append(draft("topic", `m${n}`));
      await store.flush();
      const bytes = await logBytes(store, 0, store.writtenOffset);
      const lost = await openStore("/root/store", { files, queueKinds });
      append(lost, bytes.subarray(0, FILE_BYTES), () => 5000);
      lost.writeReplicated();
      await lost.close();
      files.damage(`/root/store/commitlog/${"0".repeat(20)}`, 0, new Uint8Array(FILE_BYTES));
      files.remove("/root/store/checkpoint");
      files.replace("/root/store/abort", Uint8Array.of());
      const copy = await openStore("/root/store", { files, queueKinds });
      assert.equal(copy.maxPhysicalOffset, 0);
      append(copy, bytes, () => 5000, FILE_BYTES);
      copy.writeReplicated();
      const minOffset = copy.minOffset("topic", 0);
      assert.equal(copy.maxOffset("topic", 0), store.maxOffset("topic", 0));
      assert.deepEqual(await bodiesOf(copy, "topic"), await bodiesOf(store, "topic", 0, minOffset));
      assert.equal(copy.queueEntry("topic", 0, minOffset)?.physicalOffset, FILE_BYTES);
      await Promise.all([store.close(), copy.close()]);
    });

    test(`keeps the number with which a queue of ${kind} goes on that has none of them`, async () => {
      const queueKinds = () => () => isBatched;
      const { store, bytes } = await master();
      let files = new MemoryFiles();
      let copy = await openStore("/root/store", { files, queueKinds });
      append(copy, bytes, () => 5000, FILE_BYTES);
      copy.writeReplicated();
      for (const number of [1, 100, 107]) copy.startQueueAt(`to ${number}`, 0, number);
      copy.startQueueAt("topic", 0, 1);
      const next = copy.maxOffset("topic", 0);
      for (const end of ["stop", "kill", "power cut", "stop"]) {
        if (end === "kill") files = files.kill();
        else await copy.close();
        if (end === "power cut") files = files.crash(new SeededRandom(5));
        if (end !== "stop") files.replace("/root/store/abort", Uint8Array.of());
        copy = await openStore("/root/store", { files, queueKinds });
        for (const number of [1, 100, 107]) {
          assert.deepEqual(
            [copy.minOffset(`to ${number}`, 0), copy.maxOffset(`to ${number}`, 0)],
            [number, number],
            end,
          );
        }
      }
      const appended = [1, 100, 107].map((number) => copy.append(draft(`to ${number}`, "next")).queueOffset);
      assert.deepEqual(appended, [1, 100, 107]);
      assert.equal(copy.maxOffset("topic", 0), next);
      await visible(copy);
      assert.deepEqual(await bodiesOf(copy, "to 100"), ["next"]);
      await Promise.all([store.close(), copy.close()]);
    });
  }

  test("takes bytes only where the log ends", async () => {
    const { store, bytes } = await master();
    const copy = await open();
    append(copy, bytes.subarray(0, 5000), () => 5000);
    for (const offset of [0, 4999, 5001, FILE_BYTES]) {
      assert.throws(() => copy.appendReplicated(offset, bytes.subarray(offset, offset + 10)), ReplicaError);
      // The partial record was discarded; the master resends it.
      append(copy, bytes.subarray(0, 5000), () => 5000, copy.replicatedOffset);
    }
    await Promise.all([store.close(), copy.close()]);
  });

  const DAMAGE: [name: string, change: (bytes: Buffer, at: number) => void][] = [
    ["a changed body", (bytes, at) => bytes[at + 95]++],
    ["another place", (bytes, at) => bytes[at + 35]++],
    ["a wrong length", (bytes, at) => bytes.writeInt32BE(bytes.readInt32BE(at) - 1, at)],
    ["no magic number", (bytes, at) => bytes[at + 6]++],
    ["a length beyond the file", (bytes, at) => bytes.writeInt32BE(FILE_BYTES * 2, at)],
    ["a negative length", (bytes, at) => bytes.writeInt32BE(-1, at)],
    ["an impossible queue offset", (bytes, at) => bytes.writeInt32BE(0x00ffffff, at + 20)],
    ["zeros", (bytes, at) => bytes.fill(0, at, at + 200)],
  ];
  for (const [name, change] of DAMAGE) {
    test(`refuses ${name}, and keeps what came before`, async () => {
      const { store, bytes } = await master();
      const second = decodeRecord(bytes.subarray(0));
      assert.ok(typeof second !== "string");
      const at = second.totalBytes;
      const damaged = Buffer.from(bytes);
      change(damaged, at);
      for (const pieceBytes of [1, 60, FILE_BYTES]) {
        const copy = await open();
        assert.throws(() => append(copy, damaged.subarray(0, FILE_BYTES), () => pieceBytes), ReplicaError);
        assert.deepEqual([copy.maxPhysicalOffset, copy.replicatedOffset], [at, at]);
        copy.writeReplicated();
        append(copy, bytes, () => 3000, at);
        copy.writeReplicated();
        assert.deepEqual(await logBytes(copy, 0, bytes.length), bytes);
        await copy.close();
      }
      await store.close();
    });
  }

  test("rejects a log whose files have another length, whichever is longer", async () => {
    const { store, bytes } = await master();
    for (const commitLogFileBytes of [FILE_BYTES / 2, FILE_BYTES * 2]) {
      for (const pieceBytes of [50, 1000, FILE_BYTES]) {
        const copy = await openStore("/root/store", { files: new MemoryFiles(), commitLogFileBytes });
        const isRefused = (error: Error) =>
          error instanceof ReplicaError && /mappedFileSizeCommitLog must be the same/.test(error.message);
        assert.throws(() => append(copy, bytes, () => pieceBytes), isRefused);
        assert.ok(copy.maxPhysicalOffset > 0 && copy.maxPhysicalOffset < FILE_BYTES);
        copy.writeReplicated();
        assert.equal(copy.dispatchedOffset, copy.writtenOffset);
        await copy.close();
      }
    }
    await store.close();
  });

  test("copies a filler's content, where Apache may leave stale bytes", async () => {
    const first = record(0, {});
    const bytes = Buffer.alloc(FILE_BYTES);
    first.copy(bytes);
    bytes.writeInt32BE(FILE_BYTES - first.length, first.length);
    bytes.writeInt32BE(MAGIC_BLANK, first.length + 4);
    bytes.fill(0x5a, first.length + 100, first.length + 300);
    const files = new MemoryFiles();
    const copy = await open(files);
    append(copy, bytes, () => 77);
    const next = record(FILE_BYTES, { queueOffset: 1 });
    copy.appendReplicated(FILE_BYTES, next);
    copy.writeReplicated();
    assert.deepEqual(await logBytes(copy, 0, FILE_BYTES), bytes);
    assert.equal(copy.maxOffset("topic", 0), 2);
    const again = await open(files.kill());
    assert.equal(again.maxPhysicalOffset, FILE_BYTES + next.length);
    assert.deepEqual(await logBytes(again, 0, FILE_BYTES), bytes);
    await again.close();
  });

  test("queues no prepared or rolled back record, and restarts a recreated topic at 0", async () => {
    const copy = await open();
    let offset = 0;
    const take = (given: Parameters<typeof record>[1]) => {
      const bytes = record(offset, given);
      copy.appendReplicated(offset, bytes);
      offset += bytes.length;
    };
    take({ queueOffset: 0, body: "a" });
    take({ queueOffset: 1, body: "b" });
    take({ sysFlag: SysFlag.TRANSACTION_PREPARED, body: "no" });
    take({ sysFlag: SysFlag.TRANSACTION_ROLLBACK, body: "no" });
    copy.writeReplicated();
    assert.deepEqual(await bodiesOf(copy, "topic"), ["a", "b"]);
    take({ queueOffset: 0, body: "again" });
    copy.writeReplicated();
    assert.deepEqual(await bodiesOf(copy, "topic"), ["again"]);
    assert.equal(copy.dispatchedOffset, offset);
    await copy.close();
  });

  test("reports a full disk, discards unwritten data, and resumes when space is freed", async () => {
    const { store, bytes } = await master();
    const files = new MemoryFiles();
    const copy = await open(files);
    append(copy, bytes.subarray(0, 3000), () => 1000);
    copy.writeReplicated();
    const { writtenOffset } = copy;
    const fault = files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/, writtenBytes: 100 });
    append(copy, bytes.subarray(0, 9000), () => 1000, copy.replicatedOffset);
    assert.throws(() => copy.writeReplicated(), StoreRefusedError);
    fault.remove();
    assert.deepEqual([copy.writtenOffset, copy.replicatedOffset], [writtenOffset, writtenOffset]);
    assert.throws(() => append(copy, bytes, () => 1000, writtenOffset), StoreRefusedError);
    await Promise.all([store.close(), copy.close()]);
  });

  test("resumes without a restart after a queue could not be read", async () => {
    const { store, bytes } = await master();
    const clock = new ManualClock(Date.now());
    const files = new MemoryFiles({ nowMs: () => clock.nowMs() });
    const reopen = () => openStore("/root/store", { files, clock });
    const first = await reopen();
    append(first, bytes.subarray(0, 9000), () => 1000);
    first.writeReplicated();
    await first.close();
    // After a clean stop, a queue is opened at its first use.
    const copy = await reopen();
    const copyRest = () => append(copy, bytes, () => 4000, copy.replicatedOffset);
    const fault = files.fail({ operation: "read", code: "EIO", path: /consumequeue/, times: Infinity });
    assert.throws(copyRest, /EIO: read/);
    fault.remove();
    clock.advance(1000);
    copyRest();
    copy.writeReplicated();
    assert.deepEqual(await logBytes(copy, 0, bytes.length), bytes);
    for (const queueId of [0, 1, 2]) {
      assert.deepEqual(await bodiesOf(copy, "topic", queueId), await bodiesOf(store, "topic", queueId));
    }
    await Promise.all([store.close(), copy.close()]);
  });

  test("ends at a record boundary after a crash at any disk operation", async () => {
    const { store, bytes } = await master();
    const ends = new Set([0]);
    for (let at = 0; at < bytes.length;) {
      const isBlank = bytes.readInt32BE(at + 4) === MAGIC_BLANK;
      at = isBlank ? at - at % FILE_BYTES + FILE_BYTES : at + bytes.readInt32BE(at);
      ends.add(at);
    }
    for (let change = 0;; change += 2) {
      const files = new MemoryFiles();
      const copy = await open(files);
      const before = files.changeCount;
      files.dieAt(before + change);
      let reported = 0;
      try {
        for (let at = 0; at < bytes.length && !files.isDead;) {
          const end = Math.min(at + 1500, bytes.length, at - at % FILE_BYTES + FILE_BYTES);
          copy.appendReplicated(at, bytes.subarray(at, end));
          copy.writeReplicated();
          reported = copy.writtenOffset;
          at = end;
        }
      } catch (error) {
        if (!files.isDead) throw error;
      }
      const isOver = !files.isDead;
      const again = await open(change % 4 === 0 ? files.kill() : files.crash(new SeededRandom(change)));
      const end = again.maxPhysicalOffset;
      assert.ok(ends.has(end), `it ends at ${end}`);
      if (change % 4 === 0) assert.ok(end >= reported, `it had said ${reported} and has ${end}`);
      assert.deepEqual(await logBytes(again, 0, end), bytes.subarray(0, end));
      append(again, bytes, () => 4000, end);
      again.writeReplicated();
      assert.deepEqual(await logBytes(again, 0, bytes.length), bytes);
      await visible(store);
      assert.deepEqual(await bodiesOf(again, "topic", 1), await bodiesOf(store, "topic", 1));
      await again.close();
      if (isOver) break;
    }
    await store.close();
  });

  /** Fills a master, and copies its log in pieces. Both are closed at the end of the test. */
  async function replicated(
    given: Partial<StoreOptions>,
    pieceBytes: number,
    use: (store: MessageStore) => void,
  ) {
    const clock = new ManualClock();
    const [store, copy] = await Promise.all(
      [1, 2].map(() => openStore("/store", { files: new MemoryFiles(), clock, ...given })),
    );
    use(store);
    await store.flush();
    const bytes = await logBytes(store, 0, store.writtenOffset);
    for (let at = 0; at < bytes.length; at += pieceBytes) {
      copy.appendReplicated(at, bytes.subarray(at, at + pieceBytes));
    }
    copy.writeReplicated();
    assert.ok(bytes.equals(await logBytes(copy, 0, copy.writtenOffset)));
    return {
      store,
      copy,
      [Symbol.asyncDispose]: async () => void await Promise.all([store.close(), copy.close()]),
    };
  }

  test("gives every kind of message the entries and keys that it has on its master", async () => {
    const light = { INNER_MULTI_DISPATCH: "%LMQ%a,%LMQ%b" };
    const messages = [
      draft("topic", "plain", { tags: "a", keys: "k0 shared" }),
      draft("topic", "not ASCII", { tags: "值", keys: "k1 shared" }),
      draft("topic", "committed", { tags: "c", keys: "k2", sysFlag: SysFlag.TRANSACTION_COMMIT }),
      draft("topic", "light", { tags: "d", keys: "k3", propertyMap: new Map(Object.entries(light)) }),
      draft(SCHEDULE_TOPIC, "delayed", { tags: "e", keys: "k4", propertyMap: new Map([["DELAY", "2"]]) }),
    ];
    await using world = await replicated(
      { multiDispatch: true },
      100,
      (store) => messages.forEach((one) => store.append(one)),
    );
    const { store, copy } = world;
    for (const [topic, count] of [["topic", 4], ["%LMQ%a", 1], ["%LMQ%b", 1], [SCHEDULE_TOPIC, 1]] as const) {
      assert.equal(copy.maxOffset(topic, 0), count);
      for (let at = 0; at < count; at++) {
        assert.deepEqual(copy.queueEntry(topic, 0, at), store.queueEntry(topic, 0, at));
      }
    }
    const countOf = (topic: string, key: string) =>
      copy.queryByKey(topic, key, 9, 0, Infinity).records.length;
    for (const [at, { topic, propertyMap }] of messages.entries()) {
      assert.deepEqual([countOf(topic, `k${at}`), countOf(topic, propertyMap.get("UNIQ_KEY")!)], [1, 1]);
    }
    assert.deepEqual([countOf("topic", "shared"), copy.lastStoreTimestampMs], [
      2,
      store.lastStoreTimestampMs,
    ]);
  });

  test("copies megabytes at once or in pieces, and finds the tags in each of its buffers", async () => {
    const large = { commitLogFileBytes: 4 << 20, maxMessageBytes: 1 << 20 };
    for (const pieceBytes of [50_000, 4 << 20]) {
      await using world = await replicated(large, pieceBytes, (store) => {
        for (const tags of "abcdefgh") store.append(draft("topic", tags.repeat(200_000), { tags }));
      });
      const codes = Array.from({ length: 8 }, (_, at) => world.copy.queueEntry("topic", 0, at)!.tagsCode);
      assert.equal(String.fromCharCode(...codes), "abcdefgh");
    }
  });

  test("indexes a prepared record, and none that was rolled back", async () => {
    const flags = [SysFlag.TRANSACTION_PREPARED, SysFlag.TRANSACTION_ROLLBACK];
    await using world = await replicated({}, 1000, (store) => {
      for (const sysFlag of flags) store.append(draft("topic", "body", { sysFlag, keys: `k${sysFlag}` }));
    });
    const counts = flags.map((flag) =>
      world.copy.queryByKey("topic", `k${flag}`, 9, 0, Infinity).records.length
    );
    assert.deepEqual(counts, [1, 0]);
  });

  test("follows a master that leaves less than a filler's head at the end of a file", async () => {
    for (const restBytes of [0, 1, 7]) {
      const copy = await open();
      const body = "x".repeat(FILE_BYTES - restBytes - record(0, { body: "" }).length);
      const bytes = Buffer.concat([
        record(0, { body }),
        Buffer.alloc(restBytes),
        record(FILE_BYTES, { queueOffset: 1 }),
      ]);
      const sizes = [FILE_BYTES - restBytes - 1, 2];
      append(copy, bytes, () => sizes.shift() ?? 3);
      copy.writeReplicated();
      assert.deepEqual([await bodiesOf(copy, "topic"), copy.writtenOffset], [[body, "body"], bytes.length]);
      await copy.close();
    }
  });

  test("waits for no filler of more than 64 MiB, and takes no negative queue offset", async () => {
    const head = Buffer.alloc(8);
    head.writeInt32BE(MAGIC_BLANK, 4);
    for (const commitLogFileBytes of [64 << 20, (64 << 20) + 1]) {
      const copy = await openStore("/store", { files: new MemoryFiles(), commitLogFileBytes });
      assert.throws(() => copy.appendReplicated(0, record(0, { queueOffset: -1 })), /\(QUEUE_OFFSET\)/);
      head.writeInt32BE(commitLogFileBytes, 0);
      const begin = () => (copy.appendReplicated(0, head), copy.replicatedOffset);
      if (commitLogFileBytes === 64 << 20) assert.equal(begin(), 8);
      else assert.throws(begin, /claims a length of 67108865 bytes/);
      await copy.close();
    }
  });
});
