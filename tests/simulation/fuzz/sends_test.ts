// SPDX-License-Identifier: Apache-2.0
/**
 * Randomly mutated send frames go to two brokers, of which only one has fast paths. If a fast path accepts a
 * frame, both brokers must store and respond with the same bytes; otherwise it must leave no trace.
 * RMQ_LONG=1 tries many more.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import process from "node:process";
import { afterEach, test } from "node:test";
import { encodeBatch } from "../../../src/protocol/batch_body.ts";
import { encodeProperties } from "../../../src/protocol/message/properties.ts";
import { ByteWriter } from "../../../src/remoting/byte_writer.ts";
import { readFrame, writeResponse } from "../../../src/remoting/codec.ts";
import type { Command, Response } from "../../../src/remoting/command.ts";
import type { Dispatch } from "../../../src/remoting/dispatch.ts";
import { hostAddress } from "../../../src/remoting/host_address.ts";
import { Request } from "../../../src/remoting/request.ts";
import type { FastPeer, ReadBytes } from "../../../src/remoting/fast_path.ts";
import { BrokerParts } from "../../harness/broker_parts.ts";
import { SEED, SeededRandom } from "../../harness/seeded_random.ts";
import { turns } from "../../harness/until.ts";

const ROUNDS = process.env.RMQ_LONG === "1" ? 100_000 : 1500;
const KEY = "7F0000010000000000000000000000AB";

/** Sends frames and collects the response bytes. */
class FramePeer implements FastPeer {
  readonly id = 1;
  readonly remote = hostAddress("127.0.0.1", 5555);
  readonly local = hostAddress("127.0.0.1", 10911);
  readonly closed = false;
  readonly unsentBytes = 0;
  underWay = 0;
  underWayBytes = 0;
  readonly #writer = new ByteWriter();
  #frame: Buffer = Buffer.alloc(0);

  /** Surrounds the frame with guard bytes, which must not change. */
  short(dispatch: Dispatch, frame: Buffer): boolean {
    const around = Buffer.concat([Buffer.alloc(7, 0x7b), frame, Buffer.alloc(7, 0x22)]);
    this.#frame = around;
    return dispatch.handleFast(around, 7, 7 + frame.length, this);
  }

  long(dispatch: Dispatch, frame: Buffer): void {
    this.underWay++;
    dispatch.handle(new Request(readFrame(frame, 0, frame.length), this, () => this.underWay--));
  }

  beginOrdinary(): never {
    throw new Error("a send is never handed over");
  }

  beginFast(bodyBytes: number): ReadBytes {
    this.underWay++;
    this.underWayBytes += bodyBytes;
    const frame = this.#frame;
    return { release: () => frame.fill(0) };
  }

  endFast(bodyBytes: number): ByteWriter {
    this.underWay--;
    this.underWayBytes -= bodyBytes;
    return this.#writer;
  }

  respond(request: Command, response: Response): void {
    writeResponse(this.#writer, request, response);
  }

  /** The bytes received since the last call. */
  taken(): string {
    return Buffer.concat(this.#writer.take().pieces).toString("latin1");
  }

  request(): Promise<Command> {
    throw new Error("unexpected request to this peer");
  }

  notify(): void {}
  close(): void {}
  onClose(): void {}
}

const FIELDS = {
  a: "pg",
  b: "T",
  c: "TBW102",
  d: "4",
  e: "1",
  f: "0",
  g: "1600000000000",
  h: "0",
  i: "",
  j: "0",
  k: "false",
  m: "false",
  n: "broker-a",
};

function shuffled<T>(items: readonly T[], random: SeededRandom): T[] {
  const left = [...items];
  return items.map(() => left.splice(random.between(0, left.length - 1), 1)[0]);
}

/** A header in the order of fastjson, of the Go client, or in any. */
function header(code: number, fields: Record<string, string>, random: SeededRandom): string {
  const members: Record<string, unknown> = {
    code,
    extFields: fields,
    flag: 0,
    language: "JAVA",
    opaque: random.between(0, 0x7fffffff),
    serializeTypeCurrentRPC: "JSON",
    version: 493,
  };
  const go = ["code", "language", "version", "opaque", "flag", "extFields"];
  const names = [Object.keys(members), go, ["code", ...shuffled(Object.keys(members).slice(1), random)]];
  return JSON.stringify(Object.fromEntries(names[random.between(0, 2)].map((name) => [name, members[name]])));
}

const PROPERTIES: readonly (readonly [string, string])[] = [
  ["WAIT", "true"],
  ["WAIT", "false"],
  ["TAGS", "a"],
  ["TAGS", ""],
  ["KEYS", `k1 ${KEY}`],
  ["KEYS", "a/b\\c\"d'\t"],
  ["__SHARDINGKEY", "7"],
  ["colour", "red"],
  ["DELAY", "0"],
  ["DELAY", "2"],
  ["TRAN_MSG", "false"],
  ["__CRC32#", "1234567890"],
  ["INNER_NUM", "2"],
  ["TRACE_ON", "x"],
  ["UNIQ_KEYS", "z"],
];

function properties(random: SeededRandom): string {
  const chosen = Array.from(
    { length: random.between(0, 3) },
    () => PROPERTIES[random.between(0, PROPERTIES.length - 1)],
  );
  const text = encodeProperties(shuffled([["UNIQ_KEY", KEY], ...chosen], random));
  return random.next() < 0.5 ? text : text.slice(0, -1);
}

function plain(random: SeededRandom): { header: string; body: Buffer } {
  const fields: Record<string, string> = { ...FIELDS, i: properties(random), e: `${random.between(0, 4)}` };
  if (random.next() < 0.2) fields.l = "16";
  return { header: header(310, fields, random), body: Buffer.alloc(random.between(1, 300), "body") };
}

function batch(random: SeededRandom): { header: string; body: Buffer } {
  const parts = Array.from({ length: random.between(1, 4) }, (_, n) => ({
    flag: n,
    body: Buffer.alloc(random.between(0, 40), "part"),
    properties: random.next() < 0.2 ? "" : properties(random),
  }));
  const fields = {
    ...FIELDS,
    m: "true",
    i: random.next() < 0.5 ? "WAIT\u0001true\u0002" : properties(random),
  };
  return { header: header(320, fields, random), body: encodeBatch(parts) };
}

/** Fragments that are significant to one of the parsers. */
const PIECES = [
  ...[
    '"',
    "\\",
    ",",
    ":",
    "{",
    "}",
    "{}",
    "[1]",
    " ",
    "\n",
    "null",
    "true",
    "-1",
    "0",
    "00",
    "1e1",
    "2147483648",
  ],
  ...['"flag":2,', '"flag":0,', '"code":320,', '"code":310,', '"extFields":{},', '"extFields":{"zz":"1"},'],
  ...['"b":"T",', '"i":"",', '"m":"true",', '"m":"false",', '"remark":"x",', '"\\u0062":"T",', '"zz":"\\q",'],
  ...[
    "\\u0000",
    "\\u0001",
    "\\u0002",
    "\\u0001\\u0002",
    "\\ud83d\\ude00",
    "\\u00e9",
    "é",
    "\u0001",
    "\\/",
    "\\n",
  ],
  ...[
    "\\u0002UNIQ_KEY\\u0001x",
    "WAIT\\u0001no\\u0002",
    "DELAY\\u00013\\u0002",
    '"a":1,',
    '"n":null,',
    "\x7f",
  ],
];

function mutated(text: string, random: SeededRandom): string {
  for (let changes = random.between(1, 3); changes > 0; changes--) {
    const at = random.between(0, text.length);
    const kind = random.next();
    // A whole JSON member can be inserted after a comma.
    const comma = text.indexOf(",", at) + 1;
    const piece = PIECES[random.between(0, PIECES.length - 1)];
    if (kind < 0.3) text = text.slice(0, at) + piece + text.slice(at);
    else if (kind < 0.6) text = text.slice(0, comma) + piece + text.slice(comma);
    else if (kind < 0.7) text = text.slice(0, at) + text.slice(at + random.between(1, 9));
    else if (kind < 0.8) text = text.slice(0, at) + text.slice(random.between(0, at));
    else text = text.slice(0, at) + String.fromCharCode(random.between(0, 255)) + text.slice(at + 1);
  }
  return text;
}

/** The producer's next header: the same length, different digits, and occasionally a random change. */
function next(text: string, random: SeededRandom): string {
  for (let changes = random.between(0, 4); changes > 0; changes--) {
    const digits = [...text.matchAll(/[0-9]/g)];
    const at = random.next() < 0.9 && digits.length > 0
      ? digits[random.between(0, digits.length - 1)].index
      : random.between(0, text.length - 1);
    const char = random.next() < 0.9
      ? `${random.between(0, 9)}`
      : String.fromCharCode(random.between(0, 255));
    text = text.slice(0, at) + char + text.slice(at + 1);
  }
  return text;
}

function frameOf(header: Buffer, body: Buffer): Buffer {
  const frame = Buffer.concat([Buffer.alloc(8), header, body]);
  frame.writeInt32BE(frame.length - 4, 0);
  frame.writeInt32BE(header.length, 4);
  return frame;
}

function changed(bytes: Buffer, random: SeededRandom): Buffer {
  for (let changes = random.between(1, 2); changes > 0; changes--) {
    if (bytes.length > 0) bytes[random.between(0, bytes.length - 1)] = random.between(0, 255);
  }
  return random.next() < 0.8 ? bytes : bytes.subarray(0, random.between(0, bytes.length));
}

const brokers: BrokerParts[] = [];

async function open(isShort: boolean, pairs: readonly string[]): Promise<BrokerParts> {
  const broker = await BrokerParts.open({ pairs: ["brokerRole=ASYNC_MASTER", ...pairs] });
  brokers.push(broker);
  if (!isShort) broker.dispatch.useFastPaths();
  broker.createTopic("T", 4);
  return broker;
}

afterEach(async () => {
  for (const broker of brokers.splice(0)) await broker.close();
});

async function logFrom(broker: BrokerParts, from: number): Promise<string> {
  const log = Buffer.alloc(broker.store.maxPhysicalOffset - from);
  const count = await broker.store.readLog(log, 0, from, log.length);
  return log.toString("latin1", 0, count);
}

function queues({ store }: BrokerParts) {
  return [0, 1, 2, 3].map((queueId) => {
    const end = store.maxOffset("T", queueId);
    return [end, store.queueEntry("T", queueId, end - 1)];
  });
}

async function campaign(pairs: readonly string[]): Promise<number> {
  const random = new SeededRandom(SEED);
  const [short, long] = [await open(true, pairs), await open(false, pairs)];
  const [shortPeer, longPeer] = [new FramePeer(), new FramePeer()];
  let shortCount = 0;
  let last = "";
  for (let round = 0; round < ROUNDS; round++) {
    const made = random.next() < 0.6 ? plain(random) : batch(random);
    const how = random.next();
    const again = last !== "" && random.next() < 0.5;
    const text = again ? next(last, random) : how < 0.7 ? mutated(made.header, random) : made.header;
    const body = how > 0.6 ? changed(made.body, random) : made.body;
    const frame = frameOf(Buffer.from(text, random.next() < 0.9 ? "utf8" : "latin1"), body);
    if (random.next() < 0.05) changed(frame, random).copy(frame);
    const from = short.store.maxPhysicalOffset;
    const what = `seed ${SEED}, round ${round}: ${JSON.stringify(frame.toString("latin1"))}`;
    const isTaken = shortPeer.short(short.dispatch, frame);
    if (!isTaken) {
      assert.deepEqual([short.store.maxPhysicalOffset, shortPeer.underWay], [from, 0], what);
      continue;
    }
    shortCount++;
    last = text;
    assert.doesNotThrow(() => longPeer.long(long.dispatch, frame), what);
    await turns(2);
    assert.equal(shortPeer.taken(), longPeer.taken(), what);
    assert.equal(await logFrom(short, from), await logFrom(long, from), what);
    assert.deepEqual([shortPeer.underWay, shortPeer.underWayBytes, longPeer.underWay], [0, 0, 0], what);
    assert.deepEqual(queues(short), queues(long), what);
    short.clock.advance(1);
    long.clock.advance(1);
  }
  const found = [short, long].map(({ store }) =>
    store.queryByKey("T", KEY, 64, 0, Number.MAX_SAFE_INTEGER).records.length
  );
  assert.equal(found[0], found[1], `seed ${SEED}`);
  return shortCount;
}

const campaigns: [string, string[]][] = [
  ["a broker as it comes", []],
  ["one that writes checksums", ["enabledAppendPropCRC=true"]],
];
for (const [what, pairs] of campaigns) {
  test(`mutated sends have the same result on both paths, and rejected ones leave no trace: ${what}`, async () => {
    const shortCount = await campaign(pairs);
    assert.ok(shortCount > ROUNDS / 20, `seed ${SEED}: only ${shortCount} went a fast path`);
  });
}
