// SPDX-License-Identifier: Apache-2.0
/**
 * Makes the target the cluster that producers use. Every step can be repeated. A repeated cutover copies what has
 * reached the source since, or what a lost source had not passed on, and moves no group.
 */
import { setTimeout } from "node:timers/promises";
import { randomUUID } from "node:crypto";
import { inParallel } from "../base/loop/in_parallel.ts";
import { rmqCommand } from "../base/text/command_line.ts";
import { type Released, unlinkedSetsOf } from "../protocol/bodies/mirror.ts";
import type { TopicExtrasList } from "../protocol/bodies/whereabouts.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { isUserTopic } from "../protocol/topic_rules.ts";
import { tryJson } from "../requests/ask.ts";
import { onlineGroup } from "../requests/groups.ts";
import { LinkApi } from "../requests/mirrors.ts";
import { consumeStats } from "../requests/offsets.ts";
import { Budget } from "./budget.ts";
import { closeTopic, openTopic } from "./definitions.ts";
import { place, shareCountOf } from "./placement.ts";
import { Mirror, SetMirror } from "./set_mirror.ts";
import { type PlacedLink, requireWhole, type Site, topicsOf } from "./site.ts";
import type { Survey } from "./survey.ts";

/** Java's consumers commit their offsets every 5 s, and a quiet broker saves acknowledgements within 10 s. */
const COMMIT_WAIT_MS = 11_000;
const POLL_MS = 250;

export interface CutOver extends Released {
  readonly topics: readonly string[];
  /** Undefined if a set has never caught up, or was never reached. */
  readonly completeMs: number | undefined;
  readonly movedGroups: readonly string[];
  readonly ownGroups: readonly string[];
  /** Groups whose consumers at the source had not finished. */
  readonly busyGroups: readonly string[];
  /** Transactions that were still open or abandoned; undefined if the source does not tell. */
  readonly openTransactionCount: number | undefined;
  /** Whether messages have reached the source after all was copied. */
  readonly hasLateMessages: boolean;
}

/** @throws Error unless `to` is a mirror of `source`, and all its sets answer */
export async function linksToCutOver(source: string, to: Site): Promise<readonly PlacedLink[]> {
  const { links } = requireWhole(await to.links(source));
  if (links.length > 0) return links;
  const command = rmqCommand`mirror run --from ${source} --to ${to.name}`;
  throw new Error(`${to.name} has no mirror of ${source}. Start one with \`${command} --topics …\`.`);
}

export interface CutOverOptions {
  /** How long producers and open transactions may take to end, once sends are stopped. */
  readonly waitMs: number;
  readonly report: (line: string) => void;
  readonly stopRequested: Promise<void>;
}

export async function cutOver(
  from: Site,
  to: Site,
  { waitMs, report, stopRequested }: CutOverOptions,
): Promise<CutOver> {
  const links = await linksToCutOver(from.name, to);
  const { masters } = requireWhole(await from.masters());
  const gone = links.find(({ link }) =>
    !link.isDrained && !masters.some(({ name }) => name === link.sourceBroker)
  );
  if (gone !== undefined) throw new Error(`${gone.link.sourceBroker} of ${from.name} has no master`);
  const topics = [...new Set(links.flatMap(({ link }) => link.topics))];
  const mirror = new Mirror(from, to, topics, new Budget(), report);
  const copies: SetMirror[] = [];
  const each = <T>(step: (copy: SetMirror) => Promise<T>) => Promise.all(copies.map(step));
  try {
    for (const source of masters) {
      for (let share = 0, count = await shareCountOf(source, to); share < count; share++) {
        copies.push((await SetMirror.start(mirror, await place(mirror, source, share, masters), true))!);
      }
    }
    void stopRequested.then(() => copies.forEach((copy) => copy.close()));
    report("catching up");
    await each((copy) => copy.drain());
    const refusals = new Set(copies.flatMap((copy) => copy.refusals));
    if (refusals.size > 0) throw new Error(`${[...refusals].join("; ")}. Mirror with other --topics.`);
    report(`stopping sends at ${from.name}; if this command fails from here on, repeat it`);
    const ends = await each((copy) => stopSource(copy, waitMs));
    await each((copy) => copy.drain());
    const released = await each((copy) => copy.api.cutOver(false));
    const opened = await openTarget(from.name, to, released);
    // The source goes on delivering its delayed messages, which the target drops. So only the target can tell.
    const copiedEnd = await copiedEndOf(from.name, to);
    await each((copy) => copy.drain());
    const hasLateMessages = await copiedEndOf(from.name, to) > copiedEnd;
    await each((copy) => copy.releaseSource());
    // This step is last, because it lets the opposite mirror begin, after which no repeat is possible.
    const late = await each((copy) => copy.api.cutOver(true));
    const counts = ends.filter((_, at) => copies[at].placement.share === 0).map(({ openCount }) => openCount);
    return {
      ...opened,
      scheduledCount: opened.scheduledCount + sum(late.map(({ scheduledCount }) => scheduledCount)),
      busyGroups: [...new Set(ends.flatMap(({ busyGroups }) => busyGroups))].sort(),
      openTransactionCount: counts.includes(undefined) ? undefined : sum(counts as number[]),
      hasLateMessages,
    };
  } finally {
    await each((copy) => copy.leave());
  }
}

export async function cutOverWithoutSource(source: string, to: Site): Promise<CutOver> {
  const owner = randomUUID();
  const released = await Promise.all((await linksToCutOver(source, to)).map(async ({ master, link }) => {
    const api = new LinkApi(master, link, owner);
    await api.claim({ topics: link.topics, generation: link.generation, isForced: true });
    const result = await api.cutOver(false);
    await api.update({ action: "leave" });
    return result;
  }));
  const opened = await openTarget(source, to, released);
  return { ...opened, busyGroups: [], openTransactionCount: undefined, hasLateMessages: false };
}

/** Makes the topics read-only, and waits for what is under way. */
async function stopSource(copy: SetMirror, waitMs: number) {
  const { source, placement } = copy;
  const stopped = new Set<string>();
  let startMs = performance.now();
  for (;; await setTimeout(POLL_MS)) {
    const survey = await copy.round(0);
    const topics = [...survey.topics.keys()].filter((topic) => isUserTopic(topic) && !stopped.has(topic));
    await inParallel(topics, (topic) => closeTopic(source, topic, placement.knowsMirrors));
    topics.forEach((topic) => stopped.add(topic));
    if (topics.length > 0) startMs = performance.now();
    const extras = await tryJson<TopicExtrasList>(source, RequestCode.GET_TOPIC_EXTRAS, {});
    const ofStopped = extras?.topics.filter(({ topic }) => stopped.has(topic));
    const openCount = ofStopped &&
      sum(ofStopped.map(({ undecided, abandoned = 0 }) => undecided + abandoned));
    const busyGroups = copy.isCutOver ? [] : await busyGroupsOf(copy, survey);
    // Apache stores what is sent to a read-only topic, so producers stop only when they next fetch its route.
    const mayStillStore = !placement.knowsMirrors || (ofStopped?.some((one) => one.undecided > 0) ?? true);
    const neededMs = mayStillStore ? waitMs : busyGroups.length > 0 ? Math.min(waitMs, COMMIT_WAIT_MS) : 0;
    if (topics.length === 0 && performance.now() - startMs >= neededMs) return { openCount, busyGroups };
  }
}

/** The groups that have messages left, and either consumers or acknowledgements that their offsets don't show yet. */
async function busyGroupsOf({ source }: SetMirror, { queues, positions }: Survey): Promise<string[]> {
  const ends = new Map(
    queues.map(({ topic, queueId, start, end }) => [`${topic} ${queueId}`, start < end ? end : 0]),
  );
  const behind = positions.filter(({ topic, offsets }) =>
    offsets.some(([queueId, offset]) => offset < ends.get(`${topic} ${queueId}`)!)
  );
  const busy = await inParallel(behind, async ({ group, topic, offsets }) => {
    if (await onlineGroup(source, group) !== undefined) return [group];
    const { offsetTable } = await consumeStats(source, group, topic);
    const saved = new Map(offsets.map(([queueId, offset]) => [queueId, offset]));
    return offsetTable.some(([{ queueId }, one]) => one.consumerOffset > saved.get(queueId)!) ? [group] : [];
  });
  return busy.flat();
}

async function openTarget(source: string, to: Site, released: readonly Released[]) {
  const links = await linksToCutOver(source, to);
  for (const placed of links) {
    await inParallel(topicsOf(placed), (topic) => openTopic(placed.master, topic));
  }
  const times = links.map(({ link }) => link.completeMs);
  const ownGroups = new Set(links.flatMap(({ link }) => link.ownGroups));
  return {
    topics: [...new Set(links.flatMap(topicsOf))].sort(),
    completeMs: times.includes(undefined) || unlinkedSetsOf(links.map(({ link }) => link)).length > 0
      ? undefined
      : Math.min(...times as number[]),
    movedGroups: [...new Set(links.flatMap(({ link }) => link.followingGroups)).difference(ownGroups)].sort(),
    ownGroups: [...ownGroups].sort(),
    scheduledCount: sum(released.map(({ scheduledCount }) => scheduledCount)),
    expiredCount: sum(released.map(({ expiredCount }) => expiredCount)),
  };
}

/** Grows with every message that is copied to an application's topic. */
async function copiedEndOf(source: string, to: Site): Promise<number> {
  const streams = (await linksToCutOver(source, to)).flatMap(({ link }) => link.streams);
  return sum(streams.filter(({ topic }) => isUserTopic(topic)).map(({ targetNext }) => targetNext));
}

function sum(counts: readonly number[]): number {
  return counts.reduce((total, count) => total + count, 0);
}
