// SPDX-License-Identifier: Apache-2.0
/** When a stored message still counts as the first try of a send. The log is a list. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { topicHashOf } from "../../../../src/broker/dedup/message_hash.ts";
import { RecentMessages } from "../../../../src/broker/dedup/recent_messages.ts";
import { RecentTable } from "../../../../src/broker/dedup/recent_table.ts";
import { isRepeat } from "../../../../src/broker/dedup/repeat_rule.ts";
import { Repeats } from "../../../../src/broker/dedup/repeats.ts";
import { Windows } from "../../../../src/broker/dedup/windows.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import type { Fields } from "../../../../src/protocol/header.ts";
import { encodeProperties } from "../../../../src/protocol/message/properties.ts";
import type { MessageDraft } from "../../../../src/store/types.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";

const TIMER = "rmq_sys_wheel_timer";

function draftOf(properties: Fields, topic = "T", queueId = 0): MessageDraft {
  const propertyMap = new Map(Object.entries(properties));
  return {
    topic,
    queueId,
    flag: 0,
    sysFlag: 0,
    body: Buffer.from("a"),
    propertyMap,
    properties: encodeProperties(propertyMap),
  } as never;
}
const PLAIN = draftOf({ UNIQ_KEY: "K" });
const inTimer = (properties: Fields) => draftOf({ REAL_TOPIC: "T", REAL_QID: "0", ...properties }, TIMER);

/** @param sinceOffset where T got its window of a minute */
function newRepeats(sinceOffset = 0) {
  const [clock, recent] = [new ManualClock(), new RecentMessages()];
  const windows = new Windows(recent, 2800, clock);
  windows.update(
    [topicConfig("T", { attributes: new Map([["dedup.window", "1m"]]) })],
    () => true,
    sinceOffset,
  );
  const records: (object | undefined)[] = [];
  const store = {
    refusal: undefined as Error | undefined,
    isQueued: () => true,
    readAppendedMessage: (offset: number) => records[offset],
  };
  const [mappings, ends] = [new Map(), new Map<string, number>()];
  const repeats = new Repeats(
    { store, topics: { mappings }, deletedTopics: { ends }, clock, recent, windows } as never,
  );
  function add(draft: MessageDraft): void {
    const place = { physicalOffset: records.length, storeTimestampMs: clock.nowMs() };
    records.push({ ...draft, ...place });
    repeats.remember(draft, place as never);
  }
  return {
    clock,
    recent,
    records,
    store,
    mappings,
    ends,
    add,
    firstOf: (draft: MessageDraft) => repeats.firstTryOf(draft)?.physicalOffset,
  };
}

test("a first try counts to the last millisecond of the window", () => {
  const { clock, recent, add, firstOf } = newRepeats();
  add(PLAIN);
  assert.deepEqual([60_000, 1].map((ms) => (clock.advance(ms), firstOf(PLAIN))), [0, undefined]);
  assert.equal(recent.repeatCount, 1);
});

test("only a message with a key, in a topic with a window, is remembered", () => {
  const { recent, add, firstOf } = newRepeats();
  const others = [draftOf({}), draftOf({ UNIQ_KEY: "K" }, "U"), draftOf({ UNIQ_KEY: "K" }, TIMER)];
  assert.deepEqual([others.map((draft) => (add(draft), firstOf(draft))), recent.table!.count], [[
    undefined,
    undefined,
    undefined,
  ], 0]);
  assert.ok(!isRepeat(draftOf({}), draftOf({})));
});

test("a first try that the store may have lost, or that no consumer can get, does not count", () => {
  const harms: Record<string, (repeats: ReturnType<typeof newRepeats>) => unknown> = {
    "the store has failed": ({ store }) => store.refusal = new Error("EIO"),
    "no queue has it": ({ store }) => store.isQueued = () => false,
    "it is gone": ({ records }) => records[0] = undefined,
    "another topic's record has its place": ({ records }) => Object.assign(records[0]!, { topic: "U" }),
    "its topic was deleted": ({ ends }) => ends.set("T", 1),
  };
  for (const [name, harm] of Object.entries(harms)) {
    const repeats = newRepeats();
    repeats.add(PLAIN);
    harm(repeats);
    assert.equal(repeats.firstOf(PLAIN), undefined, name);
  }
});

test("the first message after a topic's deletion counts, and an older entry serves if the newest does not", () => {
  const { ends, records, add, firstOf } = newRepeats();
  for (let count = 0; count < 3; count++) add(PLAIN);
  ends.set("T", 1);
  records[2] = undefined;
  assert.equal(firstOf(PLAIN), 1);
});

test("in a static topic, only a send to the same queue is a repeat", () => {
  const { mappings, add, firstOf } = newRepeats();
  add(PLAIN);
  const firsts = () => [0, 1].map((queueId) => firstOf(draftOf({ UNIQ_KEY: "K" }, "T", queueId)));
  assert.deepEqual(firsts(), [0, 0]);
  mappings.set("T", {});
  assert.deepEqual(firsts(), [0, undefined]);
});

test("a timed message stops counting with a later recall of its own key, in either form", () => {
  const timed = inTimer({ UNIQ_KEY: "K" });
  const recallOf = (key: string) => inTimer({ TIMER_DEL_UNIQKEY: key });
  const counts = (...drafts: MessageDraft[]) => {
    const { recent, add, firstOf } = newRepeats();
    drafts.forEach(add);
    const isFound = firstOf(timed) !== undefined;
    recent.table!.offsetsOf = () => [...drafts.keys()];
    assert.equal(firstOf(timed) !== undefined, isFound, "with one hash for all");
    return isFound;
  };
  assert.deepEqual([
    counts(timed, recallOf("K")),
    counts(timed, recallOf("T+K")),
    counts(timed, recallOf("L"), recallOf("K")),
  ], [false, false, false]);
  assert.deepEqual([counts(timed), counts(recallOf("K"), timed), counts(timed, recallOf("L"))], [
    true,
    true,
    true,
  ]);
});

test("a message from before the window was set counts only if nobody can have recalled it", () => {
  const counts = (draft: MessageDraft, sinceOffset: number) => {
    const { records, add, firstOf } = newRepeats(sinceOffset);
    records.length = 5;
    add(draft);
    return firstOf(draft) === 5;
  };
  const timed = inTimer({ UNIQ_KEY: "K" });
  assert.deepEqual([
    counts(timed, 6),
    counts(timed, 5),
    counts(PLAIN, 6),
    counts(inTimer({ DEDUP_KEY: "d" }), 6),
  ], [false, true, true, true]);
});

test("the broker's own properties and those of tracing hooks may differ between tries, and no others", () => {
  const differsIn = (name: string) =>
    !isRepeat(draftOf({ UNIQ_KEY: "K", [name]: "1" }), PLAIN) ||
    !isRepeat(PLAIN, draftOf({ UNIQ_KEY: "K", [name]: "1" }));
  assert.deepEqual(
    ["MSG_REGION", "CLUSTER", "tracestate", "X-B3-SpanId", "sw8", "TAGS", "KEYS"].filter(differsIn),
    ["TAGS", "KEYS"],
  );
});

test("the saved form of a table gives back its newest entries, also after the ring has turned", () => {
  const table = new RecentTable(28 * 3);
  for (let at = 1; at <= 5; at++) table.add(-at, 2 ** 40 + at, 20 - at, 0);
  const loaded = (maxCount: number, nowSeconds: number, tornBytes = 0) => {
    const [copy, bytes] = [new RecentTable(28 * 9), table.newest(maxCount)];
    copy.addSaved(bytes.subarray(0, bytes.length - tornBytes), nowSeconds);
    return [1, 2, 3, 4, 5].flatMap((at) => copy.offsetsOf(-at, 0)).map((offset) => offset - 2 ** 40);
  };
  assert.deepEqual([loaded(9, 0), loaded(2, 0), loaded(9, 16), loaded(9, 0, 1)], [[3, 4, 5], [4, 5], [3, 4], [
    3,
    4,
  ]]);
  assert.deepEqual([table.addedCount, table.latestExpirySeconds], [5, 19]);
  table.dropExpired(99);
  assert.equal(table.count, 0);
});

test("hashes spread over the buckets, so that a full table finds each of its entries", () => {
  const table = new RecentTable(28 * 2000);
  const hashes = Array.from({ length: 2000 }, (_, at) => topicHashOf(1, `${at}`));
  hashes.forEach((hash, offset) => table.add(hash, offset, 5, 0));
  assert.deepEqual(hashes.flatMap((hash) => table.offsetsOf(hash, 0)), [...hashes.keys()]);
});

test("a repeat has the same flag and body, or else the same DEDUP_KEY in the same scope", () => {
  assert.deepEqual(
    [{}, { flag: 1 }, { body: Buffer.from("b") }].map((change) => isRepeat({ ...PLAIN, ...change }, PLAIN)),
    [true, false, false],
  );
  const keyed = {
    DEDUP_KEY: "d",
    originMqttTopic: "T/a",
    INNER_MQTT_TOPIC: "T/a",
    INNER_MULTI_DISPATCH: "a",
  };
  assert.deepEqual(
    [...Object.keys(keyed), "TAGS"].filter((name) =>
      isRepeat(draftOf({ ...keyed, [name]: "other" }), draftOf(keyed))
    ),
    ["TAGS"],
  );
});

test("a table gives no entry that has expired, was dropped or was overwritten", () => {
  const table = new RecentTable(28 * 4);
  for (const [offset, expirySeconds] of [5, 9, 5, 9].entries()) table.add(1, offset, expirySeconds, 0);
  assert.deepEqual(table.offsetsOf(1, 6), [3, 1]);
  table.dropExpired(6);
  assert.deepEqual(table.offsetsOf(1, 0), [3, 2, 1]);
  for (const offset of [4, 5]) table.add(1, offset, 9, 0);
  assert.deepEqual(table.offsetsOf(1, 0), [5, 4, 3, 2]);
});
