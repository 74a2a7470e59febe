// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Outcome } from "../../../../../src/broker/durability/durability.ts";
import { EscapeLog } from "../../../../../src/broker/replication/acting_master/escape_log.ts";
import { StoreRefusedError } from "../../../../../src/store/types.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { draft } from "../../../../harness/store.ts";
import { turns } from "../../../../harness/until.ts";

interface Sent {
  topic: string;
  store(): void;
  fail(): void;
}

function newLog() {
  const clock = new ManualClock();
  const sent: Sent[] = [];
  const log = new EscapeLog({
    clock,
    send: ({ topic }) =>
      new Promise<void>((resolve, reject) => {
        sent.push({ topic, store: resolve, fail: () => reject(new Error("no master accepts it")) });
      }),
  });
  const outcomes: string[] = [];
  const note = (name: string) => (outcome: Outcome) =>
    outcomes.push(`${name} ${outcome instanceof Error ? "lost" : outcome}`);
  const append = (name: string, topic = "T") => {
    const { endOffset } = log.append(draft(topic, name));
    log.when(endOffset, note(name));
    return endOffset;
  };
  log.open();
  return { clock, log, sent, outcomes, append };
}

test("a message is acknowledged when it and all before it are stored elsewhere", async () => {
  const { log, sent, outcomes, append } = newLog();
  const ends = ["a", "b", "c"].map((name) => append(name));
  let watermarks = 0;
  log.onWatermark(() => watermarks++);
  sent[1].store();
  await turns(1);
  assert.deepEqual(outcomes, []);
  assert.ok(log.flushedOffset < ends[0]);
  sent[0].store();
  await turns(1);
  assert.deepEqual(outcomes, ["a STORED", "b STORED"]);
  assert.equal(log.flushedOffset, ends[1]);
  assert.equal(log.writtenOffset, ends[2]);
  assert.equal(watermarks, 1);
});

test("a rejected message fails all later ones, and loss listeners run first", async () => {
  const { log, sent, outcomes, append } = newLog();
  const ends = ["a", "b", "c"].map((name) => append(name));
  log.onLoss(() => outcomes.push("loss"));
  sent[2].store();
  sent[1].fail();
  await turns(1);
  assert.deepEqual(outcomes, []);
  sent[0].store();
  await turns(1);
  assert.deepEqual(outcomes, ["a STORED", "loss", "b lost", "c lost"]);
  assert.equal(log.flushedOffset, ends[2]);
});

test("a rejected topic is retried after a backoff, with nothing else in flight", async () => {
  const { clock, log, sent, outcomes, append } = newLog();
  append("a");
  sent[0].fail();
  await turns(1);
  assert.throws(() => append("b"), StoreRefusedError);
  append("other", "U");
  clock.advance(500);
  assert.throws(() => append("b"), StoreRefusedError, "while a message is in flight");
  sent[1].store();
  await turns(1);
  append("b");
  assert.throws(() => append("more", "U"), StoreRefusedError);
  sent[2].store();
  await turns(1);
  append("c");
  append("more", "U");
  assert.deepEqual(outcomes, ["a lost", "other STORED", "b STORED"]);
  assert.equal(log.flushedOffset, log.writtenOffset - 2);
});

test("the backoff grows to 30 seconds", async () => {
  const { clock, sent, append } = newLog();
  for (const pauseMs of [500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000]) {
    append("a");
    sent.at(-1)!.fail();
    await turns(1);
    clock.advance(pauseMs - 1);
    assert.throws(() => append("a"), StoreRefusedError);
    clock.advance(1);
  }
});

test("a closed log rejects appends and waits for messages in flight", async () => {
  const { log, sent, outcomes, append } = newLog();
  append("a");
  const closed = log.close().then(() => outcomes.push("closed"));
  assert.throws(() => append("b"), StoreRefusedError);
  sent[0].store();
  await closed;
  assert.deepEqual(outcomes, ["a STORED", "closed"]);
});

test("offsets lie beyond those of any log, and offsets of a log count as stored", () => {
  const { log, append } = newLog();
  assert.ok(append("a") > 2 ** 52);
  assert.ok(Number.isSafeInteger(log.writtenOffset));
  let outcome: Outcome | undefined;
  log.when(4711, (settled) => outcome = settled);
  assert.equal(outcome, "STORED");
});

test("bytes in flight are limited, but a single large message is allowed", async () => {
  const { log, sent } = newLog();
  const large = new Uint8Array(15 << 20);
  const append = () => log.append({ ...draft("T", ""), body: large });
  append();
  append();
  assert.throws(append, StoreRefusedError);
  sent[1].store();
  await turns(1);
  append();
  assert.equal(sent.length, 3);
  sent[0].fail();
  await turns(1);
  assert.throws(() => log.append({ ...draft("U", ""), body: new Uint8Array(64 << 20) }), StoreRefusedError);
  sent[2].store();
  await turns(1);
  log.append({ ...draft("U", ""), body: new Uint8Array(64 << 20) });
  assert.equal(sent.length, 4, "one alone is taken, whatever it holds");
});

test("a topic that is due for a retry is not starved by others", async () => {
  const { clock, log, sent, outcomes, append } = newLog();
  append("a");
  sent[0].fail();
  await turns(1);
  append("other", "U");
  clock.advance(500);
  assert.throws(() => append("a"), StoreRefusedError, "while a message is in flight");
  assert.throws(() => append("next", "U"), StoreRefusedError, "it would be so for ever");
  sent[1].store();
  await turns(1);
  assert.throws(() => append("next", "U"), StoreRefusedError);
  append("a");
  sent[2].store();
  await turns(1);
  append("next", "U");
  assert.deepEqual(outcomes, ["a lost", "other STORED", "a STORED"]);
  assert.equal(log.flushedOffset, log.writtenOffset - 1);
});

test("an unused retry turn expires", async () => {
  const { clock, sent, append } = newLog();
  append("a");
  sent[0].fail();
  await turns(1);
  append("other", "U");
  clock.advance(500);
  assert.throws(() => append("a"), StoreRefusedError);
  assert.throws(() => append("next", "U"), StoreRefusedError);
  clock.advance(1000);
  append("next", "U");
});

test("messages that fail together pause their topic once, which is logged once, and a new opening forgets it", async () => {
  const { clock, log, sent, append } = newLog();
  const warnings = await logged(async () => {
    for (const name of ["a", "b"]) append(name);
    for (const { fail } of sent) fail();
    await turns(1);
    clock.advance(500);
    append("c");
    sent[2].fail();
    await turns(1);
  });
  assert.equal(warnings.length, 1);
  assert.throws(() => append("d"), StoreRefusedError);
  log.open();
  append("d");
});

test("a log takes nothing before it is opened, tells of a loss as of a watermark, and flushes only when it is empty", async () => {
  assert.throws(() => new EscapeLog({} as never).append(draft("T", "x")), /not acting as master/);
  const { log, sent, outcomes, append } = newLog();
  for (const name of ["a", "b", "c"]) append(name);
  log.onWatermark(() => outcomes.push("watermark"));
  log.onLoss(() => outcomes.push("loss"));
  void log.flush().then(() => outcomes.push("flushed"));
  const after = async (event: () => void) => (event(), await turns(1), outcomes.splice(0).join());
  assert.deepEqual([await after(sent[2].store), await after(sent[0].store), await after(sent[1].fail)], [
    "",
    "a STORED,watermark",
    "loss,b lost,c lost,watermark,flushed",
  ]);
});

test("body and properties may fill 32 MiB exactly", () => {
  const { log } = newLog();
  const append = (length: number, properties: string) =>
    log.append({ ...draft("T", ""), body: { length } as Uint8Array, properties });
  append((32 << 20) - 3, "a");
  append(1, "b");
  assert.throws(() => append(0, "c"), /too many bytes/);
});
