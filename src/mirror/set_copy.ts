// SPDX-License-Identifier: Apache-2.0
/**
 * Copies one broker set, for as long as one connection to each side lasts. Any failure ends it, and its successor
 * asks the target where to go on.
 *
 * Queues are copied all the time. Besides, each round takes a survey of the source. Once the target has all that a
 * survey has seen, a *checkpoint* moves the groups, and records the time up to which the target is complete.
 */
import { randomUUID } from "node:crypto";
import { describeError } from "../admin/checks/sentences.ts";
import { serially } from "../base/loop/serially.ts";
import { type GroupPosition, type Link, matcherOf, type Stream } from "../protocol/bodies/mirror.ts";
import { originOfRecord } from "../protocol/message/copies.ts";
import { isMirrored } from "../protocol/message/mirror_mark.ts";
import { PropertyText } from "../protocol/message/properties.ts";
import type { MessageRecord } from "../protocol/message/record.ts";
import { isDlqTopic, isRetryTopic } from "../protocol/message/retry_topic.ts";
import { isUserTopic, isWaitingTopic } from "../protocol/topic_rules.ts";
import { LinkApi } from "../requests/mirrors.ts";
import { type Budget, pause } from "./budget.ts";
import { copyTopic, createGroups } from "./definitions.ts";
import type { Placement } from "./placement.ts";
import { QueueCopy } from "./queue_copy.ts";
import type { Line, Site } from "./site.ts";
import { type SourceQueue, type Survey, Surveyor } from "./survey.ts";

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

const keyOf = ({ topic, queueId }: { topic: string; queueId: number }) => `${topic} ${queueId}`;

export class SetCopy {
  readonly api: LinkApi;
  /** How long the source took to answer the last survey. */
  surveyMs = 0;
  readonly #mirror: Mirror;
  readonly #target: Line;
  readonly #link: Link;
  readonly #surveyor: Surveyor;
  readonly #stopping = new AbortController();
  readonly #copies = new Map<string, QueueCopy>();
  /** The streams by which the source's queues were filled from the target, if this is the way back. */
  readonly #earlier: ReadonlyMap<string, Stream & { sourceBroker: string }>;
  /** What the target has been told of each topic, group and position. */
  readonly #defined = new Map<string, string>();
  readonly #queueCounts = new Map<string, number>();
  #refused = new Map<string, string>();
  #latest: Survey | undefined;
  /** The oldest survey without a checkpoint. */
  #pending: Survey | undefined;
  #checked: Survey | undefined;

  /** Undefined while another mirror copies the set. @param isForced takes the set from another mirror */
  static async start(mirror: Mirror, placement: Placement, isForced: boolean): Promise<SetCopy | undefined> {
    const { from, to, topics, owner } = mirror;
    const lines: Line[] = [];
    let copy: SetCopy | undefined;
    try {
      lines.push(await from.connect(placement.source));
      lines.push(await to.connect(placement.target));
      const [source, target] = lines;
      const surveyor = await Surveyor.of(source, matcherOf(topics));
      const api = new LinkApi(target, { source: from.name, sourceBroker: placement.source.name }, owner);
      const link = await api.claim({ topics, generation: placement.generation, isForced });
      copy = link && new SetCopy(placement, source, { mirror, target, api, link, surveyor });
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
    this.#earlier = new Map(
      placement.earlier.flatMap(({ streams, sourceBroker }) =>
        streams.map((stream) =>
          [keyOf({ topic: stream.topic, queueId: stream.targetQueueId }), {
            ...stream,
            sourceBroker,
          }] as const
        )
      ),
    );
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
    const unheldCount = this.#latest?.unheldCount ?? 0;
    return [
      ...this.refusals,
      ...[...this.#copies.values()].flatMap(({ problem }) => problem ?? []),
      ...unheldCount > 0 ? [`${unheldCount} delayed messages can't be read before they are due`] : [],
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
      const problem = [...this.#copies.values()].find(({ problem }) => problem !== undefined)?.problem;
      if (problem !== undefined) throw new Error(problem);
    }
    return this.#checked!;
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
    const survey = await this.#surveyor.survey();
    this.surveyMs = Date.now() - survey.timeMs;
    await this.#requireMasters();
    const queues = new Map(survey.queues.map((queue) => [keyOf(queue), queue]));
    for (const [key, copy] of this.#copies) {
      const queue = queues.get(key);
      if (queue === undefined) throw new Error(`the source no longer shows the queue ${key}`);
      if (queue.end < copied.get(key)!) copy.doubt();
      copy.end = Math.max(copy.end, queue.end);
    }
    const fresh = survey.queues.filter((queue) => !this.#copies.has(keyOf(queue)));
    const { streams, refused } = fresh.length === 0
      ? { streams: [], refused: [] }
      : await this.api.open(fresh.map((queue) => this.#requestFor(queue)));
    this.#refused = new Map([...survey.refused, ...refused]);
    await this.#define(survey, streams);
    for (const stream of streams) this.#startCopy(stream, queues.get(keyOf(stream))!);
    this.#latest = survey;
    await this.#tell();
    return survey;
  }

  /** A replaced master may go on answering. A name server that does not answer is no reason to stop. */
  async #requireMasters(): Promise<void> {
    const { source, target } = this.placement;
    await Promise.all(
      ([[this.#mirror.from, source], [this.#mirror.to, target]] as const).map(async ([site, used]) => {
        const known = await site.masters().catch(() => undefined);
        const master = known?.masters.find(({ name }) => name === used.name);
        if (master !== undefined && master.address !== used.address) {
          throw new Error(`${used.name} of ${site.name} has a new master`);
        }
      }),
    );
  }

  /** On the way back, what the queue held at the cutover has come from the target. */
  #requestFor({ topic, queueId, start }: SourceQueue) {
    const earlier = this.#earlier.get(keyOf({ topic, queueId }));
    const isHome = earlier?.sourceBroker === this.placement.target.name;
    const from = Math.max(start, earlier?.cutOffset ?? 0);
    return { topic, queueId, from, homeQueueId: isHome ? earlier.queueId : undefined };
  }

  async #define({ topics, groups, positions }: Survey, opened: readonly Stream[]): Promise<void> {
    const isNew = (key: string, value = "") => {
      const known = this.#defined.get(key);
      this.#defined.set(key, value);
      return known !== value;
    };
    for (const { topic, targetQueueId } of opened) {
      this.#queueCounts.set(topic, Math.max(this.#queueCounts.get(topic) ?? 0, targetQueueId + 1));
    }
    for (const [topic, config] of topics) {
      const queueCount = this.#queueCounts.get(topic);
      if (queueCount === undefined || !isNew(`topic ${topic}`, `${queueCount} ${[...config.attributes]}`)) {
        continue;
      }
      const { isCutOver } = this;
      await this.#mirror.inOrder(() => copyTopic(this.#target, config, { queueCount, isCutOver })).catch(
        (cause) => {
          throw new Error(`can't create ${topic} on the target: ${describeError(cause)}`, { cause });
        },
      );
    }
    const newGroups = [...groups.values()].filter(({ groupName }) => isNew(`group ${groupName}`));
    if (newGroups.length > 0) await createGroups(this.#target, newGroups);
    const unknown = this.#movable(positions).filter(({ group, topic, offsets }) =>
      isNew(`position ${group} ${topic}`, String(offsets.length))
    );
    if (unknown.length > 0) await this.api.update({ action: "introduce", groups: unknown });
  }

  /** On the way back, a group that has not consumed what came from the target keeps its old position there. */
  #movable(positions: readonly GroupPosition[]): GroupPosition[] {
    return positions.filter(({ topic }) => !this.#refused.has(topic)).map(({ group, topic, offsets }) => ({
      group,
      topic,
      offsets: offsets.filter(([queueId, offset]) =>
        offset >= (this.#earlier.get(keyOf({ topic, queueId }))?.targetNext ?? 0)
      ),
    }));
  }

  #startCopy(stream: Stream, { delayMs, end }: SourceQueue): void {
    const { budget, report, topics } = this.#mirror;
    const matches = matcherOf(topics);
    const isWayBack = this.#earlier.size > 0;
    const isShared = !isUserTopic(stream.topic);
    const isWanted = (record: MessageRecord) =>
      !(isWayBack && isMirrored(record)) && (!isShared || isOfTopics(record, matches));
    const copy = new QueueCopy({
      source: this.source,
      link: this.api,
      stream,
      budget,
      delayMs,
      isWanted: isWayBack || isShared ? isWanted : undefined,
      report: (line) => report(`${this.placement.source.name}: ${line}`),
    });
    copy.end = end;
    this.#copies.set(keyOf(stream), copy);
    if (!this.#stopping.signal.aborted) copy.run().catch((error) => this.#fail(error));
  }

  #has({ queues }: Survey): boolean {
    return queues.every((queue) =>
      this.#refused.has(queue.topic) || this.#copies.get(keyOf(queue))?.has(queue.end)
    );
  }

  async #checkpoint(survey: Survey): Promise<void> {
    // Apache counts a delivery a moment before its queue shows it, so the progress of an earlier survey is used.
    const { progress } = this.#checked ?? survey;
    const groups = this.#movable(survey.positions);
    await this.api.update({ action: "checkpoint", groups, completeMs: survey.timeMs, progress });
    this.#checked = survey;
    this.#pending = undefined;
  }
}

/** For a retry or a waiting message. A retry that does not name its topic is copied. */
function isOfTopics({ topic, properties }: MessageRecord, matches: (topic: string) => boolean): boolean {
  const { origin } = originOfRecord(topic, new PropertyText(properties));
  return isRetryTopic(origin) || (!isDlqTopic(origin) && isUserTopic(origin) && matches(origin));
}
