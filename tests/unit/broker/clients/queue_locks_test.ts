// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { JsonFile } from "../../../../src/broker/state/json_file.ts";
import { QueueLocks } from "../../../../src/broker/clients/queue_locks.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";

const queue = (queueId: number, topic = "t", brokerName = "b") => ({ brokerName, queueId, topic });

function setUp(maxLocks?: number) {
  const clock = new ManualClock();
  return { clock, locks: new QueueLocks({ clock, maxLocks }) };
}

describe("QueueLocks", () => {
  test("give a queue to the first client of a group", () => {
    const { locks } = setUp();
    assert.deepEqual(locks.lock("g", "c1", [queue(0), queue(1)]), [queue(0), queue(1)]);
    assert.deepEqual(locks.lock("g", "c2", [queue(1), queue(2)]), [queue(2)]);
    assert.deepEqual(locks.lock("g", "c1", [queue(0), queue(2)]), [queue(0)]);
  });

  test("tell groups, topics and brokers apart", () => {
    const { locks } = setUp();
    locks.lock("g", "c1", [queue(0)]);
    assert.equal(locks.lock("other", "c2", [queue(0)]).length, 1);
    assert.equal(locks.lock("g", "c2", [queue(0, "other")]).length, 1);
    assert.equal(locks.lock("g", "c2", [queue(0, "t", "other")]).length, 1);
    assert.equal(locks.lock("g", "c2", [queue(0)]).length, 0);
  });

  test("give a queue to another client 60 s after it was last refreshed", () => {
    const { locks, clock } = setUp();
    locks.lock("g", "c1", [queue(0)]);
    clock.advance(40_000);
    locks.lock("g", "c1", [queue(0)]);
    clock.advance(60_000);
    assert.deepEqual(locks.lock("g", "c2", [queue(0)]), []);
    clock.advance(1);
    assert.deepEqual(locks.lock("g", "c2", [queue(0)]), [queue(0)]);
    assert.deepEqual(locks.lock("g", "c1", [queue(0)]), []);
  });

  test("let only the owner unlock a queue", () => {
    const { locks } = setUp();
    locks.lock("g", "c1", [queue(0)]);
    locks.unlock("g", "c2", [queue(0)]);
    locks.unlock("nobody", "c1", [queue(0)]);
    assert.deepEqual(locks.lock("g", "c2", [queue(0)]), []);
    locks.unlock("g", "c1", [queue(0), queue(7)]);
    assert.deepEqual(locks.lock("g", "c2", [queue(0)]), [queue(0)]);
  });

  test("say whether a group consumes in order", () => {
    const { locks, clock } = setUp();
    assert.equal(locks.hasLiveLock("g"), false);
    locks.lock("g", "c1", [queue(0)]);
    assert.equal(locks.hasLiveLock("g"), true);
    clock.advance(60_001);
    assert.equal(locks.hasLiveLock("g"), false);
    locks.lock("g", "c1", [queue(0)]);
    locks.unlock("g", "c1", [queue(0)]);
    assert.equal(locks.hasLiveLock("g"), false);
  });

  test("are bounded in number, and expired ones make room", () => {
    const { locks, clock } = setUp(2);
    assert.deepEqual(locks.lock("g", "c1", [queue(0), queue(1), queue(2)]), [queue(0), queue(1)]);
    clock.advance(50_000);
    locks.lock("g", "c1", [queue(1)]);
    clock.advance(20_000);
    assert.deepEqual(locks.lock("g", "c1", [queue(2)]), []);
    for (const _ of locks.removeExpired());
    assert.deepEqual(locks.lock("g", "c1", [queue(2), queue(3)]), [queue(2)]);
  });

  describe("after an orderly stop", () => {
    /** The locks after a restart, with c1 holding queue 0 before it. */
    function restartAfter(stoppedMs: number, damage = (_: MemoryFiles) => {}) {
      const clock = new ManualClock();
      const files = new MemoryFiles();
      files.makeDirectory("/rmq");
      const open = () => new QueueLocks({ clock, file: new JsonFile(files, clock, "/rmq/queue_locks.json") });
      const before = open();
      before.lock("g", "gone", [queue(1)]);
      clock.advance(60_000);
      before.lock("g", "c1", [queue(0)]);
      clock.advance(5000);
      before.keep();
      damage(files);
      clock.advance(stoppedMs);
      return { clock, locks: open(), open };
    }

    test("a lock lasts until its client would consider it lost", () => {
      const { clock, locks } = restartAfter(2000);
      assert.equal(locks.hasLiveLock("g"), true);
      assert.deepEqual(locks.lock("g", "c2", [queue(0), queue(1)]), [queue(1)]);
      clock.advance(28_000);
      assert.deepEqual(locks.lock("g", "c2", [queue(0)]), []);
      clock.advance(1);
      assert.deepEqual(locks.lock("g", "c2", [queue(0)]), [queue(0)]);
    });

    test("a second restart keeps a lock without extending it", () => {
      const { clock, locks, open } = restartAfter(2000);
      clock.advance(3000);
      locks.keep();
      clock.advance(1000);
      const again = open();
      clock.advance(24_000);
      assert.deepEqual(again.lock("g", "c2", [queue(0)]), []);
      clock.advance(1);
      assert.deepEqual(again.lock("g", "c2", [queue(0)]), [queue(0)]);
    });

    test("locks expire during a long downtime", () => {
      assert.deepEqual(restartAfter(30_000).locks.lock("g", "c2", [queue(0)]), [queue(0)]);
    });

    test("a lock released before the next stop stays free", () => {
      const { locks, open } = restartAfter(0);
      locks.unlock("g", "c1", [queue(0)]);
      locks.keep();
      assert.deepEqual(open().lock("g", "c2", [queue(0)]), [queue(0)]);
    });

    test("an unreadable file does not prevent locking", () => {
      const { locks } = restartAfter(0, (files) => files.replace("/rmq/queue_locks.json", Uint8Array.of(1)));
      assert.deepEqual(locks.lock("g", "c2", [queue(0)]), [queue(0)]);
    });
  });

  test("reject overlong names", () => {
    const { locks } = setUp();
    assert.deepEqual(locks.lock("g", "c1", [queue(0, "t".repeat(2000))]), []);
    assert.deepEqual(locks.lock("g".repeat(2000), "c1", [queue(0)]), []);
    assert.deepEqual(locks.lock("g", "c".repeat(2000), [queue(0)]), []);
  });
});
