// SPDX-License-Identifier: Apache-2.0
/** LOCATE_MESSAGES: finds messages by key or id in all topics, and tells what has become of each. */
import { onCluster, onGroup } from "../../access/access.ts";
import { onMessage } from "../../access/copies.ts";
import { Slices } from "../../base/loop/slices.ts";
import {
  type DeliveryState,
  type LocateRequest,
  locateRequest,
  MAX_DELIVERY_STATES,
  type Whereabouts,
  type WhereaboutsList,
} from "../../protocol/bodies/whereabouts.ts";
import { isCopyTopic } from "../../protocol/message/retry_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { isLightName } from "../../protocol/topic_name.ts";
import { isInternalTopic, isWaitingTopic, WAITING_TOPICS } from "../../protocol/topic_rules.ts";
import type { Request } from "../../remoting/request.ts";
import { groupsOf, outcomeOf } from "./delivery_states.ts";
import type { Diagnostics } from "./diagnostics.ts";
import {
  CopySearch,
  placeOf,
  type SearchRange,
  TIME_MARGIN_MS,
  type Trace,
  traceOf,
  tracesById,
  tracesByKey,
} from "./records.ts";
import { isRecall, waitingWhereabouts } from "./waiting.ts";

/** A later time can't be shown, and is as good as never. */
const MAX_DATE_MS = 8.64e15;

export async function locateMessages(diagnostics: Diagnostics, request: Request): Promise<WhereaboutsList> {
  await diagnostics.decisions.update();
  return await new Locating(diagnostics, request).run();
}

class Locating {
  readonly #diagnostics: Diagnostics;
  readonly #request: Request;
  readonly #query: LocateRequest;
  readonly #slices: Slices;
  readonly #copies: CopySearch;
  #isCut = false;

  constructor(diagnostics: Diagnostics, request: Request) {
    this.#diagnostics = diagnostics;
    this.#request = request;
    this.#query = locateRequest.decode(request.fields);
    this.#slices = new Slices(diagnostics.clock);
    const { key, physicalOffset } = this.#query;
    this.#copies = new CopySearch(diagnostics, physicalOffset === undefined ? key : undefined);
  }

  async run(): Promise<WhereaboutsList> {
    const { physicalOffset, topic = "" } = this.#query;
    const maxCount = Math.max(
      1,
      Math.min(this.#query.maxCount, this.#diagnostics.settings().indexQueryMaxCount),
    );
    const namesRecords = physicalOffset !== undefined || isCopyTopic(topic) || isWaitingTopic(topic);
    const hits = physicalOffset === undefined
      ? await this.#search(namesRecords)
      : this.#recordAt(physicalOffset);
    const found = new Map<number, Whereabouts>();
    for (const hit of hits.sort((a, b) => b.physicalOffset - a.physicalOffset)) {
      const others = await this.#othersOf(hit);
      const subject = this.#subjectOf(hit, others);
      const key = (namesRecords ? hit : subject).physicalOffset;
      if (found.has(key)) continue;
      if (found.size === maxCount) return { messages: [...found.values()].reverse(), isCut: true };
      const whereabouts = await this.#whereaboutsOf(subject, others);
      found.set(key, {
        ...whereabouts,
        named: namesRecords && key !== subject.physicalOffset ? placeOf(hit) : undefined,
      });
    }
    return { messages: [...found.values()].reverse(), isCut: this.#isCut };
  }

  /** The records with the id of `hit` in the topics where messages wait, and those that may be its original. */
  async #othersOf(hit: Trace): Promise<Trace[]> {
    const { origin, messageId, storedMs, physicalOffset } = hit;
    const find = (topics: readonly string[], range?: SearchRange) =>
      tracesById(this.#diagnostics, topics, messageId, range);
    const waiting = await find(WAITING_TOPICS);
    if (hit.group === undefined && hit.topic === origin) return waiting;
    const near = hit.group === undefined
      ? { fromMs: storedMs - TIME_MARGIN_MS }
      : { toMs: storedMs + TIME_MARGIN_MS, maxFound: 1 };
    let originals = hit.group !== undefined && this.#copies.knows(origin) ? [] : await find([origin], near);
    if (hit.group !== undefined && !originals.some((one) => one.physicalOffset < physicalOffset)) {
      originals = await this.#copies.find([origin], messageId, 0);
    }
    return [...waiting, ...originals].sort((a, b) => a.physicalOffset - b.physicalOffset);
  }

  #recordAt(physicalOffset: number): Trace[] {
    const { store } = this.#diagnostics;
    const record = store.readMessage(physicalOffset);
    if (record === undefined || !store.isQueued(record) || store.retention.hides(record)) return [];
    return [traceOf(record)].filter(this.#maySee);
  }

  async #search(namesRecords: boolean): Promise<Trace[]> {
    const { store, settings } = this.#diagnostics;
    const { key = "", topic: wanted } = this.#query;
    const all = () =>
      // Traces have the keys of the messages that they are about.
      store.topics().filter((topic) =>
        isWaitingTopic(topic) || !(isInternalTopic(topic) || isLightName(topic))
      );
    const hits: Trace[] = [];
    for (const topic of !wanted ? all() : namesRecords ? [wanted] : [wanted, ...WAITING_TOPICS]) {
      const traces = await tracesByKey(this.#diagnostics, topic, key, this.#query);
      const seen = traces.filter((one) =>
        (namesRecords || one.origin === (wanted || one.origin)) && this.#maySee(one)
      );
      this.#isCut ||= seen.length >= settings().indexQueryMaxCount;
      hits.push(
        ...seen.filter((trace) =>
          namesRecords || !(isRecall(trace) || this.#diagnostics.isHandedOver(trace))
        ),
      );
      if (this.#slices.isOver) await this.#slices.pause();
    }
    return hits;
  }

  readonly #maySee = (trace: Trace): boolean => {
    return this.#diagnostics.allows(
      this.#request,
      onMessage(trace, ["Sub", "Get"], this.#diagnostics.consumes),
    );
  };

  /**
   * The record that stands for the message of `hit`. A producer may send one id several times, so a copy belongs to
   * the last original before it, and a waiting record to the first one after it.
   */
  #subjectOf(hit: Trace, others: readonly Trace[]): Trace {
    const own = others.filter((one) =>
      one.origin === hit.origin && one.group === undefined && !isRecall(one)
    );
    const originals = own.filter(({ topic }) => topic === hit.origin);
    if (hit.group !== undefined) {
      const original = originals.findLast(({ physicalOffset }) => physicalOffset < hit.physicalOffset);
      return original !== undefined && this.#maySee(original) ? original : hit;
    }
    if (hit.topic === hit.origin) return hit;
    return originals.find(({ physicalOffset }) => physicalOffset > hit.physicalOffset) ?? own.at(-1) ?? hit;
  }

  async #whereaboutsOf(subject: Trace, others: readonly Trace[]): Promise<Whereabouts> {
    const diagnostics = this.#diagnostics;
    const { messageId, origin: topic, group: owner } = subject;
    if (owner === undefined && subject.topic !== topic) {
      return waitingWhereabouts(diagnostics, subject, others);
    }
    const groups = (owner === undefined ? groupsOf(diagnostics, subject) : [owner])
      .filter((group) => diagnostics.allows(this.#request, [onGroup(group, "Get", "Sub")]));
    const outcomes: DeliveryState[] = [];
    for (const group of groups.slice(0, MAX_DELIVERY_STATES)) {
      outcomes.push(await outcomeOf(diagnostics, subject, group, others, this.#copies));
      if (this.#slices.isOver) await this.#slices.pause();
    }
    const subscribers = owner === undefined ? await this.#mqttDeliveryStatesOf(subject) : [];
    return {
      messageId,
      topic,
      state: owner === undefined ? "stored" : "copy",
      place: placeOf(subject),
      expiresMs: subject.expiresMs <= MAX_DATE_MS ? subject.expiresMs : undefined,
      groups: [...outcomes, ...subscribers].slice(0, MAX_DELIVERY_STATES),
      hasMoreGroups: groups.length + subscribers.length > MAX_DELIVERY_STATES,
    };
  }

  async #mqttDeliveryStatesOf(
    { physicalOffset, topic, queueId, queueOffset }: Trace,
  ): Promise<DeliveryState[]> {
    const { protocols, settings, allows, decisions } = this.#diagnostics;
    const seesAll = allows(this.#request, [onCluster(settings().clusterName, "Get")]);
    const maySee = ({ group }: DeliveryState) =>
      seesAll || allows(this.#request, [onGroup(group, "Get", "Sub")]);
    const fields = { physicalOffset: String(physicalOffset) };
    const outcomes = await protocols.get("mqtt")?.administer?.(RequestCode.LOCATE_MESSAGES, fields) ?? [];
    return (outcomes as DeliveryState[]).filter(maySee).map((outcome) => {
      const { group, state } = outcome;
      const skip = decisions.of({ topic, group, queueId }).get(queueOffset);
      const isFinished = state === "acknowledged" || state === "passed";
      return skip !== undefined && isFinished ? { group, state: "skipped", timeMs: skip.timeMs } : outcome;
    });
  }
}
