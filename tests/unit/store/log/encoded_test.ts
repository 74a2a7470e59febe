// SPDX-License-Identifier: Apache-2.0
/** A message that a fast path appends as bytes gets the record, the entries and the keys of the same draft. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { encodeProperties } from "../../../../src/protocol/message/properties.ts";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import { keysOf, uniqueKeyOf } from "../../../../src/store/log/plain_entry.ts";
import type { MessageStore } from "../../../../src/store/message_store.ts";
import { MAX_INNER_MESSAGES } from "../../../../src/store/queues/batch_unit.ts";
import type { StoreOptions } from "../../../../src/store/store_options.ts";
import {
  blankMessage,
  type EncodedMessage,
  type EncodedParts,
  MessageIllegalError,
  QueueRefusedError,
} from "../../../../src/store/types.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { draft, openStore, recordsOf, visible } from "../../../harness/store.ts";

const HOST = { ip: Uint8Array.of(127, 0, 0, 1), port: 10911 };

/** Fills in what differs between the messages of a batch. */
function fill(message: EncodedMessage, body: string, properties: Record<string, string>): EncodedMessage {
  const text = `..${encodeProperties(Object.entries(properties))}`;
  const rangeOf = (name: string) =>
    name in properties
      ? [0, properties[name].length].map((at) => text.indexOf(`${name}\x01`) + name.length + 1 + at)
      : [0, 0];
  [message.uniqueKeyStart, message.uniqueKeyEnd] = rangeOf("UNIQ_KEY");
  [message.tagsStart, message.tagsEnd] = rangeOf("TAGS");
  [message.keysStart, message.keysEnd] = rangeOf("KEYS");
  return Object.assign(message, {
    body: Buffer.from(body),
    bodyStart: 0,
    bodyEnd: body.length,
    properties: Buffer.from(`.${text}`).subarray(1),
    propertiesStart: 2,
    propertiesEnd: text.length,
  });
}

const blank = (topic = "T") => ({
  ...blankMessage(HOST),
  knownTopic: { text: topic },
  topic: Buffer.from(topic),
  bornHost: HOST,
});
type Part = [body: string, properties: Record<string, string>];
const partsOf = (parts: Part[]): EncodedParts => ({
  count: parts.length,
  describe: (at, message) => void fill(message, ...parts[at]),
  describeLongest: (message) => void fill(message, ...parts.toSorted((a, b) => b[0].length - a[0].length)[0]),
});

async function open(given: Partial<StoreOptions> = {}) {
  const [files, clock] = [new MemoryFiles(), new ManualClock()];
  const store = await openStore("/store", {
    files,
    clock,
    commitLogFileBytes: 1024,
    maxMessageBytes: 500,
    ...given,
  });
  return { store, files, clock, [Symbol.asyncDispose]: () => store.close() };
}

const PARTS: Part[] = [
  ["a".repeat(200), { UNIQ_KEY: "u0", TAGS: "x", KEYS: "k0" }],
  ["b".repeat(100), { TAGS: "y", KEYS: "k1 shared" }],
  ["c".repeat(150), { UNIQ_KEY: "u2" }],
  ["d".repeat(400), { KEYS: "shared k3", UNIQ_KEY: "u3", TAGS: "z" }],
  ["e", { KEYS: "k4", colour: "red" }],
];

const WAYS: Record<
  string,
  (store: MessageStore) => { physicalOffsets: number[]; queueOffset: number; endOffset: number }
> = {
  "one by one"(store) {
    const all = PARTS.map((part) => store.appendEncoded(fill(blank(), ...part)));
    return {
      physicalOffsets: all.map(({ physicalOffset }) => physicalOffset),
      queueOffset: all[0].queueOffset,
      endOffset: all.at(-1)!.endOffset,
    };
  },
  "as a batch": (store) => store.appendEncodedBatch(blank(), partsOf(PARTS)),
};

for (const [way, append] of Object.entries(WAYS)) {
  for (const appendRecordCrc of [false, true]) {
    test(`messages appended ${way} are read, filtered and found (checksums: ${appendRecordCrc})`, async () => {
      await using world = await open({ appendRecordCrc });
      const { store, clock } = world;
      store.append(draft("T", "first"));
      await visible(store);
      const arrived: unknown[] = [];
      store.onArrival((_topic, _queueId, queueOffset, tagsCode, storedMs, properties) =>
        arrived.push([queueOffset, tagsCode, storedMs - clock.nowMs(), properties.get("KEYS")])
      );
      const { physicalOffsets, queueOffset, endOffset } = append(store);
      await visible(store);
      const records = recordsOf(await store.getMessages("T", 0, 1, { maxCount: 9 }));
      assert.deepEqual(
        records.map((
          one,
        ) => [
          one.physicalOffset,
          one.queueOffset,
          Buffer.from(one.body).toString(),
          one.properties.includes("__CRC32#"),
        ]),
        PARTS.map(([body], at) => [physicalOffsets[at], at + 1, body, appendRecordCrc]),
      );
      assert.deepEqual([
        queueOffset,
        endOffset,
        physicalOffsets[3],
        store.append(draft("T", "next")).queueOffset,
      ], [1, store.dispatchedOffset, 1024, 6]);
      assert.deepEqual(
        arrived,
        PARTS.map(([, { TAGS, KEYS }], at) => [at + 1, TAGS?.charCodeAt(0) ?? 0, 0, KEYS]),
      );
      const counts = ["u0", "u2", "u3", "k0", "k1", "k3", "k4", "shared", "k1 shared", ""].map((key) =>
        store.queryByKey("T", key, 9, 0, Infinity).records.length
      );
      assert.deepEqual(counts, [1, 1, 1, 1, 1, 1, 1, 2, 0, 0]);
    });
  }
}

test("a batch with one message too long leaves nothing in the log", async () => {
  await using world = await open();
  assert.throws(
    () => world.store.appendEncodedBatch(blank(), partsOf([["a", {}], ["b".repeat(501), {}]])),
    MessageIllegalError,
  );
  assert.equal(world.store.maxPhysicalOffset, 0);
});

test("a message without keys gives the index none, and one key is hashed where it is", () => {
  const index = {
    hashOf: (_: number, bytes: Uint8Array, start: number, end: number) => bytes[start] + end - start,
  };
  const keysIn = (properties: Record<string, string>) =>
    [uniqueKeyOf, keysOf].map((keyOf) => keyOf(index, 0, fill(blank(), "", properties)));
  assert.deepEqual([keysIn({}), keysIn({ UNIQ_KEY: "a", KEYS: "bc", x: " " }), keysIn({ KEYS: "a " })], [
    [undefined, undefined],
    [98, 100],
    [undefined, "a "],
  ]);
  assert.equal(keysOf(index, 0, { properties: Buffer.from("a "), keysStart: 0, keysEnd: 1 } as never), 98);
});

test("a queue that can't be opened refuses its messages by name on either path, and no others", async () => {
  await using world = await open();
  const { store, files } = world;
  const list = files.list.bind(files);
  files.list = (path) => path.includes("Bad") ? assert.fail("EIO") : list(path);
  for (
    const append of [
      () => store.append(draft("Bad", "a")),
      () => store.appendEncoded(fill(blank("Bad"), "a", {})),
    ]
  ) {
    assert.throws(
      append,
      (error) =>
        error instanceof QueueRefusedError && /of Bad, queue 0, can't be created: EIO/.test(error.message),
    );
  }
  assert.equal(store.append(draft("T", "a")).physicalOffset, 0);
});

test("a batch that is one record has a bounded number of messages, and only the store's own numbers", async () => {
  await using world = await open({ queueKinds: () => (topic) => topic === "B", appendRecordCrc: true });
  const { store } = world;
  const batch = draft("B", "parts", {
    sysFlag: 1,
    propertyMap: new Map([["INNER_NUM", "9"], ["INNER_BASE", "9"], ["__CRC32#", "9"]]),
  });
  for (const count of [0, MAX_INNER_MESSAGES + 1, NaN]) {
    assert.throws(() => store.appendInnerBatch(batch, count), MessageIllegalError);
  }
  const [, second] = [MAX_INNER_MESSAGES, 1].map((count) => store.appendInnerBatch(batch, count));
  await visible(store);
  const { properties, sysFlag } = store.readMessage(second.physicalOffset)!;
  assert.deepEqual(properties.replaceAll("\x01", "=").match(/INNER_\w+=\d+|__CRC32#/g), [
    "INNER_NUM=1",
    `INNER_BASE=${MAX_INNER_MESSAGES}`,
    "__CRC32#",
  ]);
  assert.equal(sysFlag, 1 | SysFlag.INNER_BATCH | SysFlag.NEED_UNWRAP);
});

test("a producer's checksum stays only while the store adds none, and a message for light queues is measured before they exist", async () => {
  const summed = draft("T", "a", { propertyMap: new Map([["__CRC32#", "own"]]) });
  for (const appendRecordCrc of [false, true]) {
    await using world = await open({ appendRecordCrc, multiDispatch: true });
    const { store } = world;
    const appended = [store.append(summed), ...store.appendBatch([summed])];
    await visible(store);
    assert.deepEqual(
      appended.map(({ physicalOffset }) => store.readMessage(physicalOffset)!.properties.includes("own")),
      [!appendRecordCrc, !appendRecordCrc],
    );
    assert.throws(
      () =>
        store.append(
          draft("T", "x".repeat(501), { propertyMap: new Map([["INNER_MULTI_DISPATCH", "%LMQ%a"]]) }),
        ),
      MessageIllegalError,
    );
    assert.deepEqual(store.topics(), ["T"]);
  }
});

test("a fast path's messages get the time of their turn", async () => {
  await using world = await open();
  world.clock.holdUp(5);
  assert.equal(world.store.appendEncoded(fill(blank(), "a", {})).storeTimestampMs, world.clock.nowMs());
});
