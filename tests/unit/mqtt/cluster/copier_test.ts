// SPDX-License-Identifier: Apache-2.0
/** The position in another master's log never passes a message whose copy this log lacks. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { STATE_TOPIC } from "../../../../src/mqtt/broker_view.ts";
import { Copier } from "../../../../src/mqtt/cluster/copier.ts";
import { afterLastCopy } from "../../../../src/mqtt/cluster/copies.ts";
import { HashedTopic, OwnFilters } from "../../../../src/mqtt/cluster/filter_list.ts";
import { hashOf } from "../../../../src/mqtt/hashes.ts";
import { MessageIllegalError } from "../../../../src/store/types.ts";
import { turns } from "../../../harness/until.ts";
import { MAPPING, recordAt, recorder, settingsOf } from "./parts.ts";

const FROM = { name: "a", address: "a:1", ownAddress: "b:1" };

/** Each copy takes ten bytes of the own log. */
function newCopier() {
  const saved: number[] = [];
  const copies: { body: Uint8Array; properties: string }[] = [];
  const errors: (Error | undefined)[] = [];
  const append = (draft: typeof copies[0]) => {
    const error = errors.shift();
    if (error !== undefined) throw error;
    return { endOffset: 10 * copies.push(draft) };
  };
  const store = {
    dispatchedOffset: 0,
    append,
    maxOffset: () => copies.length,
    queueEntry: (_: string, __: number, at: number) => ({ physicalOffset: at }),
    readMessage: (at: number) => copies[at],
  };
  const counts = { copied: 0, skipped: { too_large: 0 } };
  const copier = new Copier({
    store,
    counts,
    clock: recorder().clock,
    settings: settingsOf(),
    mapping: MAPPING,
    filters: { tree: { mayMatch: () => true, filtersOf: (topic: string) => topic === "T" ? [{}] : [] } },
    retained: { adopt() {} },
    journal: { write: ([, , { offset }]: [string, string, { offset: number }]) => saved.push(offset) },
  } as never, undefined);
  const apply = (nextOffset: number, offsets: number[], skipped: number[] = []) => {
    const answer = {
      runMs: 1,
      fromOffset: copier.row?.offset ?? 0,
      nextOffset,
      mark: [null, 0],
      hasPort: true,
      unreadable: [],
    };
    const records = offsets.map((offset) => recordAt(offset, { topic: offset % 100 === 0 ? "T" : "U" }));
    copier.apply(FROM, answer as never, Buffer.concat(records), new Set(skipped));
  };
  return { copier, store, saved, errors, counts, apply };
}

test("a position is saved after its copies, and without copies only after 16 MB", () => {
  const { copier, saved, counts, apply } = newCopier();
  copier.amendRow({ clientHashes: "" });
  apply(400, [100, 200, 301], [200]);
  copier.saveIfMoved();
  for (const nextOffset of [400 + (16 << 20), 401 + (16 << 20)]) apply(nextOffset, []);
  assert.deepEqual([saved, counts.copied], [[0, 400, 401 + (16 << 20)], 1]);
});

test("a copy that is refused or lost is read again, and one that is too large is skipped", () => {
  const { copier, store, errors, counts, apply } = newCopier();
  errors.push(
    undefined,
    new MessageIllegalError("too large"),
    undefined,
    undefined,
    new Error("the disk is full"),
  );
  assert.throws(() => apply(900, [100, 200, 300, 400, 500, 600]), /the disk is full/);
  assert.deepEqual([copier.row!.offset, counts], [500, { copied: 3, skipped: { too_large: 1 } }]);
  const offsetAfterLoss = (fromOffset: number) => (copier.onLoss(fromOffset), copier.row!.offset);
  assert.deepEqual([30, 20, 20].map(offsetAfterLoss), [500, 400, 400]);
  store.dispatchedOffset = 10;
  apply(400, []);
  assert.equal(offsetAfterLoss(0), 300);
});

test("a start goes on after the last copy, if that is of this run and not before the saved position", () => {
  const { copier, store, apply } = newCopier();
  const offsetOf = (given: object) =>
    afterLastCopy({ store } as never, { ...FROM, runMs: 1, offset: 200, ...given } as never).offset;
  assert.equal(offsetOf({}), 200);
  apply(900, [100, 200]);
  assert.deepEqual([{}, { offset: 201 }, { runMs: 2 }, { name: "c" }].map(offsetOf), [
    200 + recordAt(0).length,
    201,
    200,
    200,
  ]);
  assert.deepEqual(afterLastCopy({ store } as never, { ...copier.row!, offset: 0 }).mark, [200, 2000]);
});

test("a list of filters is replaced once a thousand more have ended than remain, and not sent with too many patterns", async () => {
  const tree = { size: 1, values: () => [{ text: "kept" }] };
  const own = new OwnFilters({ clock: recorder().clock, filters: { tree } } as never);
  const listId =
    async () => (own.updateFor({ listId: "", count: 0 }),
      await turns(1),
      own.updateFor({ listId: "", count: 0 })?.listId);
  const first = await listId();
  for (let count = 0; count < 1001; count++) own.onAdded(`ended ${count}`);
  own.onAdded("kept");
  assert.deepEqual([await listId(), own.version], [first, 1001]);
  own.onAdded("one more");
  assert.notEqual(await listId(), first);
  for (let levels = 1; levels <= 64; levels++) own.onAdded(`${"x/".repeat(levels)}#`);
  assert.ok(await listId());
  own.onAdded("+");
  assert.equal(await listId(), undefined);
});

test("a topic has one filter for each pattern that fits its levels", () => {
  const topic = new HashedTopic("a/b");
  const filters = {
    "/+": "a/+",
    "+/": "+/b",
    "#": "#",
    "//#": "a/b/#",
    "///#": undefined,
    "+": undefined,
    "//+": undefined,
  };
  for (const [pattern, filter] of [...Object.entries(filters), ...Object.entries(filters)]) {
    assert.equal(topic.filterHashOf(pattern), filter && hashOf(filter), pattern);
  }
});

/** A copier without subscribers, which has read up to offset 0. */
function idleCopier(old: object = {}) {
  const [saved, adopted]: unknown[][] = [[], []];
  const answer = { runMs: 1, fromOffset: 0, nextOffset: 0, mark: [null, 0], hasPort: true, unreadable: [] };
  const copier = new Copier({
    store: { dispatchedOffset: 0 },
    mapping: MAPPING,
    filters: { tree: { mayMatch: () => false, filtersOf: () => [] } },
    retained: { adopt: (rows: unknown[]) => adopted.push(...rows) },
    journal: { write: (change: unknown) => saved.push(change) },
  } as never, { ...FROM, runMs: 1, offset: 0, hasPort: true, unreadable: [], ...old });
  const apply = (given: object, ...records: Buffer[]) =>
    copier.apply(FROM, { ...answer, ...given } as never, Buffer.concat(records), new Set());
  return { copier, saved, adopted, apply };
}

test("any news of the other master is saved at once, and a moved position only on demand", () => {
  const savesAfter = (given: object, old = {}) => {
    const { saved, apply } = idleCopier(old);
    apply(given);
    return saved.length;
  };
  const news = [{ runMs: 2 }, { hasPort: false }, { unreadable: ["T"] }, { hasMoreRetained: true }];
  assert.deepEqual(news.map((given) => savesAfter(given)), [1, 1, 1, 1]);
  assert.equal(
    savesAfter({ fromOffset: 20 << 20, nextOffset: 21 << 20, mark: [5, 5] }, { offset: 20 << 20 }),
    0,
  );
  const { copier, saved, apply } = idleCopier();
  apply({ nextOffset: 5 });
  copier.saveIfMoved();
  copier.saveIfMoved();
  assert.deepEqual(saved, [["peer", "a", copier.row]]);
});

test("retained messages stay missing until they are fetched, or the other master has no port", () => {
  const { copier, apply } = idleCopier({ hasMoreRetained: true });
  const lacksAfter = (given: object) => (apply(given), copier.row!.hasMoreRetained);
  assert.deepEqual([{}, { hasPort: false }, {}].map(lacksAfter), [true, undefined, undefined]);
});

test("announced rows are adopted, and at most ten thousand topics are ignored", () => {
  const { copier, adopted, apply } = idleCopier();
  const body = Buffer.from(JSON.stringify([["retain", ["first"]], ["retain", ["second"]]]));
  for (let count = 1; count < 10_000; count++) copier.ignored.add(`T${count}`);
  apply(
    {},
    recordAt(0, { topic: STATE_TOPIC, body }),
    recordAt(1, { topic: "last" }),
    recordAt(2, { topic: "beyond" }),
  );
  assert.deepEqual([adopted, [...copier.ignored].at(-1)], [[["first"], ["second"]], "last"]);
});

test("a loss that a failed copy reveals moves the position before the lost copies", () => {
  const { copier, store, apply } = newCopier();
  const { append } = store;
  const failure = new Error("the write has failed");
  store.append = (draft) => {
    if (store.maxOffset() === 0) return append(draft);
    copier.onLoss(0);
    throw failure;
  };
  assert.throws(() => apply(900, [100, 200]), failure);
  assert.equal(copier.row!.offset, 100);
});
