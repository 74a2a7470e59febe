// SPDX-License-Identifier: Apache-2.0
/** Each end of a controlled set's stream, with the test as the other end. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import type { Epoch } from "../../../../../../src/broker/replication/log_shipping/controlled/epochs.ts";
import {
  CLOSED_STREAM,
  SetMasterStream,
} from "../../../../../../src/broker/replication/log_shipping/controlled/master_stream.ts";
import { SetSlaveStream } from "../../../../../../src/broker/replication/log_shipping/controlled/slave_stream.ts";
import {
  decodeHistory,
  encodeHello,
  encodeHistory,
  encodeReport,
  SET_HEAD,
  writeSetHead,
} from "../../../../../../src/broker/replication/log_shipping/controlled/wire.ts";
import type { PipeListener } from "../../../../../../src/broker/replication/log_shipping/pipe.ts";
import { ManualClock } from "../../../../../harness/manual_clock.ts";
import { turns } from "../../../../../harness/until.ts";

const HELLO = { memberId: 2, isLearner: false, copiesTables: true };
const RECORD_BYTES = 100;

function epochsOf(text: string): Epoch[] {
  return text.split(" ").map((one) => one.split("-").map(Number))
    .map(([epoch, startOffset]) => ({ epoch, startOffset }));
}

class Pipe {
  readonly remote = "peer:1";
  readonly written: Buffer[] = [];
  readonly calls: string[] = [];
  listener!: PipeListener;
  listen = (listener: PipeListener) => void (this.listener = listener);
  write = (bytes: Buffer) => void this.written.push(bytes);
  pause = () => void this.calls.push("pause");
  resume = () => void this.calls.push("resume");
  close = () => void this.calls.push("close");
}

/** Each letter of a log is a record. */
function recordAt(log: string, offset: number): Buffer | undefined {
  const letter = log[offset / RECORD_BYTES];
  return letter === undefined ? undefined : Buffer.from(letter);
}

class Slave {
  readonly clock = new ManualClock();
  readonly events: string[] = [];
  readonly epochs = {
    entries: epochsOf("1-0") as readonly Epoch[],
    replace: (all: readonly Epoch[]) => void (this.epochs.entries = all),
  };
  readonly store = {
    minPhysicalOffset: 0,
    writtenOffset: 300,
    logFileBytes: 10_000,
    recordBefore: (offset: number) =>
      offset < RECORD_BYTES
        ? undefined
        : { physicalOffset: offset - offset % RECORD_BYTES - RECORD_BYTES, totalBytes: RECORD_BYTES },
    readWrittenRecord: (offset: number) => recordAt("abc", offset),
    confirm: (offset: number) => void this.events.push(`confirm ${offset}`),
  };
  readonly stream = new SetSlaveStream({
    store: this.store as never,
    clock: this.clock,
    epochs: this.epochs,
    hello: HELLO,
    masterEpoch: () => 3,
    haAddress: () => Promise.resolve("peer:1"),
    onDiverged: ({ offset, epoch }) => this.events.push(`cut ${offset} in ${epoch}`),
    onCaughtUp: () => this.events.push("caught up"),
  });
  pipe!: Pipe;
  isCancelled = false;

  /** @param answer what the master does instead of sending its epochs */
  async open(log: string, epochs: string, answer?: (master: PipeListener) => void, minOffset = 0) {
    const pipe = this.pipe = new Pipe();
    const opening = this.stream.open({
      connect: () => Promise.resolve(pipe),
      check: () => assert.ok(!this.isCancelled, "cancelled"),
      probe: {
        range: () => Promise.resolve({ minOffset }),
        record: (offset: number) => Promise.resolve(recordAt(log, offset)),
      } as never,
    });
    await turns(1);
    const history = encodeHistory({ epochs: epochsOf(epochs), endOffset: log.length * RECORD_BYTES });
    if (answer !== undefined) answer(pipe.listener);
    else for (const part of [history.subarray(0, 9), history.subarray(9)]) pipe.listener.onData(part);
    return await opening;
  }

  receive(epoch: string, endOffset: number, confirmedOffset: number): void {
    const head = Buffer.alloc(SET_HEAD.bytes);
    writeSetHead(head, 0, 0, 0, epochsOf(epoch)[0], confirmedOffset);
    this.stream.onHead(head, endOffset);
    this.store.writtenOffset = endOffset;
    this.stream.onWritten();
  }
}

test("a slave goes on at its end, takes each epoch before its bytes, and catches up once per connection", async () => {
  const slave = new Slave();
  const { pipe, ...opening } = await slave.open("abcde", "1-0 2-400 3-400");
  assert.deepEqual(opening, { fits: true, startOffset: 300, masterEnd: 500 });
  assert.deepEqual([slave.pipe.written, slave.pipe.calls, pipe?.remote], [
    [encodeHello(HELLO)],
    [],
    "peer:1",
  ]);
  slave.receive("1-0", 400, 450);
  assert.deepEqual([slave.epochs.entries, slave.stream.hasCaughtUp], [epochsOf("1-0"), false]);
  slave.receive("3-400", 500, 450);
  assert.deepEqual([slave.epochs.entries, slave.stream.hasCaughtUp], [epochsOf("1-0 2-400 3-400"), true]);
  slave.receive("3-400", 600, 500);
  assert.deepEqual(slave.events, ["confirm 400", "confirm 450", "caught up", "confirm 500"]);
  assert.throws(() => slave.receive("4-399", 700, 0), /epoch 4 starts before its previous one/);
  await assert.rejects(
    slave.open("abc", "1-0", (master) => master.onClose("reset")),
    /ended before .*: reset/,
  );
  assert.equal(slave.stream.hasCaughtUp, false);
});

test("a slave takes an epoch that starts at its end, and hands over a pipe that still works", async () => {
  const slave = new Slave();
  const pipe = (await slave.open("abc", "1-0 2-300")).pipe!;
  assert.deepEqual(slave.epochs.entries, epochsOf("1-0 2-300"));
  pipe.pause();
  pipe.resume();
  assert.deepEqual(slave.pipe.calls, ["pause", "resume"]);
  slave.pipe.listener.onClose("reset");
  const heard = await new Promise((onClose) => pipe.listen({ onData: () => {}, onClose }));
  assert.equal(heard, "reset", "a close before the listener came is not lost");
});

test("a slave cuts at once what the epochs explain, and anything else only when it finds it twice in a row", async () => {
  const slave = new Slave();
  const cutsAfter = async (log: string, epochs: string) => {
    await assert.rejects(slave.open(log, epochs), /the logs differ from offset \d00 on/);
    assert.deepEqual(slave.pipe.calls, ["close"]);
    return slave.events.splice(0);
  };
  assert.deepEqual(await cutsAfter("abx", "1-0 2-200"), ["cut 200 in 1"]);
  assert.deepEqual(await cutsAfter("abx", "1-0"), []);
  assert.deepEqual(await cutsAfter("axx", "1-0"), []);
  assert.deepEqual(await cutsAfter("axx", "1-0"), ["cut 100 in 1"]);
});

test("a slave leaves a master of an unknown epoch, one that does not answer, and one that it can't follow", async () => {
  const slave = new Slave();
  const leaves = async (opening: Promise<unknown>, reason: RegExp) => {
    await assert.rejects(opening, reason);
    assert.deepEqual([slave.pipe.calls, slave.events, slave.epochs.entries], [
      ["close"],
      [],
      epochsOf("1-0"),
    ]);
  };
  await leaves(slave.open("abx", "1-0 4-200"), /in epoch 4, which is not known here yet/);
  await leaves(slave.open("abc", "1-0", () => slave.clock.advance(5000)), /did not send its epochs/);
  await leaves(slave.open("abc", "1-0", (master) => master.onData(Buffer.alloc(8))), /enableControllerMode/);
  const opening = await slave.open("abcdef", "1-0", undefined, 400);
  assert.match(
    !opening.fits ? opening.problem : "",
    /up to offset 300 at most, and the log before offset 400 has expired/,
  );
  assert.deepEqual(slave.pipe.calls, ["close"]);
  slave.isCancelled = true;
  await leaves(slave.open("abc", "1-0 2-300"), /cancelled/);
});

function newMaster() {
  const clock = new ManualClock();
  const events: string[] = [];
  const stream = new SetMasterStream({
    clock,
    store: { writtenOffset: 500 },
    ownId: 1,
    epochs: epochsOf("1-100 2-300 3-400"),
    onChange: () => events.push("change"),
  });
  const connect = (name: string, ...parts: Buffer[]) => {
    const pipe = new Pipe();
    const transfer = {
      provenOffset: 0,
      onReport: (offset: number) => transfer.provenOffset = offset,
      sendHeartbeat: () => events.push(`heartbeat ${name}`),
      reject: (reason: string) => events.push(`${name}: ${reason.split(".")[0]}`),
    };
    const input = stream.accept(transfer as never, pipe);
    for (const part of parts) input.onData(part);
    return { input, pipe };
  };
  return { clock, stream, connect, took: () => events.splice(0) };
}

test("a master answers a hello with its epochs, and follows the newer connection of a member", () => {
  const { stream, connect, took } = newMaster();
  const progress = () => [stream.followers.get(2)?.reportedOffset, stream.followers.get(2)?.reportCount];
  const older = connect("older", encodeHello(HELLO), encodeReport(200), encodeReport(200));
  assert.deepEqual(decodeHistory(older.pipe.written[0]), {
    epochs: epochsOf("1-100 2-300 3-400"),
    endOffset: 500,
  });
  assert.deepEqual([progress(), took()], [[200, 2], ["change", "change", "change"]]);
  const newer = connect("newer", encodeHello(HELLO));
  older.input.onClose();
  assert.deepEqual([progress(), took()], [[-1, 0], ["older: member 2 has connected again", "change"]]);
  newer.input.onClose();
  assert.deepEqual([stream.followers.size, took()], [0, ["change"]]);
});

test("a master rejects its own id, a report before the hello and a second hello", () => {
  const { connect, took } = newMaster();
  connect("a", encodeHello({ ...HELLO, memberId: 1 })).input.onClose();
  connect("b", encodeReport(0));
  connect("c", Buffer.concat([encodeHello(HELLO), encodeHello(HELLO)]));
  assert.deepEqual(took(), [
    "a: it has this master's id 1",
    "b: it sent no handshake",
    "c: it repeated its handshake",
  ]);
});

test("moves of the confirmed offset share a heartbeat, and none follows a stop", () => {
  const { clock, stream, connect, took } = newMaster();
  const after = (...offsets: number[]) => {
    for (const offset of offsets) stream.announce(offset);
    clock.advance(20);
    return took();
  };
  stream.announce(50);
  connect("a", encodeHello(HELLO));
  assert.deepEqual([after(), after(100, 200), after(), after(300)], [["change"], ["heartbeat a"], [], [
    "heartbeat a",
  ]]);
  stream.announce(400);
  stream.stop();
  assert.deepEqual(after(), []);
});

test("a frame stays within its epoch, and a heartbeat names the epoch of the last byte sent", () => {
  const { stream } = newMaster();
  assert.deepEqual([100, 299, 300, 400].map((offset) => stream.frameLimit(offset)), [
    300,
    300,
    400,
    Infinity,
  ]);
  stream.announce(250);
  const headOf = (offset: number, bodyBytes: number) => {
    const head = Buffer.alloc(SET_HEAD.bytes);
    stream.writeHead(head, offset, bodyBytes, 0);
    return [SET_HEAD.epochOf(head), SET_HEAD.epochStartOf(head), SET_HEAD.confirmedOf(head)];
  };
  assert.deepEqual([headOf(300, 1), headOf(300, 0), headOf(100, 0)], [[2, 300, 250], [1, 100, 250], [
    -1,
    0,
    250,
  ]]);
});

test("an empty slave begins at the master's first file, and leaves no timer", async () => {
  const slave = new Slave();
  Object.assign(slave.store, { writtenOffset: 0, maxPhysicalOffset: 0 });
  const opening = slave.stream.open({
    connect: async () => slave.pipe = new Pipe(),
    check() {},
    probe: {
      range: async () => ({ minOffset: 10_000, endOffset: 25_000 }),
      logFileBytes: async () => 10_000,
    } as never,
  });
  await turns(1);
  slave.pipe.listener.onData(encodeHistory({ epochs: epochsOf("2-5000 3-20000"), endOffset: 25_000 }));
  const { pipe, ...result } = await opening;
  assert.deepEqual([result, slave.epochs.entries, slave.clock.timerCount], [
    { fits: true, startOffset: 10_000, masterEnd: 25_000 },
    epochsOf("2-5000"),
    0,
  ]);

  const heard: string[] = [];
  pipe!.listen({ onData: (bytes) => heard.push(`${bytes}`), onClose: (reason) => heard.push(reason) });
  await turns(1);
  slave.pipe.listener.onData(Buffer.from("the log"));
  slave.pipe.listener.onClose("reset");
  assert.deepEqual(heard, ["the log", "reset"]);
});

test("a slave of a set accepts no connection to its own replication port", () => {
  assert.equal(CLOSED_STREAM.accept({} as never, new Pipe()), undefined);
});
