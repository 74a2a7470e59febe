// SPDX-License-Identifier: Apache-2.0
/**
 * Copies one broker set, for as long as one connection to each side lasts. Any failure ends it, and its successor
 * asks the target where to go on.
 *
 * Queues are copied all the time. Besides, each round takes a survey of the source. Once the target has all that a
 * survey has seen, a *checkpoint* moves the groups, and records the time up to which the target is complete.
 */
import { randomUUID } from "node:crypto";
import { inParallel } from "../base/loop/in_parallel.ts";
import { serially } from "../base/loop/serially.ts";
import { type GroupPosition, type Link, matcherOf, type Stream } from "../protocol/bodies/mirror.ts";
import { originOfRecord } from "../protocol/message/copies.ts";
import { PropertyText } from "../protocol/message/properties.ts";
import type { MessageRecord } from "../protocol/message/record.ts";
import { isDlqTopic, isRetryTopic } from "../protocol/message/retry_topic.ts";
import { isUserTopic, isWaitingTopic } from "../protocol/topic_rules.ts";
import { pullRecords } from "../requests/messages.ts";
import { LinkApi } from "../requests/mirrors.ts";
import { type Budget, pause } from "./budget.ts";
import { Definitions, isInUse } from "./definitions.ts";
import { History, keyOf } from "./history.ts";
import { Opener } from "./opener.ts";
import type { Placement } from "./placement.ts";
import { QueueCopy } from "./queue_copy.ts";
import type { Line, Site } from "./site.ts";
import { type CopiedQueue, SourceOffsets } from "./source_offsets.ts";
import { type SourceQueue, type Survey, Surveyor } from "./survey.ts";
import { readingPermitted, readUnlisted } from "./reads.ts";

export const ROUND_MS = 1000;
const RENEW_MS = 2000;
const POLL_MS = 10;

/** What all sets of a mirror share. */
export class Mirror {
  /** Tells this process from others that mirror the same. */
  readonly owner = randomUUID();
  /** Two sets may add queues to one topic of one master. */
  readonly inOrder = serially();

  constructor(
    readonly from: Site,
    readonly to: Site,
    readonly topics: readonly string[],
    readonly budget: Budget,
    readonly report: (line: string) => void,
  ) {}
}

export class SetMirror {
  readonly api: LinkApi;
  /** How long the source took to answer the last survey. */
  surveyMs = 0;
  readonly #mirror: Mirror;
  readonly #target: Line;
  readonly #link: Link;
  readonly #surveyor: Surveyor;
  readonly #stopping = new AbortController();
  readonly #copies = new Map<string, QueueCopy>();
  readonly #history: History;
  readonly #opener: Opener;
  readonly #definitions: Definitions;
  /** Undefined if the source is Apache's. */
  readonly #sourceOffsets: SourceOffsets | undefined;
  readonly #introduced = new Set<string>();
  #sourceSets: readonly string[] = [];
  #refused = new Map<string, string>();
  #latest: Survey | undefined;
  /** The oldest survey without a checkpoint. */
  #pending: Survey | undefined;
  #checked: Survey | undefined;

  /** Undefined while another mirror copies the set. @param isForced takes the set from another mirror */
  static async start(
    mirror: Mirror,
    placement: Placement,
    isForced: boolean,
  ): Promise<SetMirror | undefined> {
    const { from, to, topics, owner } = mirror;
    const lines: Line[] = [];
    let copy: SetMirror | undefined;
    try {
      lines.push(await from.connect(placement.source));
      lines.push(await to.connect(placement.target));
      const [source, target] = lines;
      const surveyor = await Surveyor.of(source, matcherOf(topics));
      const api = new LinkApi(target, { source: from.name, sourceBroker: placement.source.name }, owner);
      const link = await api.claim({ topics, generation: placement.generation, isForced });
      copy = link && new SetMirror(placement, source, { mirror, target, api, link, surveyor });
      return copy;
    } finally {
      if (copy === undefined) lines.forEach((line) => line.close());
    }
  }

  private constructor(
    readonly placement: Placement,
    readonly source: Line,
    parts: { mirror: Mirror; target: Line; api: LinkApi; link: Link; surveyor: Surveyor },
  ) {
    this.api = parts.api;
    this.#mirror = parts.mirror;
    this.#target = parts.target;
    this.#link = parts.link;
    this.#surveyor = parts.surveyor;
    this.#history = new History(placement);
    this.#opener = new Opener(parts.api, parts.link);
    this.#definitions = new Definitions(
      parts.mirror.from.name,
      parts.target,
      parts.mirror.inOrder,
      this.isCutOver || placement.isOpen,
    );
    this.#sourceOffsets = placement.knowsMirrors
      ? new SourceOffsets(source, parts.mirror.to.name, parts.mirror.report)
      : undefined;
    this.#renew().catch((error) => this.#fail(error));
  }

  get isCutOver(): boolean {
    return this.#link.cutOverMs !== undefined;
  }

  /** Whether the last round has ended with a checkpoint of its own survey. */
  get isCaughtUp(): boolean {
    return this.#checked === this.#latest;
  }

  get lagCount(): number {
    const copies = [...this.#copies].filter(([key]) => !isWaitingTopic(key.split(" ")[0]));
    return copies.reduce((sum, [, { end, next }]) => sum + Math.max(0, end - next), 0);
  }

  /** The matching topics that are not mirrored. */
  get refusals(): string[] {
    return Array.from(this.#refused, ([topic, reason]) => `${topic} is not mirrored: ${reason}`);
  }

  get problems(): string[] {
    return [...this.refusals, ...this.#obstacles];
  }

  /** Why the target can't become complete. */
  get #obstacles(): string[] {
    return [
      ...this.#definitions.problems,
      ...this.#copies.values().flatMap(({ problem }) => problem ? [problem] : []),
    ];
  }

  /**
   * Takes a survey, and makes a checkpoint if one is possible within `waitMs`.
   * @returns the new survey @throws once the copy has failed
   */
  async round(waitMs = ROUND_MS): Promise<Survey> {
    const { signal } = this.#stopping;
    try {
      const survey = await this.#survey();
      this.#pending ??= survey;
      const pending = this.#pending;
      const endMs = performance.now() + waitMs;
      while (!this.#has(pending) && performance.now() < endMs && !signal.aborted) {
        await pause(POLL_MS, signal);
      }
      signal.throwIfAborted();
      if (!this.isCutOver) await this.#sourceOffsets?.commit(this.#copiedQueues);
      if (this.#has(pending)) await this.#checkpoint(this.#has(survey) ? survey : pending);
      return survey;
    } catch (error) {
      this.#fail(error);
      throw signal.reason;
    }
  }

  /** Resolves once the target has all that the source has now. @throws if a queue can't be read */
  async drain(): Promise<Survey> {
    const startMs = Date.now();
    this.#pending = undefined;
    for (const earlier = this.#checked; this.#checked === earlier || this.#checked!.timeMs < startMs;) {
      await this.round();
      const [problem] = this.#obstacles;
      if (problem !== undefined) throw new Error(problem);
    }
    return this.#checked!;
  }

  /** After a cutover, the source need not keep messages for this mirror. */
  async releaseSource(): Promise<void> {
    await this.#sourceOffsets?.remove(this.#copiedQueues);
  }

  get #copiedQueues(): CopiedQueue[] {
    return (this.#latest?.queues ?? []).flatMap((queue) => {
      const copy = this.#copies.get(keyOf(queue));
      return copy && isUserTopic(queue.topic)
        ? [{ topic: queue.topic, queueId: queue.queueId, next: copy.next }]
        : [];
    });
  }

  /** Lets a mirror that stands by take over at once. */
  async leave(): Promise<void> {
    for (const copy of this.#copies.values()) copy.stop();
    if (!this.#stopping.signal.aborted) await this.api.update({ action: "leave" }).catch(() => {});
    this.close();
  }

  close(): void {
    this.#fail(new Error("the mirror has stopped"));
  }

  #fail(error: unknown): void {
    this.#stopping.abort(error);
    for (const copy of this.#copies.values()) copy.stop();
    this.source.close();
    this.#target.close();
  }

  async #renew(): Promise<void> {
    const { signal } = this.#stopping;
    for (await pause(RENEW_MS, signal); !signal.aborted; await pause(RENEW_MS, signal)) await this.#tell();
  }

  async #tell(): Promise<void> {
    await this.api.update({ action: "renew", lagCount: this.lagCount, problems: this.problems });
  }

  async #survey(): Promise<Survey> {
    const copied = new Map(Array.from(this.#copies, ([key, { next }]) => [key, next]));
    const whole = await this.#surveyor.survey();
    const survey = { ...whole, queues: whole.queues.filter((queue) => this.#history.isInShare(queue)) };
    this.surveyMs = Date.now() - survey.timeMs;
    await this.#requireMasters();
    const queues = new Map(survey.queues.map((queue) => [keyOf(queue), queue]));
    for (const [key, copy] of this.#copies) {
      const queue = queues.get(key);
      if (queue === undefined) throw new Error(`the source no longer shows the queue ${key}`);
      if (queue.end < copied.get(key)!) copy.doubt();
      copy.end = Math.max(copy.end, queue.end);
    }
    // A survey whose queues have gone or shrunk would never be met.
    if (this.#pending?.queues.some((one) => (queues.get(keyOf(one))?.end ?? -1) < one.end)) {
      this.#pending = undefined;
    }
    const streams = await this.#open(survey);
    await this.#definitions.update(survey, streams);
    await this.#introduce(survey);
    for (const stream of streams.filter(({ topic }) => this.#definitions.has(topic))) {
      this.#startCopy(stream, queues.get(keyOf(stream))!);
    }
    this.#latest = survey;
    await this.#tell();
    return survey;
  }

  /** @returns the streams of the queues that are not being copied yet */
  async #open({ queues, refused, timeMs, progress, positions }: Survey): Promise<readonly Stream[]> {
    const fresh = queues.filter((queue) => !this.#copies.has(keyOf(queue)));
    const used = new Map(await this.#usedElsewhere(fresh));
    const streams = fresh.filter(({ topic }) => !used.has(topic)).map((one) => this.#history.requestFor(one));
    const opened = streams.length === 0
      ? undefined
      : await this.#opener.open({ streams, timeMs, progress }, positions);
    this.#refused = new Map([...refused, ...used, ...opened?.refused ?? []]);
    return opened?.streams ?? [];
  }

  async #introduce(survey: Survey): Promise<void> {
    const nameOf = ({ group, topic, offsets }: GroupPosition) => `${group} ${topic} ${offsets.length}`;
    const positions = survey.positions.filter((one) =>
      !this.#introduced.has(nameOf(one)) && !this.#refused.has(one.topic)
    );
    if (positions.length === 0) return;
    await this.api.update({ action: "introduce", groups: await this.#positionsOf({ ...survey, positions }) });
    for (const position of positions) this.#introduced.add(nameOf(position));
  }

  /** A replaced master may go on answering. A name server that does not answer is no reason to stop. */
  async #requireMasters(): Promise<void> {
    const { source, target } = this.placement;
    await Promise.all(
      ([[this.#mirror.from, source], [this.#mirror.to, target]] as const).map(async ([site, used]) => {
        const known = await site.masters().catch(() => undefined);
        if (used === source) this.#sourceSets = known?.names ?? this.#sourceSets;
        const master = known?.masters.find(({ name }) => name === used.name);
        if (master !== undefined && master.address !== used.address) {
          throw new Error(`${used.name} of ${site.name} has a new master`);
        }
      }),
    );
  }

  /** A topic that takes sends on another set of the target would be closed there, or mixed with the copies. */
  async #usedElsewhere(fresh: readonly SourceQueue[]): Promise<(readonly [topic: string, reason: string])[]> {
    const { target, link, isOpen } = this.placement;
    const known = new Set(link?.streams.map(({ topic }) => topic));
    const topics = [...new Set(fresh.map(({ topic }) => topic)).difference(known)].filter(isUserTopic);
    if (topics.length === 0 || isOpen) return [];
    const others = (await this.#mirror.to.masters()).masters.filter(({ name }) => name !== target.name);
    const used = await inParallel(
      others.flatMap((master) => topics.map((topic) => ({ master, topic }))),
      async ({ master, topic }) =>
        await isInUse(master, topic).catch(() => false)
          ? [[topic, `it has other messages on ${master.name} of the target; delete it there first`] as const]
          : [],
    );
    return used.flat();
  }

  async #positionsOf({ positions }: Survey): Promise<GroupPosition[]> {
    const mirrored = positions.filter(({ topic }) => !this.#refused.has(topic));
    return await inParallel(mirrored, (position) => this.#history.located(this.source, position));
  }

  #startCopy(stream: Stream, { delayMs, end, isUnlisted }: SourceQueue): void {
    const { budget, report, topics } = this.#mirror;
    const matches = matcherOf(topics);
    const isCopied = (topic: string) => matches(topic) && !this.#opener.isWithheld(topic);
    const history = this.#history;
    const isShared = !isUserTopic(stream.topic);
    const isWanted = (record: MessageRecord) =>
      history.isNew(record) && (!isShared || isOfTopics(record, isCopied));
    const copy = new QueueCopy({
      source: this.source,
      read: isRetryTopic(stream.topic)
        ? readingPermitted(() => this.#readsAllTopics)
        : isUnlisted && !this.placement.knowsMirrors
        ? readUnlisted
        : pullRecords,
      link: this.api,
      stream,
      budget,
      delayMs,
      isWanted: history.isWayBack || isShared ? isWanted : undefined,
      report: (line) => report(`${this.placement.source.name}: ${line}`),
    });
    copy.end = end;
    this.#copies.set(keyOf(stream), copy);
    if (!this.#stopping.signal.aborted) copy.run().catch((error) => this.#fail(error));
  }

  get #readsAllTopics(): boolean {
    return this.#copies.entries().every(([key, copy]) => !isUserTopic(key.split(" ")[0]) || copy.isReadable);
  }

  #has({ queues }: Survey): boolean {
    return queues.every((queue) =>
      this.#refused.has(queue.topic) || this.#copies.get(keyOf(queue))?.has(queue.end)
    );
  }

  async #checkpoint(survey: Survey): Promise<void> {
    // Apache counts a delivery a moment before its queue shows it, so the progress of an earlier survey is used.
    const { progress } = this.#checked ?? survey;
    const groups = await this.#positionsOf(survey);
    const sourceSets = this.#sourceSets;
    await this.api.update({ action: "checkpoint", groups, completeMs: survey.timeMs, progress, sourceSets });
    this.#checked = survey;
    this.#pending = undefined;
  }
}

/** For a retry or a waiting message. A retry that does not name its topic is copied. */
function isOfTopics({ topic, properties }: MessageRecord, matches: (topic: string) => boolean): boolean {
  const { origin } = originOfRecord(topic, new PropertyText(properties));
  return isRetryTopic(origin) || (!isDlqTopic(origin) && isUserTopic(origin) && matches(origin));
}
