// SPDX-License-Identifier: Apache-2.0
/** The reports that a slave sends, and how it handles frames. The test drives the master's end. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { describe, test } from "node:test";
import type {
  BytePipe,
  Network,
  PipeListener,
} from "../../../../../src/broker/replication/log_shipping/pipe.ts";
import {
  ReplicationSlave,
  type ReplicationSlaveOptions,
} from "../../../../../src/broker/replication/log_shipping/slave.ts";
import {
  encodeReport,
  readOffset,
  writeFrameHead,
} from "../../../../../src/broker/replication/log_shipping/wire.ts";
import type { MessageStore, StoreOptions } from "../../../../../src/store/message_store.ts";
import { turnEnds } from "../../../../simulation/fault/store_life.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";
import { openStore } from "../../../../harness/store.ts";
import { turns, until } from "../../../../harness/until.ts";
import { fill, logBytes, probeOf } from "./parts.ts";

const FILE_BYTES = 16 * 1024;

/** A master's end of one connection. */
class Wire {
  readonly reports: number[] = [];
  isClosed = false;
  isPaused = false;
  #listener!: PipeListener;

  readonly pipe: BytePipe = {
    remote: "10.0.0.9:10912",
    listen: (listener) => this.#listener = listener,
    write: (bytes) => {
      for (let at = 0; at < bytes.length; at += 8) this.reports.push(readOffset(bytes, at));
    },
    pause: () => this.isPaused = true,
    resume: () => this.isPaused = false,
    close: () => this.end(),
  };

  send(offset: number, body: Buffer = Buffer.alloc(0)): void {
    this.#listener.onData(frame(offset, body));
  }

  sendHead(offset: number, bodyBytes: number): void {
    const head = Buffer.alloc(12);
    writeFrameHead(head, offset, bodyBytes, 0);
    this.#listener.onData(head);
  }

  /** Sends all frames of a log at once. */
  sendAll(offset: number, bytes: Buffer): void {
    const frames: Buffer[] = [];
    for (let at = 0; at < bytes.length;) {
      const end = Math.min(bytes.length, at + FILE_BYTES - (offset + at) % FILE_BYTES);
      frames.push(frame(offset + at, bytes.subarray(at, end)));
      at = end;
    }
    this.#listener.onData(Buffer.concat(frames));
  }

  end(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#listener.onClose("ended");
  }
}

function frame(offset: number, body: Buffer): Buffer {
  const bytes = Buffer.alloc(12 + body.length);
  writeFrameHead(bytes, offset, body.length, 0);
  body.copy(bytes, 12);
  return bytes;
}

interface World {
  clock: ManualClock;
  files: MemoryFiles;
  /** The slave's store. */
  store: MessageStore;
  /** The master's store, with 60 messages in several files. */
  source: MessageStore;
  bytes: Buffer;
  slave: ReplicationSlave;
  /** Connections in the order in which they were made. */
  wires: Wire[];
  follow(): void;
}

async function withSlave(
  given: Partial<ReplicationSlaveOptions> & { source?: Partial<StoreOptions> },
  use: (world: World) => Promise<void>,
): Promise<void> {
  const clock = new ManualClock();
  const files = new MemoryFiles();
  const flushMode = given.flushMode ?? "ASYNC";
  const store = await openStore("/root/store", { files, clock, flushMode });
  const source = await openStore("/root/store", { files: new MemoryFiles() });
  fill(source, 60);
  await source.flush();
  const bytes = await logBytes(source, 0, source.writtenOffset);
  const wires: Wire[] = [];
  const slave = new ReplicationSlave({
    store,
    clock,
    flushMode,
    heartbeatIntervalMs: 5000,
    housekeepingIntervalMs: 20_000,
    startAtLastFile: false,
    network: {
      connect: () => {
        const wire = new Wire();
        wires.push(wire);
        return Promise.resolve(wire.pipe);
      },
      listen: () => Promise.reject(new Error("not asked for")),
    },
    ...given,
  });
  const follow = () => slave.follow({ haAddress: "10.0.0.9:10912", probe: probeOf(source) });
  try {
    await use({ clock, files, store, source, bytes, slave, wires, follow });
  } finally {
    slave.close();
    await Promise.all([store.close(), source.close()]);
  }
}

async function connected(wires: Wire[], count = 1): Promise<Wire> {
  await until(() => wires.length === count && wires[count - 1].reports.length > 0);
  return wires[count - 1];
}

describe("a slave", () => {
  test("asks for byte 1 when empty, so that Apache sends the whole log", () =>
    withSlave({}, async ({ wires, follow, store, bytes, slave }) => {
      follow();
      const wire = await connected(wires);
      assert.deepEqual(wire.reports, [1]);
      assert.equal(slave.state.phase, "SEEKING");
      wire.send(1, bytes.subarray(1, FILE_BYTES));
      assert.equal(slave.state.phase, "FOLLOWING");
      assert.ok(store.writtenOffset > 0);
      assert.deepEqual(await logBytes(store, 0, store.writtenOffset), bytes.subarray(0, store.writtenOffset));
    }));

  test("rejects a master with a different file size when empty", () =>
    withSlave({}, async ({ clock, wires, slave, source }) => {
      const logFileBytes = () => Promise.resolve(2 * FILE_BYTES);
      slave.follow({ haAddress: "10.0.0.9:10912", probe: { ...probeOf(source), logFileBytes } });
      await until(() => (clock.advance(1000), slave.state.phase === "REFUSING"));
      assert.match(slave.state.problem!, /mappedFileSizeCommitLog is 16384 here and 32768 on the master/);
      assert.deepEqual(wires, []);
    }));

  test("follows an empty master", () =>
    withSlave({}, async ({ wires, slave, bytes, source, store }) => {
      const range = () => Promise.resolve({ minOffset: 0, endOffset: 0 });
      slave.follow({ haAddress: "10.0.0.9:10912", probe: { ...probeOf(source), range } });
      const wire = await connected(wires);
      assert.deepEqual(wire.reports, [0]);
      wire.send(0);
      assert.equal(slave.state.phase, "FOLLOWING");
      wire.send(0, bytes.subarray(0, 3000));
      assert.ok(store.writtenOffset > 0);
    }));

  test("asks for the master's first file, or the last if configured", async () => {
    for (const startAtLastFile of [false, true]) {
      await withSlave({ startAtLastFile }, async ({ wires, slave, source, bytes, store }) => {
        const endOffset = source.maxPhysicalOffset;
        const range = () => Promise.resolve({ minOffset: FILE_BYTES, endOffset });
        slave.follow({ haAddress: "10.0.0.9:10912", probe: { ...probeOf(source), range } });
        const wire = await connected(wires);
        const start = startAtLastFile ? endOffset - endOffset % FILE_BYTES : FILE_BYTES;
        assert.deepEqual(wire.reports, [start]);
        wire.send(start, bytes.subarray(start, start + 8000));
        assert.equal(store.minPhysicalOffset, start);
        assert.ok(store.writtenOffset > start);
      });
    }
  });

  test("reports whole records as soon as they are written", () =>
    withSlave({}, async ({ wires, follow, bytes, store }) => {
      follow();
      const wire = await connected(wires);
      wire.send(1, bytes.subarray(1, 5000));
      assert.equal(wire.reports.length, 2);
      assert.equal(wire.reports[1], store.writtenOffset);
      assert.ok(wire.reports[1] < 5000);
      wire.send(5000, bytes.subarray(5000, 5001));
      assert.equal(wire.reports.length, 2);
    }));

  test("batches reports while catching up", () =>
    withSlave({}, async ({ wires, follow, source, store, clock }) => {
      follow();
      const wire = await connected(wires);
      fill(source, 800);
      await source.flush();
      const bytes = await logBytes(source, 0, source.writtenOffset);
      let at = 1;
      for (; at + 70_000 < bytes.length; at += 70_000) wire.sendAll(at, bytes.subarray(at, at + 70_000));
      const bulkCount = Math.ceil(at / 70_000);
      assert.ok(
        bulkCount > 5 && wire.reports.length < bulkCount / 2,
        `${wire.reports.length} of ${bulkCount}`,
      );
      assert.ok(wire.reports.at(-1)! < store.writtenOffset);
      clock.advance(1);
      assert.equal(wire.reports.at(-1), store.writtenOffset);
      wire.sendAll(at, bytes.subarray(at, at + 5000));
      assert.equal(wire.reports.at(-1), store.writtenOffset);
    }));

  test("under SYNC flush reports only flushed bytes, and resumes at the end of its log", () =>
    withSlave({ flushMode: "SYNC" }, async ({ wires, follow, bytes, store, files, clock }) => {
      follow();
      const wire = await connected(wires);
      const hold = files.holdSyncs();
      wire.send(1, bytes.subarray(1, 9000));
      const end = store.writtenOffset;
      assert.ok(end > 0);
      await until(() => hold.waitingCount > 0);
      assert.deepEqual(wire.reports, [1]);
      wire.end();
      clock.advance(200);
      for (let turns = 0; turns < 10; turns++) await turnEnds();
      assert.equal(wires.length, 1);
      hold.release();
      const next = await connected(wires, 2);
      assert.deepEqual(next.reports, [end]);
      assert.equal(store.flushedOffset, end);
    }));

  test("sends heartbeats and disconnects from a silent master", () =>
    withSlave({}, async ({ wires, follow, clock, bytes, slave }) => {
      follow();
      const wire = await connected(wires);
      wire.send(1, bytes.subarray(1, 3000));
      const count = wire.reports.length;
      clock.advance(6500);
      assert.equal(wire.reports.length, count + 1);
      assert.equal(wire.reports.at(-1), wire.reports.at(-2));
      clock.advance(12_000);
      wire.send(3000);
      clock.advance(19_000);
      assert.ok(!wire.isClosed);
      clock.advance(2500);
      assert.ok(wire.isClosed);
      assert.match(slave.state.problem!, /silent for/);
    }));

  test("reports the time of its last read", () =>
    withSlave({}, async ({ wires, follow, clock, bytes, slave }) => {
      follow();
      const wire = await connected(wires);
      assert.equal(slave.state.lastReadMs, 0);
      const heardMs = clock.nowMs();
      wire.send(1, bytes.subarray(1, 3000));
      clock.advance(4000);
      assert.equal(slave.state.lastReadMs, heardMs);
    }));

  test("disconnects on a wrong offset or invalid bytes, and keeps its log", () =>
    withSlave({}, async ({ wires, follow, clock, bytes, store }) => {
      follow();
      (await connected(wires)).send(1, bytes.subarray(1, 4000));
      const end = store.writtenOffset;
      wires[0].send(4001);
      assert.ok(wires[0].isClosed);
      for (let attempt = 2; attempt < 5; attempt++) {
        clock.advance(5000);
        const wire = await connected(wires, attempt);
        assert.deepEqual(wire.reports, [end]);
        if (attempt === 2) wire.send(end, Buffer.alloc(300, 0x41));
        else if (attempt === 3) {
          wire.send(end, Buffer.concat([bytes.subarray(end, end + 95), Buffer.alloc(3000)]));
        } else wire.send(end, bytes.subarray(end, end + 4000));
        assert.equal(wire.isClosed, attempt < 4);
      }
      assert.ok(store.writtenOffset > end);
      assert.deepEqual(await logBytes(store, 0, store.writtenOffset), bytes.subarray(0, store.writtenOffset));
    }));

  test("reconnects within a second after an outage of any length", () => {
    const wire = new Wire();
    let isThere = false;
    const network: Network = {
      connect: () => isThere ? Promise.resolve(wire.pipe) : Promise.reject(new Error("nobody is there")),
      listen: () => Promise.reject(new Error("not asked for")),
    };
    return withSlave({ network }, async ({ follow, clock }) => {
      follow();
      for (let ms = 0; ms < 60_000; ms += 100) {
        clock.advance(100);
        await turns(3);
      }
      isThere = true;
      clock.advance(1000);
      await until(() => wire.reports.length > 0);
    });
  });

  test("reconnects within a second to a master that keeps restarting without sending", () =>
    withSlave({}, async ({ wires, follow, clock }) => {
      follow();
      for (let count = 1; count < 8; count++) {
        const wire = await connected(wires, count);
        clock.advance(10_000);
        wire.end();
        clock.advance(1000);
      }
      await connected(wires, 8);
    }));

  test("backs off from a master that drops each connection at once", () =>
    withSlave({}, async ({ wires, follow, clock }) => {
      follow();
      for (let count = 1; count < 9; count++) {
        (await connected(wires, count)).end();
        clock.advance(5000);
      }
      (await connected(wires, 9)).end();
      clock.advance(1000);
      await turns(5);
      assert.equal(wires.length, 9);
      clock.advance(4000);
      await connected(wires, 10);
    }));

  test("does not connect while its store is unwritable", () =>
    withSlave({}, async ({ wires, follow, clock, bytes, files, store }) => {
      follow();
      files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/ });
      (await connected(wires)).send(1, bytes.subarray(1, 4000));
      assert.ok(wires[0].isClosed);
      assert.equal(store.refusal?.reason, "DISK_FULL");
      for (let ms = 0; ms < 900; ms += 100) {
        clock.advance(100);
        await turns(3);
      }
      assert.equal(wires.length, 1);
      clock.advance(5000);
      (await connected(wires, 2)).send(1, bytes.subarray(1, 4000));
      assert.ok(store.writtenOffset > 0);
    }));

  test("reports a diverged master, and follows once the logs match again", () =>
    withSlave({}, async ({ wires, slave, clock, bytes, store, source }) => {
      store.appendReplicated(0, bytes.subarray(0, 4000));
      store.writeReplicated();
      store.dropUnfinished();
      const end = store.writtenOffset;
      let other: Uint8Array | undefined = Buffer.from("another record");
      const probe = { ...probeOf(source), record: () => Promise.resolve(other) };
      slave.follow({ haAddress: "10.0.0.9:10912", probe });
      const refuses = async (reason: RegExp) => {
        for (let waits = 0; waits < 100 && !reason.test(slave.state.problem ?? ""); waits++) {
          clock.advance(1000);
          await new Promise((resolve) => setTimeout(resolve, 1));
        }
        assert.match(slave.state.problem!, reason);
        assert.equal(slave.state.phase, "REFUSING");
      };
      await refuses(/different in its master's log: the two logs have diverged/);
      other = undefined;
      await refuses(/not in its master's log/);
      assert.deepEqual([wires.length, store.writtenOffset], [0, end]);
      other = store.readRecord(store.lastRecordOffset);
      clock.advance(5000);
      assert.deepEqual((await connected(wires)).reports, [end]);
      wires[0].send(end, bytes.subarray(end, end + 2000));
      assert.deepEqual([slave.state.phase, slave.state.problem], ["FOLLOWING", undefined]);
    }));

  test("stops refusing once the logs match, even before it can connect", () => {
    let isReachable = false;
    const wire = new Wire();
    const network: Network = {
      connect: () => isReachable ? Promise.resolve(wire.pipe) : Promise.reject(new Error("ECONNREFUSED")),
      listen: () => Promise.reject(new Error("not asked for")),
    };
    return withSlave({ network, hasOtherLog: true }, async ({ slave, clock, bytes, store, source }) => {
      store.appendReplicated(0, bytes.subarray(0, 4000));
      store.writeReplicated();
      store.dropUnfinished();
      let isThere = false;
      const probe = probeOf(source);
      const range = () => isThere ? probe.range() : Promise.reject(new Error("it does not answer"));
      slave.follow({ haAddress: "10.0.0.9:10912", probe: { ...probe, range } });
      for (let tries = 0; tries < 10; tries++) {
        clock.advance(5000);
        await turns(3);
      }
      assert.equal(slave.state.phase, "REFUSING");
      isThere = true;
      await until(() => (clock.advance(1000), slave.state.phase === "SEEKING"));
      isReachable = true;
      await until(() => (clock.advance(1000), wire.reports.length > 0));
    });
  });

  test("keeps refusing a diverged master after the common range has expired", () =>
    withSlave({}, async ({ slave, wires, clock, bytes, store, source }) => {
      // Fill the file, so that the master's oldest file starts where this log ends.
      store.appendReplicated(0, bytes.subarray(0, FILE_BYTES));
      store.writeReplicated();
      assert.equal(store.writtenOffset, FILE_BYTES);
      let minOffset = 0;
      const endOffset = source.maxPhysicalOffset;
      const probe = {
        ...probeOf(source),
        range: () => Promise.resolve({ minOffset, endOffset }),
        record: () => Promise.resolve(Buffer.from("another record")),
      };
      slave.follow({ haAddress: "10.0.0.9:10912", probe });
      await until(() => (clock.advance(1000), slave.state.phase === "REFUSING"));
      minOffset = FILE_BYTES;
      for (let tries = 0; tries < 10; tries++) {
        clock.advance(5000);
        await turns(3);
      }
      assert.deepEqual([slave.state.phase, wires.length], ["REFUSING", 0]);
    }));

  test("reports divergence even while its disk is full", () =>
    withSlave({}, async ({ slave, bytes, store, source, clock, wires }) => {
      store.appendReplicated(0, bytes.subarray(0, 4000));
      store.writeReplicated();
      store.dropUnfinished();
      store.refusalOf = () => ({ reason: "DISK_FULL", message: "the disk is full" });
      const probe = { ...probeOf(source), record: () => Promise.resolve(Buffer.from("another record")) };
      slave.follow({ haAddress: "10.0.0.9:10912", probe });
      await until(() => (clock.advance(1000), slave.state.phase === "REFUSING"));
      assert.equal(wires.length, 0);
    }));

  test("does not follow a master that has deleted the next bytes", () =>
    withSlave({}, async ({ slave, wires, clock, bytes, store, source }) => {
      store.appendReplicated(0, bytes.subarray(0, 4000));
      store.writeReplicated();
      const range = () => Promise.resolve({ minOffset: FILE_BYTES, endOffset: source.maxPhysicalOffset });
      slave.follow({ haAddress: "10.0.0.9:10912", probe: { ...probeOf(source), range } });
      await until(() => (clock.advance(1000), slave.state.phase === "REFUSING"));
      assert.match(slave.state.problem!, /has deleted everything before 16384/);
      assert.equal(wires.length, 0);
    }));

  test("logs an unreachable master after a delay, at a limited rate, with advice", async () => {
    const network: Network = {
      connect: () => Promise.reject(new Error("connect ECONNREFUSED")),
      listen: () => Promise.reject(new Error("nobody listens")),
    };
    await withSlave({ network }, async ({ clock, follow }) => {
      const linesIn = (seconds: number) =>
        logged(async () => {
          for (let ms = 0; ms < seconds * 1000; ms += 100) {
            clock.advance(100);
            await turns(1);
          }
        });
      follow();
      assert.deepEqual(await linesIn(9), []);
      const [line, ...more] = await linesIn(50);
      assert.match(line, /^can't follow the master 10\.0\.0\.9:10912: connect ECONNREFUSED\. .*brokerIP2/);
      assert.deepEqual(more, []);
      assert.equal((await linesIn(60)).length, 1);
    });
  });

  test("switches to another master, or to none", () =>
    withSlave({}, async ({ slave, wires, follow, bytes, source }) => {
      follow();
      const first = await connected(wires);
      first.send(1, bytes.subarray(1, 3000));
      follow();
      assert.ok(!first.isClosed);
      slave.follow({ haAddress: "10.0.0.8:10912", probe: probeOf(source) });
      assert.ok(first.isClosed);
      const second = await connected(wires, 2);
      assert.equal(slave.state.masterAddress, "10.0.0.8:10912");
      slave.follow(undefined);
      assert.ok(second.isClosed);
      assert.equal(slave.state.phase, "IDLE");
    }));
});

/** A slave whose log ends at 1000, and takes any bytes. Its stream finds that the logs match unless told otherwise. */
function scripted(given: Partial<ReplicationSlaveOptions> = {}) {
  const clock = new ManualClock();
  const wires: Wire[] = [];
  const state = {
    problem: undefined as string | undefined,
    openCount: 0,
    opening: Promise.resolve(),
    refusal: undefined as object | undefined,
  };
  let onWatermark = () => {};
  const store = {
    minPhysicalOffset: 0,
    maxPhysicalOffset: 1000,
    replicatedOffset: 1000,
    writtenOffset: 1000,
    flushedOffset: 1000,
    onWatermark: (listener: () => void) => onWatermark = listener,
    flush: async () => {},
    refusalOf: () => state.refusal,
    appendReplicated() {},
    writeReplicated() {},
    dropUnfinished() {},
  };
  async function open() {
    state.openCount++;
    if (state.problem !== undefined) return { fits: false, problem: state.problem };
    const { pipe } = wires[wires.push(new Wire()) - 1];
    pipe.listen({ onData() {}, onClose() {} });
    await state.opening;
    return { fits: true, startOffset: store.writtenOffset, masterEnd: 5000, pipe };
  }
  const stream = { open, encodeReport, onHead() {}, onWritten() {} };
  const slave = new ReplicationSlave(
    {
      store,
      clock,
      stream,
      flushMode: "SYNC",
      heartbeatIntervalMs: 5000,
      housekeepingIntervalMs: 20_000,
      ...given,
    } as never,
  );
  const phases: string[] = [];
  slave.onPhase(() => phases.push(slave.state.phase));
  const follow = (haAddress = "master:1") => (slave.follow({ haAddress, probe: {} as never }), turns(1));
  const after = (ms: number) => (clock.advance(ms), turns(1));
  const flushTo = (offset: number) => (store.flushedOffset = offset, onWatermark());
  return { slave, clock, store, state, wires, phases, follow, after, flushTo };
}

test("a slave stops reading while its disk is 64 MiB behind, and does not take that time for the master's silence", async () => {
  const { store, wires, follow, after, flushTo } = scripted();
  await follow();
  const [wire] = wires;
  const isPausedAt = (
    unflushedBytes: number,
  ) => (store.writtenOffset = 1000 + unflushedBytes, wire.send(1000), wire.isPaused);
  assert.deepEqual([64 << 20, (64 << 20) + 1].map(isPausedAt), [false, true]);
  await after(60_000);
  flushTo(1001);
  assert.deepEqual([wire.isClosed, wire.isPaused, wire.reports.at(-1)], [false, false, 1001]);
});

test("a mismatch counts once it is seen twice in a row, is looked at every five seconds, and is logged once a minute", async () => {
  const { slave, state, wires, phases, follow, after } = scripted();
  state.problem = "the logs differ";
  await follow();
  state.problem = undefined;
  await after(1000);
  state.problem = "the logs differ";
  wires[0].end();
  await after(100);
  assert.deepEqual([phases, state.openCount], [["SEEKING"], 3]);
  const errors = await logged(async () => {
    await after(1000);
    assert.deepEqual([phases, slave.state.problem], [["SEEKING", "REFUSING"], "the logs differ"]);
    for (let count = 0; count < 12; count++) await after(5000);
    state.problem = "they differ otherwise";
    await after(5000);
  }, "error");
  assert.deepEqual([errors.length, state.openCount], [3, 17]);
});

test("a connection that is made for a former master, or for a store that takes nothing, is closed unused", async () => {
  const { slave, state, wires, follow } = scripted();
  const opening = Promise.withResolvers<void>();
  state.opening = opening.promise;
  await follow("first:1");
  state.refusal = { message: "the disk is full" };
  await follow("second:1");
  const errors = await logged(() => (opening.resolve(), turns(1)), "error");
  assert.deepEqual(wires.map(({ isClosed, reports }) => [isClosed, reports]), [[true, []], [true, []]]);
  assert.deepEqual([slave.state.problem, errors.length], ["the disk is full", 1]);
  slave.follow(undefined);
  assert.equal(slave.state.problem, undefined);
});

test("a closed slave has no timer and no connection, follows nobody, and ignores late bytes", async () => {
  const { slave, clock, wires, phases, follow } = scripted();
  await follow();
  for (const _ of [1, 2]) wires[0].send(1000);
  slave.close();
  wires[0].send(1000);
  await follow("other:1");
  assert.deepEqual([phases, wires.length, wires[0].isClosed, clock.timerCount], [
    ["SEEKING", "FOLLOWING", "IDLE"],
    1,
    true,
    0,
  ]);
});

test("the pause before a reconnect doubles, and is short again after progress or for another master", async () => {
  const { store, state, wires, follow, after } = scripted();
  const pauseMs = async () => {
    const { openCount } = state;
    wires.at(-1)!.end();
    let ms = 0;
    for (; state.openCount === openCount && ms < 9000; ms += 100) await after(100);
    return ms;
  };
  await follow();
  assert.deepEqual([await pauseMs(), await pauseMs(), (wires.at(-1)!.send(1000), await pauseMs())], [
    100,
    200,
    400,
  ]);
  store.writtenOffset++;
  wires.at(-1)!.send(1000);
  assert.deepEqual([await pauseMs(), await pauseMs(), (await follow("other:1"), await pauseMs())], [
    100,
    200,
    100,
  ]);
});

test("only an empty log takes a frame at the offset that it asked for, and no log takes one of a negative size", async () => {
  const followsAt = async (offset: number, log: object, startAtLastFile = false) => {
    const { slave, store, wires, follow } = scripted({ startAtLastFile });
    Object.assign(store, log);
    await follow();
    wires[0].send(offset);
    return slave.state.phase === "FOLLOWING";
  };
  const empty = { maxPhysicalOffset: 0, replicatedOffset: 0 };
  assert.deepEqual([
    await followsAt(1000, empty),
    await followsAt(2000, { ...empty, writtenOffset: 0 }, true),
  ], [true, true]);
  assert.deepEqual([
    await followsAt(2000, empty, true),
    await followsAt(2000, { ...empty, writtenOffset: 0 }),
    await followsAt(1000, { ...empty, replicatedOffset: 5 }),
    await followsAt(1000, { maxPhysicalOffset: 500, replicatedOffset: 500 }),
  ], Array(4).fill(false));

  const { slave, wires, follow } = scripted();
  await follow();
  wires[0].sendHead(1000, -1);
  assert.match(slave.state.problem!, /a frame of -1 bytes/);
});
