// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ResponseDelay } from "../../../src/remoting/response_delay.ts";
import { ManualClock } from "../../harness/manual_clock.ts";

describe("QuietTurn", () => {
  test("ends after a turn without input", () => {
    const turn = new ResponseDelay(new ManualClock());
    assert.deepEqual([1, 2, 4, 4].map((chunks) => turn.isOver(chunks)), [false, false, false, true]);
    assert.equal(turn.isOver(4), true, "an answer that was held back for long does not wait");
    assert.deepEqual([5, 5].map((chunks) => turn.isOver(chunks)), [false, true]);
  });

  test("ends after the maximum delay despite input, then restarts", () => {
    const clock = new ManualClock();
    const turn = new ResponseDelay(clock);
    const looks = [1, 2, 3, 4, 5, 6].map((chunks) => {
      const isOver = turn.isOver(chunks);
      clock.advance(1);
      return isOver;
    });
    assert.deepEqual(looks, [false, false, true, false, false, true]);
  });

  test("waits longer after a backlog, but only once", () => {
    const clock = new ManualClock();
    const turn = new ResponseDelay(clock);
    turn.onBacklog();
    const looks = [1, 2, 3, 4, 4, 4, 5, 5].map((chunks) => {
      const isOver = turn.isOver(chunks);
      clock.advance(1);
      return isOver;
    });
    assert.deepEqual(looks, [false, false, false, false, false, true, false, true]);
  });

  test("a peer that keeps sending is exempt from further long waits", () => {
    const clock = new ManualClock();
    const turn = new ResponseDelay(clock);
    let chunks = 0;
    const wait = () => {
      const startMs = clock.monotonicMs();
      while (!turn.isOver(++chunks)) clock.advance(1);
      return clock.monotonicMs() - startMs;
    };
    turn.onBacklog();
    assert.equal(wait(), 250);
    turn.onBacklog();
    assert.equal(wait(), 2);
    clock.advance(10_000);
    turn.onBacklog();
    assert.equal(wait(), 250);
  });
});
