// SPDX-License-Identifier: Apache-2.0
/** Which sends the fast paths may store themselves. The others go to the ordinary path, which compares records. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { FastScreen } from "../../../../src/broker/dedup/fast_screen.ts";
import { RecentMessages } from "../../../../src/broker/dedup/recent_messages.ts";
import { Windows } from "../../../../src/broker/dedup/windows.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { bodyCrc } from "../../../../src/protocol/message/record.ts";
import type { EncodedMessage, EncodedParts } from "../../../../src/store/types.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";

const MAY_REPEAT = /may be a repeat/;

/** A message as the fast path describes it. */
function described(body: string, key?: string, { topic = "T", more = "" } = {}) {
  const properties = Buffer.from(key === undefined ? more : `UNIQ_KEY\x01${key}\x02${more}`);
  const [uniqueKeyStart, uniqueKeyEnd] = key === undefined ? [0, 0] : [9, 9 + key.length];
  return {
    knownTopic: { text: topic },
    body: Buffer.from(body),
    bodyStart: 0,
    bodyEnd: body.length,
    knownBodyCrc: undefined,
    properties,
    propertiesStart: 0,
    propertiesEnd: properties.length,
    uniqueKeyStart,
    uniqueKeyEnd,
  } as EncodedMessage;
}

/** Only the topic T has a window. */
function screened(recent = new RecentMessages()) {
  const clock = new ManualClock();
  const windows = new Windows(recent, 2800, clock);
  windows.update([topicConfig("T", { attributes: new Map([["dedup.window", "1m"]]) })], () => true, 0);
  /** The checksums that the store was given, by offset. */
  const crcs: (number | undefined)[] = [];
  const state = { isFilling: false, longestCount: 0 };
  const append = (message: EncodedMessage) => {
    assert.equal(message.knownBodyCrc ?? bodyCrc(message.body), bodyCrc(message.body));
    return crcs.push(message.knownBodyCrc) - 1;
  };
  const store = {
    appendEncoded: (message: EncodedMessage) => ({
      physicalOffset: append(message),
      storeTimestampMs: clock.nowMs(),
    }),
    appendEncodedBatch(message: EncodedMessage, parts: EncodedParts) {
      parts.describeLongest(message);
      return {
        physicalOffsets: Array.from(
          { length: parts.count },
          (_, at) => (parts.describe(at, message), append(message)),
        ),
      };
    },
    appendInnerBatch: () => "stored",
  };
  const log = {
    lastStoreTimestampMs: clock.nowMs(),
    readAppendedMessage: (offset: number) => ({ bodyCrc: crcs[offset] }),
  };
  const screen = new FastScreen({ store, log, windows, isFilling: () => state.isFilling } as never);
  function appendBatch(...messages: EncodedMessage[]): void {
    const message = { ...messages[0] };
    screen.appendEncodedBatch(message, {
      count: messages.length,
      describe: (at, target) => void Object.assign(target, messages[at]),
      describeLongest: () => void state.longestCount++,
    });
    assert.equal(message.knownBodyCrc, undefined, "the next message must not get this checksum");
  }
  function appendOne(message: EncodedMessage): void {
    screen.appendEncoded(message);
    assert.equal(message.knownBodyCrc, undefined, "the next message must not get this checksum");
  }
  return { screen, state, crcs, recent, appendOne, appendBatch };
}

const crcOf = (body: string) => bodyCrc(Buffer.from(body));

test("a message that either path has stored is not stored again by either, and nothing of its batch is", () => {
  const { appendOne, appendBatch, crcs, state } = screened();
  appendOne(described("a", "A"));
  appendBatch(described("b", "B"), described("c", "C"));
  for (const body of ["a", "b", "c"]) {
    const repeat = described(body, body.toUpperCase());
    assert.throws(() => appendOne(repeat), MAY_REPEAT);
    assert.equal(repeat.knownBodyCrc, undefined);
    assert.throws(() => appendBatch(described("new", "N"), repeat, described("last", "L")), MAY_REPEAT);
  }
  assert.deepEqual([crcs, state.longestCount], [["a", "b", "c"].map(crcOf), 1]);
});

test("a message without a key, or of a topic without a window, is stored and not remembered", () => {
  const { appendOne, appendBatch, crcs, recent } = screened();
  for (const message of [described("a"), described("a"), described("a", "A", { topic: "U" })]) {
    appendOne(message);
    appendBatch(message);
  }
  assert.deepEqual([crcs.length, recent.table!.count], [6, 0]);
});

test("a hash that is known by chance holds back only a message with the same checksum or a DEDUP_KEY", () => {
  const recent = new RecentMessages();
  const { appendOne, appendBatch } = screened(recent);
  appendOne(described("a", "A", { more: "DEDUP_KEY\x01first" }));
  appendOne(described("b", "B"));
  recent.table!.offsetsOf = () => [0, 1];
  appendOne(described("c", "C"));
  appendBatch(described("d", "D"));
  appendOne(described("b"));
  assert.throws(() => appendOne(described("b", "E")), MAY_REPEAT);
  assert.throws(() => appendOne(described("e", "E", { more: "DEDUP_KEY\x01second" })), MAY_REPEAT);
});

test("while the table is being filled, and for a batch that is one record, only topics without a window pass", () => {
  const { screen, appendOne, appendBatch, state } = screened();
  assert.equal(screen.appendInnerBatch({ topic: "U" } as never, 2), "stored");
  assert.throws(() => screen.appendInnerBatch({ topic: "T" } as never, 2), MAY_REPEAT);
  state.isFilling = true;
  for (const append of [appendOne, appendBatch]) {
    append(described("a", "A", { topic: "U" }));
    assert.throws(() => append(described("a", "A")), MAY_REPEAT);
  }
});

test("a DEDUP_KEY holds back its message whatever the unique key and the body are", () => {
  const { appendOne } = screened();
  const more = "DEDUP_KEY\x01order";
  appendOne(described("a", "A", { more }));
  assert.throws(() => appendOne(described("b", undefined, { more })), MAY_REPEAT);
});
