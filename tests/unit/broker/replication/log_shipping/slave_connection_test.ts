// SPDX-License-Identifier: Apache-2.0
/** The frames that a master sends, and how it handles reports. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { describe, test } from "node:test";
import {
  ReplicationMaster,
  type ReplicationMasterOptions,
} from "../../../../../src/broker/replication/log_shipping/master.ts";
import { CLASSIC_STREAM } from "../../../../../src/broker/replication/log_shipping/master_stream.ts";
import type { BytePipe, PipeListener } from "../../../../../src/broker/replication/log_shipping/pipe.ts";
import type { SourceLog } from "../../../../../src/broker/replication/log_shipping/types.ts";
import { FrameReader } from "../../../../../src/broker/replication/log_shipping/wire.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { turns } from "../../../../harness/until.ts";

const FILE_BYTES = 10_000;

/** A log that starts at its third file; each byte is derived from its offset. */
class Log implements SourceLog {
  minPhysicalOffset = 2 * FILE_BYTES;
  maxPhysicalOffset = 2 * FILE_BYTES;
  writtenOffset = 2 * FILE_BYTES;
  flushedOffset = 2 * FILE_BYTES;
  readonly logFileBytes = FILE_BYTES;
  /** Reads before this offset are asynchronous. */
  coldBefore = 0;
  #onWritten: (() => void)[] = [];
  #onWatermark: (() => void)[] = [];

  readLog(target: Buffer, at: number, offset: number, bytes: number): number | Promise<number> {
    if (offset < this.minPhysicalOffset) return 0;
    for (let index = 0; index < bytes; index++) target[at + index] = byteAt(offset + index);
    return offset < this.coldBefore ? Promise.resolve(bytes) : bytes;
  }

  onWritten(listener: () => void): void {
    this.#onWritten.push(listener);
  }

  onWatermark(listener: () => void): void {
    this.#onWatermark.push(listener);
  }

  write(endOffset: number): void {
    this.maxPhysicalOffset = this.writtenOffset = endOffset;
    for (const listener of this.#onWritten) listener();
    for (const listener of this.#onWatermark) listener();
  }

  flush(endOffset: number): void {
    this.flushedOffset = endOffset;
    for (const listener of this.#onWatermark) listener();
  }
}

function byteAt(offset: number): number {
  return (offset * 31 + (offset >> 8)) & 0xff;
}

/** The slave's end of a connection, driven by the test. */
class Peer {
  readonly frames: { offset: number; bytes: number }[] = [];
  readonly received: Buffer[] = [];
  isClosed = false;
  /** Whether writes complete at once. */
  takes = true;
  #waiting: (() => void)[] = [];
  #listener: PipeListener | undefined;
  #reader = new FrameReader({
    onHead: (offset, bytes) => this.frames.push({ offset, bytes }),
    onBody: (offset, bytes) => {
      for (const [index, byte] of bytes.entries()) assert.equal(byte, byteAt(offset + index));
    },
  });

  constructor(readonly address: string) {}

  readonly pipe: BytePipe = {
    remote: "10.0.0.1:4711",
    listen: (listener) => this.#listener = listener,
    write: (bytes, onTaken) => {
      this.#reader.read(Buffer.from(bytes));
      if (this.takes) onTaken();
      else this.#waiting.push(onTaken);
    },
    pause: () => {},
    resume: () => {},
    close: () => {
      this.isClosed = true;
      this.#listener?.onClose("closed here");
    },
  };

  report(offset: number): void {
    const bytes = Buffer.alloc(8);
    bytes.writeBigInt64BE(BigInt(offset));
    this.#listener!.onData(bytes);
  }

  take(): void {
    for (const onTaken of this.#waiting.splice(0)) onTaken();
  }

  get bodyBytes(): number {
    return this.frames.reduce((sum, { bytes }) => sum + bytes, 0);
  }
}

async function setUp(given: Partial<ReplicationMasterOptions> = {}) {
  const log = new Log();
  const clock = new ManualClock();
  let accept!: (pipe: BytePipe) => void;
  const master = await ReplicationMaster.listen({
    store: log,
    clock,
    host: "10.0.0.9",
    port: 1,
    sends: "WRITTEN",
    batchBytes: 3000,
    maxBytesPerSecond: Infinity,
    heartbeatIntervalMs: 5000,
    housekeepingIntervalMs: 20_000,
    maxGapBytes: 5000,
    startAtLastFile: false,
    longestWaitMs: 3000,
    ...given,
    network: {
      connect: () => Promise.reject(new Error("not asked for")),
      listen: (_host, port, onPipe) => {
        accept = onPipe;
        return Promise.resolve({ port, close: () => Promise.resolve() });
      },
    },
  });
  const connect = () => {
    const peer = new Peer("10.0.0.1:4711");
    accept(peer.pipe);
    return peer;
  };
  return { log, clock, master, connect };
}

const BASE = 2 * FILE_BYTES;

describe("a master", () => {
  test("sends nothing before the first report, and disconnects without one", async () => {
    const { log, clock, connect, master } = await setUp();
    log.write(BASE + 500);
    const peer = connect();
    log.write(BASE + 600);
    clock.advance(19_000);
    assert.deepEqual([peer.frames, peer.isClosed], [[], false]);
    clock.advance(3000);
    assert.ok(peer.isClosed);
    assert.deepEqual(master.slaves(), []);
    await master.close();
  });

  test("sends from where the first report says, in frames that end with the batch or the file", async () => {
    const { log, connect, master } = await setUp();
    log.write(BASE + FILE_BYTES + 1000);
    const peer = connect();
    peer.report(BASE + 500);
    assert.deepEqual(peer.frames.map(({ offset, bytes }) => [offset - BASE, bytes]), [
      [500, 3000],
      [3500, 3000],
      [6500, 3000],
      [9500, 500],
      [10_000, 1000],
    ]);
    log.write(BASE + FILE_BYTES + 1007);
    assert.deepEqual(peer.frames.at(-1), { offset: BASE + FILE_BYTES + 1000, bytes: 7 });
    await master.close();
  });

  test("starts an empty slave at the first file, or the last if configured", async () => {
    for (const startAtLastFile of [false, true]) {
      const { log, connect, master } = await setUp({ startAtLastFile });
      log.write(BASE + FILE_BYTES + 1000);
      const peer = connect();
      peer.report(0);
      assert.equal(peer.frames[0].offset, startAtLastFile ? BASE + FILE_BYTES : BASE);
      await master.close();
    }
  });

  test("sends a caught-up slave a heartbeat at once, then periodically", async () => {
    const { log, clock, connect, master } = await setUp();
    log.write(BASE + 100);
    const peer = connect();
    peer.report(BASE + 100);
    assert.deepEqual(peer.frames, [{ offset: BASE + 100, bytes: 0 }]);
    clock.advance(4000);
    peer.report(BASE + 100);
    assert.equal(peer.frames.length, 1);
    clock.advance(3000);
    assert.deepEqual(peer.frames.slice(1), [{ offset: BASE + 100, bytes: 0 }]);
    await master.close();
  });

  test("limits the number of connections", async () => {
    const { connect, master } = await setUp();
    const peers = Array.from({ length: 65 }, () => connect());
    assert.deepEqual(peers.map(({ isClosed }) => isClosed), [...Array(64).fill(false), true]);
    peers[0].report(-1);
    assert.ok(!connect().isClosed);
    await master.close();
  });

  test("closes a connection whose slave has become silent", async () => {
    const { clock, connect, master } = await setUp();
    const peer = connect();
    peer.report(BASE);
    clock.advance(15_000);
    peer.report(BASE);
    clock.advance(20_000);
    assert.ok(!peer.isClosed);
    clock.advance(1500);
    assert.ok(peer.isClosed);
    await master.close();
  });

  test("sends nothing to a slave that has more than itself, and never counts it", async () => {
    const { log, connect, master } = await setUp();
    log.write(BASE + 100);
    const peer = connect();
    peer.report(BASE + 101);
    assert.ok(peer.isClosed);
    assert.deepEqual([peer.frames, master.slaves(), master.ackedBy(1)], [[], [], -1]);
    await master.close();
  });

  test("rejects an acknowledgement of unsent bytes", async () => {
    const { log, connect, master } = await setUp({ maxBytesPerSecond: 1000 });
    log.write(BASE + 5000);
    const peer = connect();
    peer.report(BASE);
    assert.equal(peer.bodyBytes, 1000);
    peer.report(BASE + 1000);
    assert.equal(master.ackedBy(1), BASE + 1000);
    peer.report(BASE + 1001);
    assert.ok(peer.isClosed);
    assert.equal(master.ackedBy(1), -1);
    await master.close();
  });

  test("disconnects on a negative report or an expired offset", async () => {
    const { log, connect, master } = await setUp();
    log.write(BASE + 5000);
    for (const report of [-1, 1, BASE - 1]) {
      const peer = connect();
      peer.report(report);
      assert.ok(peer.isClosed, String(report));
      assert.deepEqual(peer.frames, []);
    }
    const peer = connect();
    peer.takes = false;
    peer.report(BASE);
    log.write(BASE + 3 * FILE_BYTES);
    log.minPhysicalOffset = BASE + 2 * FILE_BYTES;
    peer.takes = true;
    peer.take();
    assert.ok(peer.isClosed);
    await master.close();
  });

  test("respects its rate limit", async () => {
    const { log, clock, connect, master } = await setUp({ maxBytesPerSecond: 2000 });
    log.write(BASE + 5000);
    const peer = connect();
    peer.report(BASE);
    assert.equal(peer.bodyBytes, 2000);
    clock.advance(999);
    assert.equal(peer.bodyBytes, 2000);
    clock.advance(1);
    assert.equal(peer.bodyBytes, 4000);
    clock.advance(1000);
    assert.equal(peer.bodyBytes, 5000);
    assert.equal(master.slaves()[0].transferredBytesPerSecond, 2000);
    await master.close();
  });

  test("pauses and resumes reading under backpressure", async () => {
    const { log, connect, master } = await setUp();
    log.write(BASE + 4 * FILE_BYTES);
    const peer = connect();
    peer.takes = false;
    peer.report(BASE);
    const held = peer.bodyBytes;
    assert.ok(held > 0 && held <= 2 * FILE_BYTES);
    for (let round = 0; round < 4; round++) peer.take();
    assert.equal(peer.bodyBytes, 4 * FILE_BYTES);
    await master.close();
  });

  test("sends bytes that need a disk read", async () => {
    const { log, connect, master } = await setUp();
    log.coldBefore = BASE + FILE_BYTES;
    log.write(BASE + 2 * FILE_BYTES);
    const peer = connect();
    peer.report(BASE + 1);
    log.write(BASE + 2 * FILE_BYTES + 10);
    while (peer.bodyBytes < 2 * FILE_BYTES + 9) await Promise.resolve();
    assert.equal(peer.bodyBytes, 2 * FILE_BYTES + 9);
    await master.close();
  });

  test("sends only flushed bytes if sends don't wait for slaves", async () => {
    const { log, connect, master } = await setUp({ sends: "FLUSHED" });
    log.write(BASE + 500);
    const peer = connect();
    peer.report(BASE);
    assert.equal(peer.bodyBytes, 0);
    log.flush(BASE + 300);
    assert.equal(peer.bodyBytes, 300);
    await master.close();
  });

  test("tracks the slaves' progress and sync state", async () => {
    const { log, connect, master } = await setUp();
    log.write(BASE + 6000);
    const [one, two] = [connect(), connect()];
    const told: number[] = [];
    master.onAcked(() => told.push(master.ackedBy(1)));
    one.report(BASE);
    two.report(BASE + 2000);
    assert.deepEqual([master.ackedBy(1), master.ackedBy(2), master.ackedBy(3)], [BASE + 2000, BASE, -1]);
    assert.deepEqual(master.slaves().map(({ gapBytes, isInSync }) => [gapBytes, isInSync]), [
      [6000, false],
      [4000, true],
    ]);
    assert.equal(master.inSyncCount(), 1);
    one.report(BASE + 6000);
    one.report(BASE + 5000);
    assert.equal(master.ackedBy(1), BASE + 6000);
    assert.deepEqual(told, [BASE, BASE + 2000, BASE + 6000]);
    await master.close();
    assert.ok(one.isClosed && two.isClosed);
  });

  test("does not count a slave that may have started at the last file until earlier sends time out", async () => {
    const { log, clock, connect, master } = await setUp({ longestWaitMs: 3000 });
    log.write(BASE + FILE_BYTES + 300);
    const empty = connect();
    empty.report(BASE + FILE_BYTES);
    empty.report(BASE + FILE_BYTES + 300);
    assert.equal(master.ackedBy(1), -1);
    clock.advance(3999);
    assert.equal(master.ackedBy(1), -1);
    clock.advance(1);
    assert.equal(master.ackedBy(1), BASE + FILE_BYTES + 300);
    const known = connect();
    known.report(BASE + FILE_BYTES + 200);
    assert.equal(master.ackedBy(2), BASE + FILE_BYTES + 200);
    await master.close();
  });
});

test("a slave is in sync once it has reported, while it lags by less than the limit", async () => {
  const { log, connect, master } = await setUp({ maxGapBytes: 1_000_000 });
  const silent = connect();
  assert.deepEqual([master.inSyncCount(), master.ackedBy(1), master.slaves()[0].transferredOffset], [
    0,
    -1,
    0,
  ]);
  silent.report(BASE);
  const countAt = (gapBytes: number) => (log.writtenOffset = BASE + gapBytes, master.inSyncCount());
  assert.deepEqual([999_999, 1_000_000].map(countAt), [1, 0]);
  assert.equal(master.slaves()[0].transferredOffset, BASE);
});

test("waiting sends hear of a new slave, of progress, of a probation's end and of a loss, but not of a repeat or a close", async () => {
  const { log, clock, connect, master } = await setUp();
  let noticeCount = 0;
  master.onAcked(() => noticeCount++);
  log.write(BASE + FILE_BYTES + 300);
  const [peer, other] = [connect(), connect()];
  const events = [
    () => peer.report(BASE + FILE_BYTES),
    () => peer.report(BASE + FILE_BYTES),
    () => clock.advance(4000),
    () => peer.pipe.close(),
    () => other.report(BASE + FILE_BYTES),
    () => master.close(),
  ];
  assert.deepEqual(events.map((event) => (event(), noticeCount)), [1, 1, 2, 3, 4, 4]);
  assert.deepEqual([clock.timerCount, connect().isClosed], [0, true]);
});

test("no probation holds up a slave at the end that the log had at the start, or a member of a set", async () => {
  for (const [stream, report] of [[undefined, BASE], [{ ...CLASSIC_STREAM }, BASE + FILE_BYTES]] as const) {
    const { log, connect, master } = await setUp({ stream });
    log.write(BASE + FILE_BYTES + 300);
    connect().report(report);
    assert.equal(master.ackedBy(1), report);
  }
});

test("a stream may refuse a connection, end a frame early, reject its slave, and hears of the end", async () => {
  assert.ok((await setUp({ stream: { ...CLASSIC_STREAM, accept: () => undefined } })).connect().isClosed);
  const events: string[] = [];
  const { log, connect } = await setUp({
    stream: {
      ...CLASSIC_STREAM,
      frameLimit: (offset) => offset < BASE + 100 ? BASE + 100 : Infinity,
      accept: (transfer) => ({
        onData: () => events.push("data") === 1 ? transfer.onReport(BASE) : transfer.reject("enough"),
        onClose: () => events.push("close"),
      }),
    },
  });
  log.write(BASE + 300);
  const peer = connect();
  for (const _ of [1, 2, 3]) peer.report(0);
  assert.deepEqual([peer.frames.map(({ bytes }) => bytes), events, peer.isClosed], [[100, 200], [
    "data",
    "data",
    "close",
  ], true]);
});

test("a log that can't be read closes the connection with an error, and a closed one gets no bytes of a late read", async () => {
  const failures = [
    () => assert.fail("EIO"),
    () => Promise.reject(new Error("EIO")),
    () => Promise.resolve(0),
  ];
  for (const readLog of failures) {
    const { log, connect } = await setUp();
    Object.assign(log, { readLog }).write(BASE + 100);
    const peer = connect();
    const errors = await logged(() => (peer.report(BASE), turns(1)), "error");
    assert.deepEqual([errors.length, peer.isClosed, peer.frames], [1, true, []]);
  }
  const { log, connect } = await setUp();
  log.coldBefore = Infinity;
  log.write(BASE + 100);
  const peer = connect();
  peer.report(BASE);
  peer.pipe.close();
  await turns(1);
  assert.deepEqual(peer.frames, []);
});

test("bytes in flight stand for a heartbeat, and a frame has at least 256 bytes whatever the batch size", async () => {
  const { log, clock, connect } = await setUp({ batchBytes: 1 });
  log.write(BASE + 600);
  const peer = connect();
  peer.takes = false;
  peer.report(BASE);
  clock.advance(10_000);
  assert.deepEqual(peer.frames.map(({ bytes }) => bytes), [256, 256, 88]);
  peer.take();
  clock.advance(5000);
  assert.deepEqual(peer.frames.slice(3), [{ offset: BASE + 600, bytes: 0 }]);
});

test("a write carries whole frames of at most half a megabyte", async () => {
  for (const [batchBytes, firstWriteBytes] of [[200_000, 400_000], [1 << 20, 512 << 10]]) {
    const { log, connect } = await setUp({ batchBytes });
    const reads: number[] = [];
    const readLog = (
      _target: Buffer,
      _at: number,
      _offset: number,
      bytes: number,
    ) => (reads.push(bytes), new Promise(() => {}));
    Object.assign(log, { logFileBytes: 1 << 30, readLog }).write(BASE + (2 << 20));
    connect().report(BASE);
    assert.deepEqual(reads, [firstWriteBytes]);
  }
});
