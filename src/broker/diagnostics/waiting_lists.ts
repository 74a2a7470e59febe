// SPDX-License-Identifier: Apache-2.0
/** GET_TOPIC_EXTRAS and LIST_WAITING_MESSAGES: the scheduled, undecided and abandoned messages of a topic. */
import { Slices } from "../../base/loop/slices.ts";
import {
  MAX_WAITING_LISTED,
  type TopicExtras,
  type TopicExtrasList,
  type Whereabouts,
  type WhereaboutsList,
} from "../../protocol/bodies/whereabouts.ts";
import { javaHashCode } from "../../protocol/message/java_string.ts";
import { Property } from "../../protocol/message/properties.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import { DLQ_PREFIX, isDlqTopic } from "../../protocol/message/retry_topic.ts";
import { refused } from "../../protocol/response_error.ts";
import type { Visibility } from "../../protocol/visibility.ts";
import { SCHEDULE_TOPIC } from "../../store/dispatch/queue_tags.ts";
import { messageAt } from "../queue_records.ts";
import { TIMER_TOPIC } from "../schedule/timer_request.ts";
import { HALF_QUEUE_ID, HALF_TOPIC } from "../transactions/half.ts";
import { letterCounts } from "./dead_letters.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { type Trace, traceOf, tracesById } from "./records.ts";
import { dueMsOf, isRecall, waitingWhereabouts } from "./waiting.ts";

/** The messages of all topics share a queue. A request searches it for this long. */
const MAX_SEARCH_MS = 2000;
const READ_COUNT = 32;

export async function topicExtras(
  diagnostics: Diagnostics,
  { topic: wanted }: { topic: string | undefined },
  visibility: Visibility,
): Promise<TopicExtrasList> {
  const { store, topics, timers, transactions, decisions, delayedCounts } = diagnostics;
  await Promise.all([decisions.update(), delayedCounts.update()]);
  const extras = new Map<string, TopicExtras>();
  const add = (kind: keyof TopicExtras, counts: Iterable<readonly [string, number]>) => {
    for (const [topic, count] of counts) {
      if (count <= 0 || topic !== (wanted || topic) || !topics.has(topic) || !visibility.showsTopic(topic)) {
        continue;
      }
      const known = extras.get(topic) ?? { scheduled: 0, undecided: 0, abandoned: 0, settled: 0 };
      extras.set(topic, { ...known, [kind]: known[kind] + count });
    }
  };
  add("scheduled", delayedCounts.counts);
  add("scheduled", timers.metrics()?.counts() ?? []);
  add("undecided", transactions.metrics.counts());
  add("abandoned", transactions.abandoned.counts());
  const letterTopics = (wanted ? [wanted] : store.topics()).filter(isDlqTopic);
  add(
    "settled",
    letterTopics.map((topic) => [topic, letterCounts(diagnostics, topic.slice(DLQ_PREFIX.length)).settled]),
  );
  return { topics: Array.from(extras, ([topic, counts]) => ({ topic, ...counts })) };
}

/** Scheduled messages come soonest first, and transactions in the order of their last checks. */
export function listWaiting(
  diagnostics: Diagnostics,
  { topic, state, maxCount }: { topic: string; state: string; maxCount: number },
): Promise<WhereaboutsList> {
  const search = new Search(diagnostics, topic, Math.max(1, Math.min(maxCount, MAX_WAITING_LISTED)));
  if (state === "scheduled") return search.scheduled();
  if (state === "undecided") return search.undecided();
  if (state === "abandoned") return search.abandoned();
  throw refused("the state must be scheduled, undecided or abandoned");
}

class Search {
  readonly #diagnostics: Diagnostics;
  readonly #topic: string;
  readonly #maxCount: number;
  readonly #slices: Slices;
  readonly #endMs: number;
  readonly #found: Whereabouts[] = [];
  #isCut = false;
  #isUnfinished = false;
  /** The due time from which no message can get into the list. */
  #latestMs = Infinity;

  constructor(diagnostics: Diagnostics, topic: string, maxCount: number) {
    this.#diagnostics = diagnostics;
    this.#topic = topic;
    this.#maxCount = maxCount;
    this.#slices = new Slices(diagnostics.clock);
    this.#endMs = diagnostics.clock.monotonicMs() + MAX_SEARCH_MS;
  }

  async scheduled(): Promise<WhereaboutsList> {
    await this.#findDelayed();
    await this.#findTimed();
    this.#keepSoonest();
    return this.#result();
  }

  async undecided(): Promise<WhereaboutsList> {
    const { store, transactions: { transactions }, isSlave } = this.#diagnostics;
    if (isSlave) throw refused("this broker is a slave: only its master knows the open transactions");
    const end = store.maxOffset(HALF_TOPIC, HALF_QUEUE_ID);
    for await (const trace of this.#read(HALF_TOPIC, end, (offset) => transactions.nextOpen(offset, end))) {
      if (!transactions.isOpen(trace.queueOffset)) continue;
      if (this.#found.length === this.#maxCount) return { messages: this.#found, isCut: true };
      this.#found.push(waitingWhereabouts(this.#diagnostics, trace, []));
    }
    return this.#result();
  }

  abandoned(): Promise<WhereaboutsList> {
    const { abandoned } = this.#diagnostics.transactions;
    return abandoned.inTurn(async (table) => {
      for (const entry of table.entriesOf(this.#topic)) {
        if (this.#found.length === this.#maxCount) return { messages: this.#found, isCut: true };
        for (const { half } of await abandoned.readPage([entry])) {
          this.#found.push(waitingWhereabouts(this.#diagnostics, traceOf(half.record), []));
        }
        if (this.#slices.isOver) await this.#slices.pause();
      }
      return this.#result();
    });
  }

  #result(): WhereaboutsList {
    const isUnfinished = this.#isUnfinished;
    return { messages: this.#found, isCut: this.#isCut || isUnfinished, isUnfinished };
  }

  /** Call only if there is more to search. */
  #givesUp(): boolean {
    const isOver = this.#diagnostics.clock.monotonicMs() > this.#endMs;
    this.#isUnfinished ||= isOver;
    return isOver;
  }

  async #findDelayed(): Promise<void> {
    const { store, delayedCounts } = this.#diagnostics;
    this.#isUnfinished = !await delayedCounts.update();
    // Each level is in the order of its due times.
    for (const { queueId, offset } of delayedCounts.firstPlacesOf(this.#topic, this.#maxCount + 1)) {
      const record = await messageAt(store, SCHEDULE_TOPIC, queueId, offset);
      if (record !== undefined && !this.#diagnostics.isHandedOver(record)) {
        this.#found.push(waitingWhereabouts(this.#diagnostics, traceOf(record), []));
      }
      if (this.#slices.isOver) await this.#slices.pause();
    }
  }

  /** Messages that are not in the wheel yet, and all on a slave, are read in the order of their sends. */
  async #findTimed(): Promise<void> {
    const { store, timers } = this.#diagnostics;
    const { wheelEndOffset } = timers;
    const end = store.maxOffset(TIMER_TOPIC, 0);
    this.#keepSoonest();
    if (timers.nextPendingFrom(store.minOffset(TIMER_TOPIC, 0)) >= end) return;
    await this.#findInWheel();
    const nextFrom = (offset: number) => timers.nextPendingFrom(Math.max(offset, wheelEndOffset));
    for await (const trace of this.#read(TIMER_TOPIC, end, nextFrom)) await this.#addTimed(trace);
  }

  async #findInWheel(): Promise<void> {
    const { store, timers, settings } = this.#diagnostics;
    const beforeMs = () => this.#latestMs - settings().timerPrecisionMs;
    for (const unit of timers.unitsInWheel(javaHashCode(this.#topic), beforeMs)) {
      const record = unit && await store.fetchMessage(unit.physicalOffset, unit.messageBytes);
      if (record?.topic === TIMER_TOPIC) await this.#addTimed(traceOf(record));
      if (!this.#slices.isOver) continue;
      await this.#slices.pause();
      if (this.#givesUp()) return;
    }
  }

  async #addTimed(trace: Trace): Promise<void> {
    const diagnostics = this.#diagnostics;
    const dueMs = dueMsOf(diagnostics, trace);
    if (trace.origin !== this.#topic || isRecall(trace) || dueMs >= this.#latestMs) return;
    if (dueMs <= diagnostics.timers.deliveredUpToMs() || diagnostics.isHandedOver(trace)) return;
    if (this.#found.some(({ place }) => place.physicalOffset === trace.physicalOffset)) return;
    const others = await tracesById(diagnostics, [TIMER_TOPIC], trace.messageId);
    // A message that is due far ahead is stored again from time to time.
    const isRolled = others.some((one) =>
      rollsOf(one) > rollsOf(trace) && dueMsOf(diagnostics, one) === dueMs
    );
    const whereabouts = waitingWhereabouts(diagnostics, trace, others);
    if (isRolled || whereabouts.state !== "scheduled") return;
    this.#found.push(whereabouts);
    if (this.#found.length > this.#maxCount) this.#keepSoonest();
  }

  #keepSoonest(): void {
    this.#found.sort((a, b) => a.dueMs! - b.dueMs! || a.place.physicalOffset - b.place.physicalOffset);
    if (this.#found.splice(this.#maxCount).length === 0) return;
    this.#isCut = true;
    this.#latestMs = this.#found.at(-1)!.dueMs!;
  }

  /** The records of the wanted topic in a queue where messages wait. @param nextFrom skips what is done */
  async *#read(waitsIn: string, end: number, nextFrom: (offset: number) => number): AsyncGenerator<Trace> {
    const { store } = this.#diagnostics;
    for (let offset = nextFrom(store.minOffset(waitsIn, 0)); offset < end;) {
      if (this.#givesUp()) return;
      const { records, nextBeginOffset } = await store.getMessages(waitsIn, 0, offset, {
        maxCount: READ_COUNT,
      });
      const traces = decodeRecords(records).map(traceOf);
      yield* traces.filter(({ propertyMap }) => propertyMap.get(Property.REAL_TOPIC) === this.#topic);
      offset = nextFrom(Math.max(offset + 1, nextBeginOffset));
      if (this.#slices.isOver) await this.#slices.pause();
    }
  }
}

function rollsOf({ propertyMap }: Trace): number {
  return Number(propertyMap.get(Property.TIMER_ROLL_TIMES)) || 0;
}
