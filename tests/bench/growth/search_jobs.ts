// SPDX-License-Identifier: Apache-2.0
/** Jobs that must cost what their answer costs, however many other messages a broker has. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import type { Broker } from "../../../src/admin/cluster.ts";
import {
  type LetterChoice,
  lettersOf,
  type LetterSource,
  pagesOf,
  withPlaces,
} from "../../../src/admin/messages/letter_selection.ts";
import type { WhereaboutsList } from "../../../src/protocol/bodies/whereabouts.ts";
import { topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { type AdminPeer, ask, askJson } from "../../../src/requests/ask.ts";
import { runtimeInfo } from "../../../src/requests/brokers.ts";
import { putTopic } from "../../../src/requests/topics.ts";
import { createTopic, keyed } from "../../unit/broker/dedup/steps.ts";
import { EXPIRING } from "../../unit/broker/retention/steps.ts";
import { type Sending, sendRequest } from "../../harness/requests.ts";
import type { Job } from "./jobs.ts";
import { groupAt, type Site, topicAt } from "./site.ts";

const TABLES = { topics: 1, groups: 1, topicsPerGroup: 1 };
const [TOPIC, GROUP] = [topicAt(0), groupAt(0)];
const LARGE_INDEX = ["maxHashSlotNum=50000", "maxIndexNum=2000000", "mappedFileSizeConsumeQueue=200000"];
const LISTED = 10;
const MAX_PAGE_LETTERS = 2048;
const STEP_MS = 250;
const MAX_STILL_MS = 3_600_000;
const idAt = (index: number) => `ID${String(index).padStart(30, "0")}`;

function send(peer: AdminPeer, sending: Sending) {
  const { code, fields, body } = sendRequest(sending);
  return ask(peer, code, fields, body!);
}

async function sendMany(peer: AdminPeer, count: number, at: (index: number) => Sending): Promise<void> {
  for (let first = 0; first < count; first += 500) {
    const length = Math.min(500, count - first);
    await Promise.all(Array.from({ length }, (_, index) => send(peer, at(first + index))));
  }
}

/** Lets time pass until a figure of the broker's runtime table is as wanted. */
async function settle(site: Site, peer: AdminPeer, name: string, isDone: (value: number) => boolean) {
  let [last, stillMs] = [NaN, 0];
  for (;;) {
    const value = Number((await runtimeInfo(peer)).get(name));
    if (isDone(value)) return;
    stillMs = value === last ? stillMs + STEP_MS : 0;
    last = value;
    assert.ok(stillMs < MAX_STILL_MS, `${name} stays at ${value}`);
    site.clock.advance(STEP_MS);
    await setTimeout(1);
  }
}

/** A broker with `size` dead letters, and then `LISTED` that are a second younger. */
async function withLetters(site: Site, size: number): Promise<LetterSource> {
  const broker = (await site.startBroker(TABLES, LARGE_INDEX))() as Broker;
  const topic = `%DLQ%${GROUP}`;
  await putTopic(broker, topicConfig(topic, { readQueueNums: 1, writeQueueNums: 1 }));
  await sendMany(broker, size, (index) => ({ topic, properties: { UNIQ_KEY: idAt(index) } }));
  site.clock.advance(1000);
  await sendMany(broker, LISTED, (index) => ({ topic, properties: { UNIQ_KEY: idAt(size + index) } }));
  return { broker, queueCount: 1 };
}

async function selectedIds(queue: LetterSource, choice: LetterChoice): Promise<string[]> {
  const [source] = await withPlaces([queue], choice);
  return await Array.fromAsync(lettersOf(source, choice), ({ message }) => message.messageId);
}

export const SEARCH_JOBS: readonly Job[] = [
  {
    name: "scheduled",
    operation: `list the ${LISTED} soonest timed messages`,
    unit: "later ones, and sooner ones of another topic",
    size: 600_000,
    // The timer log is searched in stretches of 1024 units.
    shortSize: 10_240,
    async prepare(site, size) {
      const peer = (await site.startBroker({ ...TABLES, topics: 2 }, LARGE_INDEX))();
      const dueIn = (seconds: number, index: number, topic = TOPIC) => ({
        topic,
        properties: { UNIQ_KEY: idAt(index), TIMER_DELAY_SEC: String(seconds) },
      });
      await sendMany(
        peer,
        size,
        (index) =>
          index % 2 === 0
            ? dueIn(86_400 + index % 3600, index)
            : dueIn(1800 + index % 600, index, topicAt(1)),
      );
      await sendMany(peer, LISTED + 1, (index) => dueIn(3600 + index, size + index));
      await settle(site, peer, "timerOffsetBehind", (count) => count === 0);
      return async () => {
        const fields = { topic: TOPIC, state: "scheduled", maxCount: String(LISTED) };
        const { messages } =
          (await askJson<WhereaboutsList>(peer, RequestCode.LIST_WAITING_MESSAGES, fields))!;
        assert.deepEqual(
          messages.map(({ messageId }) => messageId),
          Array.from({ length: LISTED }, (_, index) => idAt(size + index)),
        );
        return 1;
      };
    },
  },
  {
    name: "letters",
    operation: `select dead letters by a known and an unknown id, and ${LISTED} by their time`,
    unit: "dead letters",
    size: 100_000,
    shortSize: 1000,
    rounds: 50,
    async prepare(site, size) {
      const queue = await withLetters(site, size);
      const select = (choice: LetterChoice) => selectedIds(queue, choice);
      const fromMs = site.clock.nowMs();
      // The first search for an id that the index lacks reads every letter.
      await select({ group: GROUP, ids: ["unknown"] });
      return async () => {
        assert.deepEqual(await select({ group: GROUP, ids: ["unknown"] }), []);
        assert.deepEqual(await select({ group: GROUP, ids: [idAt(size - 1)] }), [idAt(size - 1)]);
        assert.equal((await select({ group: GROUP, fromMs })).length, LISTED);
        return 1;
      };
    },
  },
  {
    name: "all-letters",
    operation: "read a dead letter for `dlq resend --all`, a bounded page at a time",
    unit: "dead letters",
    size: 100_000,
    shortSize: 1000,
    async prepare(site, size) {
      const queue = await withLetters(site, size);
      return async () => {
        const pages = pagesOf(lettersOf(queue, { group: GROUP }));
        const lengths = await Array.fromAsync(pages, ({ length }) => length);
        assert.ok(Math.max(...lengths) <= MAX_PAGE_LETTERS, `pages of ${lengths}`);
        assert.equal(lengths.reduce((sum, length) => sum + length), size + LISTED);
        return size + LISTED;
      };
    },
  },
  {
    name: "find",
    operation: "find a key's 64 messages in a long retention",
    unit: "segments",
    size: 1000,
    shortSize: 40,
    async prepare(site, size) {
      const bucket = mkdtempSync(join(tmpdir(), "rmq-growth-"));
      site.onClose(() => rmSync(bucket, { recursive: true, force: true }));
      // Log files expire by their times on the disk.
      site.clock.advance(Date.now() + 86_400_000 - site.clock.nowMs());
      const tiered = [`tieredStoreUrl=${bucket}`, "tieredStoreFileReservedTime=8760"];
      const files = ["mappedFileSizeCommitLog=65536", "maxMessageSize=50000"];
      const peer = (await site.startBroker(TABLES, [...EXPIRING, ...LARGE_INDEX, ...tiered, ...files]))();
      const filler = { topic: TOPIC, body: "f".repeat(40_000) };
      await sendMany(peer, size, () => filler);
      await sendMany(
        peer,
        64,
        (index) => ({ topic: TOPIC, properties: { UNIQ_KEY: idAt(index), KEYS: "key" } }),
      );
      await settle(site, peer, "commitLogMinOffset", (offset) => offset >= (size - 1) * 65_536);
      return async () => {
        const fields = { topic: TOPIC, key: "key", maxCount: "64" };
        const { messages } = (await askJson<WhereaboutsList>(peer, RequestCode.LOCATE_MESSAGES, fields))!;
        assert.equal(messages.filter(({ groups }) => groups.length === 1).length, 64);
        return 1;
      };
    },
  },
  {
    name: "dedup-start",
    operation: "restart, and recognize a repeated send",
    unit: "messages of other topics",
    size: 500_000,
    shortSize: 5000,
    async prepare(site, size) {
      let connect = await site.startBroker(TABLES, LARGE_INDEX);
      // The clock runs while a stop flushes the log.
      await createTopic(connect(), "T", { "+dedup.window": "1h" });
      const first = await send(connect(), keyed("K", "once"));
      await sendMany(connect(), size, () => ({ topic: TOPIC, body: "x".repeat(1000) }));
      await site.restartBroker();
      return async () => {
        connect = await site.restartBroker();
        assert.deepEqual((await send(connect(), keyed("K", "once"))).fields, first.fields);
        return 1;
      };
    },
  },
];
