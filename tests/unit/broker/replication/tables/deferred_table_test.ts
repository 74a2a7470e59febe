// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { DeferredTable } from "../../../../../src/broker/replication/tables/deferred_table.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";

/** Time passes by itself. */
class PassingClock extends ManualClock {
  override after(delayMs: number, callback: () => void) {
    queueMicrotask(() => this.advance(delayMs));
    return super.after(delayMs, callback);
  }
}

function log() {
  return { writtenOffset: 100, flushCount: 0, flush: () => Promise.resolve() };
}

test("progress applies once the flushed log covers it", async () => {
  let flushed = 0;
  const held = new DeferredTable<string>(
    { writtenOffset: 100, flush: () => Promise.resolve(void flushed++) },
    new PassingClock(),
  );
  assert.equal(await held.acceptWhenCaughtUp("a", 100), "a");
  assert.equal(flushed, 1);
  assert.equal(await held.acceptWhenCaughtUp("b", 101), undefined);
  assert.equal(flushed, 1);
});

test("under load, earlier progress applies", async () => {
  const here = log();
  const held = new DeferredTable<string>(here, new PassingClock());
  assert.equal(await held.acceptWhenCaughtUp("a", 150), undefined);
  assert.equal(await held.acceptWhenCaughtUp("b", 250), undefined);
  here.writtenOffset = 200;
  assert.equal(await held.acceptWhenCaughtUp("c", 350), "a");
  here.writtenOffset = 360;
  assert.equal(await held.acceptWhenCaughtUp("d", 400), "c");
  here.writtenOffset = 500;
  assert.equal(await held.acceptWhenCaughtUp("e", 450), "e");
});

test("a slightly lagging log is waited for", async () => {
  const here = log();
  const clock = new PassingClock();
  clock.after(50, () => here.writtenOffset = 150);
  assert.equal(await new DeferredTable<string>(here, clock).acceptWhenCaughtUp("a", 150), "a");
});

test("a value that was overtaken, skipped or forgotten never applies later", async () => {
  const drops = [
    (held: DeferredTable<string>) => held.acceptWhenCaughtUp("newer", 100),
    async (held: DeferredTable<string>) => assert.equal(await held.skipIfCaughtUp(100), true),
    (held: DeferredTable<string>) => held.forget(),
  ];
  for (const drop of drops) {
    const here = log();
    const held = new DeferredTable<string>(here, new PassingClock());
    await held.acceptWhenCaughtUp("old", 150);
    await drop(held);
    here.writtenOffset = 150;
    assert.equal(await held.acceptWhenCaughtUp("ahead", 200), undefined);
  }
});

test("the log is waited for 200 ms at most and not at all if it is there, and is flushed before a skip", async () => {
  const clock = new PassingClock();
  let flushCount = 0;
  const held = new DeferredTable({ writtenOffset: 100, flush: async () => void flushCount++ }, clock);
  assert.deepEqual([await held.skipIfCaughtUp(100), clock.monotonicMs(), flushCount], [true, 0, 1]);
  assert.deepEqual([await held.skipIfCaughtUp(101), clock.monotonicMs(), flushCount], [false, 200, 1]);
});
