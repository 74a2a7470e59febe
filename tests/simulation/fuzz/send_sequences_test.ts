// SPDX-License-Identifier: Apache-2.0
/**
 * Concurrent producers on slow, fragmented connections send to two brokers, of which only one has fast paths.
 * Consecutive messages differ slightly, while topics, settings and the disk change. Both brokers must store
 * and respond with the same bytes, once per request. Every message must be intact at its acknowledged offset,
 * and survive a power cut if it was flushed. `RMQ_STEPS=20000` runs for minutes.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import process from "node:process";
import { afterEach, test } from "node:test";
import { Perm } from "../../../src/protocol/bodies/topic_config.ts";
import { readFrame } from "../../../src/remoting/codec.ts";
import type { Command } from "../../../src/remoting/command.ts";
import { FrameCutter } from "../../../src/remoting/frame.ts";
import { type ConnectionLimits, SocketConnection } from "../../../src/remoting/socket_connection.ts";
import { BrokerParts } from "../../harness/broker_parts.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { SEED, SeededRandom } from "../../harness/seeded_random.ts";
import { SlowSocket } from "../../harness/slow_socket.ts";
import { turns } from "../../harness/until.ts";
import { Sender, type Sent } from "./similar_sends.ts";
import { StoredSends } from "./stored_sends.ts";

const STEPS = Number(process.env.RMQ_STEPS ?? 200);
const TOPICS = ["T", "U", "Topic_of_another_length"];
/** Must match `BrokerParts`. */
const LOG_FILE_BYTES = 1 << 20;
/** Start offsets of the log, some just below 31, 32 and 52 bits. */
const LOG_STARTS = [0, 2 ** 31 - LOG_FILE_BYTES, 2 ** 32 - LOG_FILE_BYTES, 2 ** 52 - LOG_FILE_BYTES];
/** A paused connection may take half this many turns to resume visibly. */
const QUIET_TURNS = 12;

/** A broker, and the sockets of its peers. */
class Side {
  readonly sockets: SlowSocket[] = [];
  readonly connections: SocketConnection[] = [];
  readonly #unread: Uint8Array[][] = [];
  #chunks = 0;
  #logEnd: number;

  constructor(readonly parts: BrokerParts, readonly limits: Partial<ConnectionLimits>, senderCount: number) {
    this.#logEnd = parts.store.writtenOffset;
    for (let index = 0; index < senderCount; index++) this.connect(index);
  }

  connect(index: number): void {
    const { parts: { dispatch, clock }, limits } = this;
    const socket = this.sockets[index] = new SlowSocket(5000 + index);
    this.#unread[index] = [];
    this.connections[index] = new SocketConnection(socket.asSocket(), { dispatch, clock, limits });
  }

  /** Delivers a copy of the bytes, or queues it while the socket is paused. */
  bring(index: number, bytes: Buffer): void {
    this.#unread[index].push(new Uint8Array(bytes));
    this.deliver(index);
  }

  deliver(index: number): void {
    const socket = this.sockets[index];
    for (; !socket.isPaused && this.#unread[index].length > 0; this.#chunks++) {
      socket.emit("data", this.#unread[index].shift());
    }
  }

  /** Delivers pending bytes. @returns a counter that grows while there is activity */
  progress(): number {
    for (const index of this.sockets.keys()) this.deliver(index);
    const takenBytes = this.sockets.reduce((sum, socket) => sum + socket.takenBytes, 0);
    return this.#chunks + this.parts.store.flushedOffset + this.parts.store.writtenOffset + takenBytes;
  }

  get isDone(): boolean {
    return this.#unread.every((chunks) => chunks.length === 0) &&
      this.sockets.every((socket) => !socket.isPaused && socket.writableLength === 0) &&
      this.connections.every(({ unsentBytes }) => unsentBytes === 0);
  }

  async newRecords(): Promise<Buffer> {
    const { store } = this.parts;
    const log = Buffer.alloc(store.writtenOffset - this.#logEnd);
    for (let at = 0; at < log.length;) {
      const count = await store.readLog(log, at, this.#logEnd + at, log.length - at);
      // The filler at the end of a file.
      at += count === 0 ? log.length : count;
    }
    this.#logEnd = store.writtenOffset;
    return log;
  }
}

/** Both brokers must give a producer identical responses. Waiting for a flush may reorder them. */
class AnswerPairs {
  readonly #single = new Map<number, Buffer>();
  readonly #cutters = [new FrameCutter(), new FrameCutter()];
  count = 0;

  constructor(readonly onPair: (answer: Command) => void) {}

  add(side: number, bytes: Buffer): void {
    const cutter = this.#cutters[side];
    cutter.push(bytes);
    while (cutter.next()) {
      const answer = cutter.bytes.subarray(cutter.start, cutter.end);
      const command = readFrame(cutter.bytes, cutter.start, cutter.end);
      const { opaque } = command;
      const other = this.#single.get(opaque);
      if (other === undefined) {
        this.#single.set(opaque, answer);
        continue;
      }
      assertEqual(answer, other, `the answer to ${opaque}`);
      this.#single.delete(opaque);
      this.count++;
      this.onPair(command);
    }
  }

  get isEven(): boolean {
    return this.#single.size === 0;
  }
}

const brokers: BrokerParts[] = [];

async function open(
  isShort: boolean,
  { pairs, limits, senderCount }: Campaign,
  logStart: number,
): Promise<Side> {
  const clock = new ManualClock();
  const files = new MemoryFiles({ nowMs: () => clock.nowMs() });
  files.makeDirectory("/store/commitlog");
  files.create(`/store/commitlog/${String(logStart).padStart(20, "0")}`, LOG_FILE_BYTES).close();
  for (const directory of ["/", "/store", "/store/commitlog"]) files.syncDirectory(directory);
  const parts = await BrokerParts.open({ pairs, clock, files });
  brokers.push(parts);
  if (!isShort) parts.dispatch.useFastPaths();
  for (const topic of TOPICS) parts.createTopic(topic, 4);
  return new Side(parts, limits, senderCount);
}

afterEach(async () => {
  for (const broker of brokers.splice(0)) await broker.close();
});

/** Applies a random event to both brokers. The next event may make a read-only broker writable again. */
function disturb(random: SeededRandom): (parts: BrokerParts) => void {
  const topic = TOPICS[random.between(0, TOPICS.length - 1)];
  const queueCount = random.between(1, 4);
  switch (random.between(0, 6)) {
    case 0:
      return ({ topics, store }) => {
        topics.delete(topic);
        store.deleteTopic(topic);
      };
    case 1:
    case 2:
      return (parts) => {
        const { topics } = parts;
        if (topics.get(topic) === undefined) parts.createTopic(topic, queueCount);
        else topics.update({ ...topics.get(topic)!, readQueueNums: queueCount, writeQueueNums: queueCount });
      };
    case 3:
      return (parts) => parts.settings = { ...parts.settings, regionId: `R${queueCount}` };
    case 4:
      return (parts) => parts.settings = { ...parts.settings, brokerPermission: Perm.READ };
    case 5:
      return ({ files }) => {
        const rule = { code: "ENOSPC", path: /commitlog/, skip: queueCount % 3 } as const;
        if (queueCount === 4) files.fail({ ...rule, operation: "create", skip: 0 });
        else files.fail({ ...rule, operation: "write", writtenBytes: queueCount * 100 });
      };
    default:
      return ({ clock }) => clock.advance(1000);
  }
}

/** Shows only where long texts start to differ. */
function assertEqual(short: Buffer, long: Buffer, what: string): void {
  if (short.equals(long)) return;
  let at = 0;
  while (at < short.length && short[at] === long[at]) at++;
  const around = (bytes: Buffer) => JSON.stringify(bytes.toString("latin1", Math.max(0, at - 200), at + 200));
  assert.fail(
    `${what} differs at ${at} of ${short.length} and ${long.length}:\n${around(short)}\n${around(long)}`,
  );
}

/** Cuts the power, restarts the broker and checks the acknowledged messages. */
async function cutPower(
  { parts }: Side,
  pairs: readonly string[],
  stored: StoredSends,
  random: SeededRandom,
) {
  brokers.splice(brokers.indexOf(parts), 1);
  const next = await BrokerParts.open({ pairs, clock: parts.clock, files: parts.files.crash(random) });
  brokers.push(next);
  stored.checkPromised(next.store);
}

interface Campaign {
  readonly what: string;
  readonly pairs: readonly string[];
  readonly limits: Partial<ConnectionLimits>;
  readonly senderCount: number;
}

async function run(campaign: Campaign, random: SeededRandom) {
  const { pairs, senderCount } = campaign;
  /** The last producer closes its connection at random, even with requests in flight. */
  const hasty = senderCount > 1 ? senderCount - 1 : undefined;
  const logStart = LOG_STARTS[random.between(0, LOG_STARTS.length - 1)];
  const sides = [await open(true, campaign, logStart), await open(false, campaign, logStart)];
  const sent = new Map<string, Sent>();
  const stored = new StoredSends(sent);
  const senders = Array.from(
    { length: senderCount },
    (_, index) => new Sender(5000 + index, random, TOPICS, sent),
  );
  const left = senders.map(() => Buffer.alloc(0));
  const answers = senders.map(({ asked }) =>
    new AnswerPairs((answer) => stored.addAnswer(answer, asked.get(answer.opaque)!))
  );
  let askedCount = 0;

  const settle = async () => {
    for (let before = -1, now = 0; now !== before;) {
      await turns(QUIET_TURNS);
      [before, now] = [now, sides[0].progress() + sides[1].progress()];
    }
    const received = sides.map(({ sockets }) => sockets.map((socket) => socket.received()));
    const logs = [await sides[0].newRecords(), await sides[1].newRecords()];
    assertEqual(logs[0], logs[1], "the log");
    stored.addRecords(logs[0]);
    for (const [index, pairs] of answers.entries()) {
      if (index !== hasty) { for (const [side, bytes] of received.entries()) pairs.add(side, bytes[index]); }
    }
  };

  const ask = () => {
    const index = random.between(0, senderCount - 1);
    const frames = Array.from({ length: random.between(1, 12) }, () => senders[index].next());
    if (index !== hasty) askedCount += frames.length;
    const bytes = Buffer.concat([left[index], ...frames]);
    const end = random.next() < 0.5 ? bytes.length : random.between(0, bytes.length);
    left[index] = bytes.subarray(end);
    for (const side of sides) side.bring(index, bytes.subarray(0, end));
  };

  for (let step = 0; step < STEPS; step++) {
    if (random.next() < 0.1) {
      const change = disturb(random);
      for (const { parts } of sides) {
        parts.settings = { ...parts.settings, brokerPermission: Perm.READ | Perm.WRITE };
        change(parts);
      }
    }
    for (let pieces = random.between(1, 6); pieces > 0; pieces--) ask();
    if (hasty !== undefined && random.next() < 0.05) {
      const event = random.next() < 0.5 ? "end" : "close";
      left[hasty] = Buffer.alloc(0);
      for (const side of sides) {
        side.sockets[hasty].emit(event);
        side.connect(hasty);
      }
    }
    const slow = random.between(0, senderCount - 1);
    const room = random.next() < 0.3 ? Infinity : random.between(0, 5000);
    for (const { sockets } of sides) sockets[slow].setRoom(room);
    await settle();
    // After a second the disk is tried again.
    for (const { parts } of sides) parts.clock.advance(200);
  }
  for (const side of sides) {
    for (const [index, socket] of side.sockets.entries()) {
      socket.setRoom(Infinity);
      side.bring(index, left[index]);
    }
  }
  left.fill(Buffer.alloc(0));
  for (let round = 0; round === 0 || !(sides[0].isDone && sides[1].isDone); round++) {
    assert.ok(round < 10_000, "something waits for ever");
    await settle();
  }
  assert.equal(
    answers.reduce((sum, { count }) => sum + count, 0),
    askedCount,
    "a request got no response",
  );
  assert.ok(answers.every(({ isEven }) => isEven), "some are answered by one side only");
  assert.ok(stored.count > askedCount / 10, `only ${stored.count} of ${askedCount} were stored`);
  if (pairs !== FLUSHED) return;
  for (const { parts } of sides) parts.files.holdSyncs();
  for (let more = 0; more < 10; more++) ask();
  await settle();
  for (const side of sides) await cutPower(side, pairs, stored, random);
}

const FLUSHED = ["flushDiskType=SYNC_FLUSH"];
const FEW = { inFlightRequests: 4, inFlightBodyBytes: 10_000, unsentPauseBytes: 3000 };
const CAMPAIGNS: readonly Campaign[] = [
  { what: "a broker as it comes", pairs: [], limits: {}, senderCount: 4 },
  // Paused connections may resume in any order.
  { what: "one sender, few requests at a time", pairs: [], limits: FEW, senderCount: 1 },
  { what: "each flushed, until the power is cut", pairs: FLUSHED, limits: {}, senderCount: 4 },
];
for (const campaign of CAMPAIGNS) {
  test(`the fast path stores and answers sends like the ordinary path: ${campaign.what}`, async () => {
    try {
      await run(campaign, new SeededRandom(SEED));
    } catch (error) {
      throw new Error(`RMQ_SEED=${SEED}: ${(error as Error).message}`, { cause: error });
    }
  });
}
