// SPDX-License-Identifier: Apache-2.0
/** What a new master reads before it delivers its first timed message. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { DueSpans } from "../../../../src/broker/schedule/due_spans.ts";
import { Timers } from "../../../../src/broker/schedule/timers.ts";
import { BrokerParts, TIMER_SLOTS } from "../../../harness/broker_parts.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { turns } from "../../../harness/until.ts";

const START_MS = 1_700_000_000_000;
const FILE = "/slave/rmq/timer_history.json";

/** A master, and the timers of a slave that shares its log. */
class Pair {
  readCount = 0;
  slave: Timers;

  constructor(readonly master: BrokerParts) {
    for (const path of ["/slave", "/slave/config", "/slave/rmq"]) master.files.makeDirectory(path);
    for (const topic of ["old", "T"]) master.createTopic(topic, 1);
    const readMessage = master.store.readMessage.bind(master.store);
    master.store.readMessage = (offset) => {
      this.readCount++;
      return readMessage(offset);
    };
    master.timers.start();
    this.slave = this.open(true);
  }

  open(isSlave: boolean): Timers {
    const { store, files, clock, topics, durability, unreadable, settings } = this.master;
    return new Timers({
      store,
      files,
      clock,
      unreadable,
      isSlave,
      settings: () => settings,
      storeDirectory: "/slave",
      slotCount: TIMER_SLOTS,
      hasTopic: (topic) => topics.has(topic),
      append: (draft) => store.append(draft),
      carrying: { mark: { offset: 0 } as never, hasLaterRoll: () => assert.fail() },
      whenStored: (endOffset, settle) => durability.when(endOffset, true, settle),
    });
  }

  async send(topic: string, body: string, dueMs: number): Promise<void> {
    const properties = { TIMER_DELIVER_MS: String(START_MS + dueMs) };
    assert.equal((await this.master.send({ topic, body, properties })).code, 0);
  }

  async passUntil(isDone: () => boolean): Promise<void> {
    while (!isDone()) {
      this.master.clock.advance(100);
      await turns(50);
    }
  }
}

/**
 * Two messages are pending at the failover: one older than the whole history, and one newer.
 * @returns how many messages the new master reads until both are delivered
 */
async function readsAfterFailover(historyCount: number, meanwhile = (_: BrokerParts) => {}): Promise<number> {
  const pair = new Pair(await BrokerParts.open({ clock: new ManualClock(START_MS) }));
  const { master } = pair;
  const { store, clock } = master;
  try {
    await pair.send("T", "oldest", 30_000);
    await Promise.all(
      Array.from({ length: historyCount }, (_, at) => pair.send("old", "x", 1000 + at % 3 * 1000)),
    );
    await pair.send("T", "newest", 29_000);
    await pair.passUntil(() => store.maxOffset("old", 0) === historyCount && clock.nowMs() > START_MS + 5000);
    await master.timers.stop();
    pair.slave.copy.adoptCheckpoint(master.timers.checkpoint()!);
    const copiedMs = clock.nowMs();
    await pair.passUntil(() => clock.nowMs() >= copiedMs + 1000);
    await pair.slave.close();
    meanwhile(master);

    pair.readCount = 0;
    const elected = pair.open(false);
    elected.start();
    await pair.passUntil(() => clock.nowMs() > START_MS + 31_000);
    const { readCount } = pair;
    await elected.stop();
    await elected.close();
    assert.deepEqual(await master.bodies("T"), ["newest", "oldest"]);
    assert.equal(store.maxOffset("old", 0), historyCount);
    return readCount;
  } finally {
    await master.close();
  }
}

test("a new master reads no more with a hundred times the history", { timeout: 120_000 }, async () => {
  const [young, aged] = [await readsAfterFailover(256), await readsAfterFailover(25_600)];
  assert.equal(aged, young);
  assert.ok(aged < 10, `${aged} reads`);
});

test(
  "a history file that is damaged, or is of another log, is not trusted",
  { timeout: 120_000 },
  async () => {
    const damages = [[/"mark":"/, '"mark":"1'], [/,0,1,/, ",1,1,"], [/\}$/, ""]] as const;
    for (const [pattern, replacement] of damages) {
      const reads = await readsAfterFailover(300, ({ files }) => {
        files.replace(
          FILE,
          Buffer.from(Buffer.from(files.read(FILE)).toString().replace(pattern, replacement)),
        );
      });
      assert.ok(reads > 300, `${pattern}: ${reads} reads`);
    }
  },
);

test("merged spans never skip a pending message", () => {
  const random = new SeededRandom(1);
  const spans = new DueSpans(16);
  const dueTimes: number[] = [];
  for (let nowMs = 0; nowMs < 2000; nowMs++) {
    dueTimes.push(nowMs + random.between(0, random.next() < 0.05 ? 500 : 10));
    spans.add(nowMs, nowMs + 1, dueTimes[nowMs]);
    if (random.next() > 0.03) continue;
    spans.dropDue(nowMs);
    const restored = DueSpans.fromNumbers(spans.toNumbers());
    for (const [offset, dueMs] of dueTimes.entries()) {
      if (dueMs >= nowMs) assert.equal(restored.next(offset, nowMs), offset);
    }
  }
  assert.ok(spans.next(0, 2000) > 1000);
});
