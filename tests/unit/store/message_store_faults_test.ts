// SPDX-License-Identifier: Apache-2.0
/** The store's behaviour when its disk or a listener fails. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers";
import { afterEach, beforeEach, describe, test } from "node:test";
import type { MessageStore, StoreOptions } from "../../../src/store/message_store.ts";
import { StoreCorruptError, StoreRefusedError } from "../../../src/store/types.ts";
import { logged } from "../../harness/logged.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { bodiesOf, draft, openStore } from "../../harness/store.ts";

const turn = () => new Promise<void>((resolve) => setImmediate(resolve));

async function turns(count = 12): Promise<void> {
  for (; count > 0; count--) await turn();
}

describe("a store on a failing disk", () => {
  let files: MemoryFiles;
  let clock: ManualClock;
  let store: MessageStore;
  let lost: [fromOffset: number, reason: string][];

  async function open(given: Partial<StoreOptions> = {}): Promise<MessageStore> {
    store = await openStore("/store", {
      files,
      clock,
      commitLogFileBytes: 4096,
      consumeQueueFlushIntervalMs: 1000,
      consumeQueueFlushThoroughIntervalMs: 5000,
      cleanIntervalMs: 10_000,
      ...given,
    });
    lost = [];
    store.onLoss((fromOffset, { reason }) => lost.push([fromOffset, reason]));
    return store;
  }

  async function append(...bodies: string[]): Promise<void> {
    for (const body of bodies) store.append(draft("T", body));
    await turns();
  }

  async function pass(ms: number, step = 1000): Promise<void> {
    for (; ms > 0; ms -= step) {
      clock.advance(Math.min(ms, step));
      await turns();
    }
  }

  const refusedWith = (reason: string) => (error: unknown) =>
    error instanceof StoreRefusedError && error.reason === reason;
  const abort = () => files.stat("/store/abort") && new TextDecoder().decode(files.read("/store/abort"));

  beforeEach(() => {
    clock = new ManualClock();
    files = new MemoryFiles({ nowMs: () => clock.nowMs() });
  });

  afterEach(async () => {
    await store.close();
  });

  test("a full disk rejects the whole turn's messages until space is freed", async () => {
    await open();
    await append("a");
    const fault = files.fail({
      operation: "write",
      code: "ENOSPC",
      path: /commitlog/,
      times: 2,
      writtenBytes: 50,
    });
    const end = store.writtenOffset;
    const { queueOffset } = store.append(draft("T", "lost"));
    store.append(draft("T", "lost too"));
    await turns();
    assert.deepEqual(lost, [[end, "DISK_FULL"]]);
    assert.throws(() => store.append(draft("T", "x")), refusedWith("DISK_FULL"));
    assert.deepEqual(await bodiesOf(store, "T"), ["a"]);
    await pass(1000);
    await append("lost again");
    assert.throws(() => store.append(draft("T", "x")), refusedWith("DISK_FULL"));
    await pass(1000);
    assert.equal(store.append(draft("T", "b")).queueOffset, queueOffset);
    await turns();
    assert.deepEqual(await bodiesOf(store, "T"), ["a", "b"]);
    assert.equal(fault.hits, 2);
  });

  test("a disk that is really full takes messages again when files were removed", async () => {
    files.makeDirectory("/other");
    const other = files.create("/other/file", 0);
    other.writeAt(new Uint8Array(100_000).fill(1), 0);
    other.close();
    await open({ messageIndex: false });
    const { totalBytes, freeBytes } = files.space("/");
    files.capacityBytes = totalBytes - freeBytes + 40_000;
    let count = 0;
    try {
      for (; count < 1000; count++) await append("x".repeat(1000));
      assert.fail("the disk was never full");
    } catch (error) {
      assert.ok(refusedWith("DISK_FULL")(error), String(error));
    }
    const stored = (await bodiesOf(store, "T")).length;
    assert.ok(stored > 10 && stored <= count);
    files.remove("/other/file");
    await pass(2000);
    await append("again");
    assert.equal((await bodiesOf(store, "T")).length, stored + 1);
    await store.close();
    await open({ messageIndex: false });
    assert.equal((await bodiesOf(store, "T")).length, stored + 1);
  });

  test("trouble reports a full disk until a write succeeds or a minute passes", async () => {
    await open();
    await append("a");
    const full = files.fail({ operation: "write", code: "EDQUOT", path: /commitlog/, times: Infinity });
    const errors = await logged(async () => {
      for (let n = 0; n < 3; n++) {
        await append("refused");
        await pass(1000);
        assert.equal(store.refusal, undefined);
        assert.match(store.trouble!, /full \(EDQUOT/);
      }
    }, "error");
    assert.equal(errors.length, 1, "the same failure is told once");
    full.remove();
    await append("b");
    assert.equal(store.trouble, undefined);
    files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/ });
    await append("refused");
    await pass(59_000);
    assert.match(store.trouble!, /ENOSPC/);
    await pass(1000);
    assert.equal(store.trouble, undefined);
  });

  test("a disk above its limit rejects appends even after a write's back-off ends", async () => {
    await open({ diskWarningPercent: 90 });
    await append("a");
    await pass(9500, 500);
    const { totalBytes, freeBytes } = files.space("/");
    files.capacityBytes = Math.ceil((totalBytes - freeBytes) / 0.95);
    files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/ });
    await append("refused");
    await pass(2000, 500);
    assert.throws(() => store.append(draft("T", "x")), refusedWith("DISK_FULL"));
    files.capacityBytes = totalBytes;
    await pass(10_000);
    await append("b");
    assert.deepEqual(await bodiesOf(store, "T"), ["a", "b"]);
  });

  test("a next log file that can't be made for lack of descriptors is made a second later", async () => {
    await open();
    await append("x".repeat(3000));
    files.fail({ operation: "create", code: "EMFILE", path: /commitlog/ });
    assert.throws(() => store.append(draft("T", "y".repeat(3000))), refusedWith("WRITE_FAILED"));
    await pass(1000);
    await append("y".repeat(3000));
    assert.equal((await bodiesOf(store, "T")).length, 2);
  });

  test("a log file that was closed, and can't be opened for lack of descriptors, is written a few seconds later", async () => {
    await open({ maxOpenFiles: 1 });
    await append("a");
    await pass(20_000);
    assert.ok(!files.openPaths.some((path) => path.includes("commitlog")));
    const fault = files.fail({ operation: "open", code: "EMFILE", path: /commitlog/, times: 6 });
    await append("refused");
    assert.deepEqual(lost.map(([, reason]) => reason), ["WRITE_FAILED"]);
    await pass(1000);
    assert.throws(() => store.append(draft("T", "refused")), refusedWith("WRITE_FAILED"));
    fault.remove();
    await pass(2000);
    await append("b");
    await store.close();
    assert.equal(abort(), undefined);
    await open();
    assert.deepEqual(await bodiesOf(store, "T"), ["a", "b"]);
  });

  test("a batch that does not fit on the disk is not stored at all", async () => {
    await open();
    await append("a");
    files.fail({ operation: "create", code: "ENOSPC", path: /commitlog/ });
    const batch = ["1", "2", "3", "4"].map((body) => draft("T", body.padEnd(1000)));
    assert.throws(() => store.appendBatch(batch), refusedWith("DISK_FULL"));
    await pass(1000);
    assert.deepEqual(await bodiesOf(store, "T"), ["a"]);
    assert.deepEqual(store.appendBatch(batch).map(({ queueOffset }) => queueOffset), [1, 2, 3, 4]);
  });

  test("after a write error other than ENOSPC, only a restart helps, and it is an unclean one", async () => {
    await open();
    await append("a");
    files.fail({ operation: "write", code: "EIO", path: /commitlog/ });
    await append("lost");
    await pass(20_000);
    assert.throws(() => store.append(draft("T", "x")), refusedWith("WRITE_FAILED"));
    assert.deepEqual(await bodiesOf(store, "T"), ["a"]);
    await store.close();
    assert.ok(abort());
    await open();
    assert.deepEqual(await bodiesOf(store, "T"), ["a"]);
    assert.equal(store.append(draft("T", "b")).queueOffset, 1);
  });

  test("after a failed sync nothing is acknowledged or accepted, even after a full disk recovers", async () => {
    await open({ flushMode: "SYNC" });
    await append("a");
    const flushed = store.flushedOffset;
    files.fail({ operation: "sync", code: "EIO", path: /commitlog/ });
    const hold = files.holdSyncs();
    await append("b");
    const written = store.writtenOffset;
    files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/ });
    await append("c");
    hold.release();
    await turns();
    assert.deepEqual(lost, [[written, "DISK_FULL"], [flushed, "SYNC_FAILED"]]);
    for (let round = 0; round < 20; round++) {
      assert.throws(() => store.append(draft("T", "x")), refusedWith("SYNC_FAILED"));
      await pass(1000);
    }
    assert.equal(store.flushedOffset, flushed);
    assert.deepEqual(await bodiesOf(store, "T"), ["a"]);
    await store.close();
    assert.match(abort()!, new RegExp(`^[0-9]+ not synced from ${flushed}\n`));
    await open({ flushMode: "SYNC" });
    assert.match(abort()!, /^[0-9]+$/);
    assert.deepEqual(await bodiesOf(store, "T"), ["a", "b"]);
    await append("c");
    assert.equal(store.flushedOffset, store.maxPhysicalOffset);
  });

  test("a log that can't be cut after a failed write is not synced any more", async () => {
    await open({ flushMode: "SYNC" });
    await append("a");
    const flushed = store.flushedOffset;
    files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/, writtenBytes: 10 });
    files.fail({ operation: "truncate", code: "EIO", path: /commitlog/ });
    await append("b");
    assert.throws(() => store.append(draft("T", "x")), refusedWith("SYNC_FAILED"));
    await pass(20_000);
    assert.equal(store.flushedOffset, flushed);
    await store.close();
    await open({ flushMode: "SYNC" });
    assert.deepEqual(await bodiesOf(store, "T"), ["a"]);
  });

  test("messages rejected on a full disk do not reappear after a clean stop and a power cut", async () => {
    for (let seed = 0; seed < 10; seed++) {
      files = new MemoryFiles({ nowMs: () => clock.nowMs() });
      await open({ flushMode: "SYNC" });
      await append("a");
      files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/, writtenBytes: 4096 });
      await append("refused");
      await store.close();
      assert.equal(abort(), undefined);
      files = files.crash(new SeededRandom(seed));
      await open({ flushMode: "SYNC" });
      assert.deepEqual(await bodiesOf(store, "T"), ["a"], `seed ${seed}`);
    }
  });

  test("unwritable queues are read from memory, and eventually block appends until they recover", async () => {
    await open();
    const fault = files.fail({ operation: "create", code: "ENOSPC", path: /consumequeue/, times: Infinity });
    await append("a", "b");
    const errors = await logged(() => pass(29_000), "error");
    assert.equal(errors.length, 1, "the same error is told once");
    await append("c");
    await pass(3000);
    assert.throws(() => store.append(draft("T", "x")), refusedWith("WRITE_FAILED"));
    assert.deepEqual(await bodiesOf(store, "T"), ["a", "b", "c"]);
    fault.remove();
    await pass(2000);
    await append("d");
    await store.close();
    assert.equal(abort(), undefined);
    await open();
    assert.deepEqual(await bodiesOf(store, "T"), ["a", "b", "c", "d"]);
  });

  test("a restart restores a queue whose files were removed, as the error says", async () => {
    await open({ consumeQueueFileBytes: 40 });
    await append("a", "b", "c");
    await pass(5000);
    const directory = "/store/consumequeue/T/0";
    for (const name of files.list(directory)) files.remove(`${directory}/${name}`);
    files.removeDirectory(directory);
    await append("d", "e");
    await pass(31_000);
    assert.throws(() => store.append(draft("T", "x")), /T\/0.*restart the broker to rebuild/);
    await store.close();
    await open({ consumeQueueFileBytes: 40 });
    assert.deepEqual(await bodiesOf(store, "T"), ["a", "b", "c", "d", "e"]);
  });

  test("one failing queue does not block writes of other queues", async () => {
    await open();
    files.fail({ operation: "create", code: "EIO", path: /consumequeue\/A\//, times: Infinity });
    for (const topic of ["A", "B", "C"]) store.append(draft(topic, topic));
    await pass(3000);
    assert.deepEqual(files.list("/store/consumequeue").sort(), ["A", "B", "C"]);
    assert.equal(files.list("/store/consumequeue/A/0").length, 0);
    for (const topic of ["B", "C"]) assert.equal(files.list(`/store/consumequeue/${topic}/0`).length, 1);
  });

  test("after a queue's failed sync the checkpoint stays, and the next start does it all again", async () => {
    await open({ messageIndex: false });
    await append("a");
    files.fail({ operation: "sync", code: "EIO", path: /consumequeue/ });
    await pass(30_000);
    assert.ok(files.read("/store/checkpoint").every((byte) => byte === 0));
    await append("b");
    await store.close();
    assert.ok(abort());
    await open({ messageIndex: false });
    assert.deepEqual(await bodiesOf(store, "T"), ["a", "b"]);
    await pass(6000);
    assert.ok(files.read("/store/checkpoint").some((byte) => byte !== 0));
  });

  test("a sync that had no descriptor has lost nothing, and is made a moment later", async () => {
    await open({ flushMode: "SYNC" });
    for (const path of [/commitlog/, /consumequeue/]) {
      files.fail({ operation: "syncDirectory", code: "EMFILE", path, times: 2 });
    }
    await append("a");
    assert.equal(store.flushedOffset, 0);
    await pass(30_000);
    assert.equal(store.flushedOffset, store.maxPhysicalOffset);
    assert.ok(files.read("/store/checkpoint").some((byte) => byte !== 0));
    await append("b");
    assert.deepEqual([await bodiesOf(store, "T"), lost], [["a", "b"], []]);
    await store.close();
    assert.equal(abort(), undefined);
  });

  test("a store whose log can't be synced for lack of descriptors is closed anyway", async () => {
    await open();
    files.fail({ operation: "syncDirectory", code: "EMFILE", path: /commitlog/, times: Infinity });
    await append("a");
    await pass(10_000);
    let isClosed = false;
    void store.close().then(() => isClosed = true);
    await pass(3000);
    assert.ok(isClosed);
    assert.ok(abort());
  });

  test("a failing listener affects neither the store nor other listeners", async () => {
    await open({ flushMode: "SYNC" });
    const seen: number[] = [];
    store.onWatermark(() => {
      throw new Error("a listener's fault");
    });
    store.onWatermark(() => seen.push(store.flushedOffset));
    await logged(() => append("a"), "error");
    await logged(() => append("b"), "error");
    assert.equal(store.refusal, undefined);
    assert.equal(seen.at(-1), store.maxPhysicalOffset);
    assert.deepEqual(await bodiesOf(store, "T"), ["a", "b"]);
  });

  for (const consumeQueueExtension of [false, true]) {
    const entries = consumeQueueExtension ? "extended entries" : "plain entries";
    test(`with ${entries}, messages that wait for the flush while their topic is deleted don't get into its next life`, async () => {
      const given = { flushMode: "SYNC", consumeQueueExtension } as const;
      await open(given);
      await append("old");
      const hold = files.holdSyncs();
      store.append(draft("T", "on its way"));
      await turns();
      store.deleteTopic("T");
      assert.equal(store.append(draft("T", "new")).queueOffset, 0);
      hold.release();
      await turns();
      assert.deepEqual(await bodiesOf(store, "T"), ["new"]);
      await pass(10_000);
      await store.close();
      assert.equal(abort(), undefined);
      await open(given);
      assert.deepEqual(await bodiesOf(store, "T"), ["new"]);
      assert.equal(store.append(draft("T", "newer")).queueOffset, 1);
    });
  }

  test("a store that fails to open stays clean, with no open files", async () => {
    await open();
    await append("a");
    await store.close();
    files.create("/store/commitlog/00000000000000000001", 5).close();
    await assert.rejects(open(), StoreCorruptError);
    assert.equal(abort(), undefined);
    assert.deepEqual(files.openPaths, []);
    files.remove("/store/commitlog/00000000000000000001");
    await open();
    assert.deepEqual(await bodiesOf(store, "T"), ["a"]);
  });

  test("a start that fails closes what it has opened, and the next one succeeds", async () => {
    await open();
    await append("a", "b");
    files = files.kill();
    for (let skip = 0; skip < 12; skip++) {
      const fault = files.fail({ operation: "read", code: "EIO", skip });
      const opened = await openStore("/store", { files, clock, commitLogFileBytes: 4096 }).catch(() =>
        undefined
      );
      await opened?.close();
      fault.remove();
      assert.deepEqual(files.openPaths, [], `read ${skip} failed`);
    }
    await open();
    assert.deepEqual(await bodiesOf(store, "T"), ["a", "b"]);
  });

  test("concurrent close() calls all wait for the shutdown", async () => {
    await open();
    await append("a");
    const first = store.close();
    assert.equal(store.close(), first);
    await first;
    assert.equal(abort(), undefined);
  });

  test("a log file that expired is gone for good before its messages leave their queue", async () => {
    const given = { fileReservedHours: 1, deleteAtHours: Array.from({ length: 24 }, (_, hour) => hour) };
    for (let seed = 1; seed <= 8; seed++) {
      files = new MemoryFiles({ nowMs: () => clock.nowMs() });
      await open(given);
      for (let count = 0; count < 20; count++) await append("x".repeat(1000));
      await pass(6000);
      clock.advance(3_600_000);
      await pass(11_000);
      const { minPhysicalOffset } = store;
      assert.ok(minPhysicalOffset > 0 && store.minOffset("T", 0) > 0);
      files = files.crash(new SeededRandom(seed));
      await open(given);
      assert.equal(store.minPhysicalOffset, minPhysicalOffset);
      await store.close();
    }
  });

  test("a log file that was removed by hand is noticed before the queues are first synced", async () => {
    await open({ consumeQueueFlushIntervalMs: 60_000, consumeQueueFlushThoroughIntervalMs: 60_000 });
    for (let count = 0; count < 8; count++) await append("x".repeat(1000));
    await store.flush();
    files.remove(`/store/commitlog/${"0".repeat(20)}`);
    await pass(11_000);
    assert.equal(store.minPhysicalOffset, 4096);
  });

  test("queues are trimmed even if a later log file can't be deleted", async () => {
    await open({ fileReservedHours: 1, deleteAtHours: Array.from({ length: 24 }, (_, hour) => hour) });
    for (let count = 0; count < 20; count++) await append("x".repeat(1000));
    await pass(6000);
    files.fail({ operation: "remove", code: "EACCES", path: /commitlog/, skip: 1, times: Infinity });
    clock.advance(3_600_000);
    await pass(11_000);
    assert.equal(store.minPhysicalOffset, 4096);
    const first = store.minOffset("T", 0);
    assert.ok(first > 0 && store.queueEntry("T", 0, first)!.physicalOffset >= 4096);
  });

  for (const when of ["when it is open", "when a start has left it alone"]) {
    test(`a queue that can't be read ${when} keeps no other, nor the index, from following deleted log files`, async () => {
      const given = { fileReservedHours: 1, deleteAtHours: [...Array(24).keys()], indexEntryCount: 5 };
      await open(given);
      for (let count = 0; count < 20; count++) {
        for (const topic of ["A", "B"]) store.append(draft(topic, "x".repeat(500)));
        await turns();
      }
      await pass(6000);
      if (when !== "when it is open") {
        await store.close();
        await open(given);
      }
      const indexFiles = files.list("/store/index").length;
      files.fail({ operation: "read", code: "EIO", path: /consumequeue\/A/, times: Infinity });
      clock.advance(3_600_000);
      await pass(11_000);
      const first = store.minOffset("B", 0);
      assert.ok(first > 0 && store.queueEntry("B", 0, first)!.physicalOffset >= store.minPhysicalOffset);
      assert.ok(files.list("/store/index").length < indexFiles);
    });
  }

  test("messages expire though the index can't be made durable, and the next start has it whole", async () => {
    const given = { deleteAtHours: [...Array(24).keys()], fileReservedHours: 1 };
    await open(given);
    files.fail({ operation: "sync", code: "EIO", path: /index/ });
    for (let n = 0; n < 8; n++) {
      store.append(draft("T", String(n).padEnd(1000), { keys: `key${n}` }));
      await turns();
    }
    await pass(3_600_000 * 2, 600_000);
    assert.ok(store.minPhysicalOffset > 0);
    const range = [store.minOffset("T", 0), store.maxOffset("T", 0)];
    files = files.crash(new SeededRandom(1));
    await open(given);
    assert.deepEqual([store.minOffset("T", 0), store.maxOffset("T", 0)], range);
    assert.equal(store.queryByKey("T", "key7", 32, 0, Number.MAX_SAFE_INTEGER).records.length, 1);
  });

  test("a queue keeps its offsets after one failed write on a filling disk", async () => {
    const given = { flushMode: "SYNC" as const, diskCleanForciblyPercent: 85, cleanIntervalMs: 3000 };
    await open(given);
    store.append(draft("Quiet", "the first"));
    for (let n = 0; n < 8; n++) await append(String(n).padEnd(1000));
    files.fail({ operation: "create", code: "EMFILE", path: /consumequeue\/Quiet/, times: 3 });
    const { totalBytes, freeBytes } = files.space("/");
    files.capacityBytes = Math.ceil((totalBytes - freeBytes) / 0.87);
    await pass(4000);
    files = files.crash(new SeededRandom(1));
    files.capacityBytes = totalBytes;
    await open(given);
    assert.equal(store.maxOffset("Quiet", 0), 1);
  });

  test("forced cleaning deletes no more than necessary", async () => {
    await open({ diskCleanForciblyPercent: 85, cleanIntervalMs: 3000 });
    for (let n = 0; n < 40; n++) await append("x".repeat(1000));
    await pass(7000);
    const { totalBytes, freeBytes } = files.space("/");
    files.capacityBytes = Math.ceil((totalBytes - freeBytes) / 0.86);
    await pass(20_000);
    files.capacityBytes = totalBytes;
    const { minPhysicalOffset } = store;
    assert.ok(
      minPhysicalOffset > 0 && minPhysicalOffset <= 3 * 4096,
      `the log begins at ${minPhysicalOffset}`,
    );
  });

  test("expired files are deleted at any hour if writes lack space, whatever the reported usage", async () => {
    await open({ fileReservedHours: 1 });
    for (let n = 0; n < 8; n++) await append(String(n).padEnd(1000));
    await pass(6000);
    clock.advance(3_600_000);
    await pass(20_000);
    assert.equal(store.minPhysicalOffset, 0);
    files.fail({ operation: "write", code: "EDQUOT", path: /commitlog/, times: Infinity });
    for (let round = 0; round < 100; round++) {
      await append("refused").catch(() => {});
      await pass(300, 300);
    }
    assert.ok(store.minPhysicalOffset > 0);
  });

  test("messages that expire stay as long as their queue is not durable", async () => {
    await open({ deleteAtHours: [...Array(24).keys()], fileReservedHours: 1, cleanIntervalMs: 1000 });
    const fault = files.fail({ operation: "sync", code: "EIO", path: /consumequeue/, times: Infinity });
    for (let n = 0; n < 8; n++) await append(String(n).padEnd(1000));
    store.append(draft("Other", "x".repeat(3000)));
    await turns();
    await pass(3_600_000 * 2, 600_000);
    assert.equal(store.minPhysicalOffset, 0);
    fault.remove();
    await store.close();
    await open({ deleteAtHours: [...Array(24).keys()], fileReservedHours: 1, cleanIntervalMs: 1000 });
    await pass(20_000);
    assert.ok(store.minPhysicalOffset > 0);
    assert.equal(store.maxOffset("T", 0), 8);
  });
});
