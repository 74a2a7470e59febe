// SPDX-License-Identifier: Apache-2.0
/**
 * The requests between a mirror and the masters of its target, only in rmq. A *link* is all that one target master
 * keeps about one broker set of a source. A *stream* is a link's copy of one queue.
 */
import { bool, header, int, long, MalformedError, optional, text } from "../header.ts";
import { type Json, parseJsonObject } from "../java_json.ts";
import { asArray, asBoolean, asInteger, asObject, asText, asTextList } from "./json_fields.ts";

/** A mirror that stays silent for this long loses its link to one that stands by. */
export const MIRROR_LEASE_MS = 10_000;
/** The key of a broker's runtime table that counts its links. It is absent without any. */
export const MIRROR_COUNT = "mirrorCount";
/** The lowest limit on a mirror's reads. */
export const MIN_MIRROR_BYTES_PER_SECOND = 1024;
/** A target that is further behind is reported. */
export const MIRROR_LATE_MS = 60_000;

/**
 * The attribute of a topic that takes no sends: on the target before a cutover, and on the source after it. `perm`
 * alone only keeps the topic out of producers' routes, which they refresh every 30 s.
 */
export const MIRROR_CLOSED = "mirror.closed";

/** On a group that a mirror has created, it names the source. The group's settings follow those there until the cutover. */
export const MIRROR_FOLLOWS = "mirror.follows";

export function isClosedByMirror({ attributes }: { attributes: ReadonlyMap<string, string> }): boolean {
  return attributes.get(MIRROR_CLOSED) === "true";
}

export interface LinkName {
  /** The name that the mirror calls its source by. */
  readonly source: string;
  readonly sourceBroker: string;
}

/** Recognizes the last message that was read, in case the source loses it and uses its offset again. */
export interface LastRead {
  readonly offset: number;
  readonly bornMs: number;
  readonly bodyCrc: number;
  readonly storeMs: number;
}

export interface Stream {
  readonly topic: string;
  readonly queueId: number;
  /** -1 for a queue in which messages wait for their time. */
  readonly targetQueueId: number;
  /** The source's offset of the next message to copy. */
  next: number;
  last?: LastRead | undefined;
  /** The target's offset after the last copy. */
  targetNext: number;
  /** From these offsets on, the copies are in the order of their source offsets. */
  sourceStart: number;
  targetStart: number;
  /** The starts before each rewind, oldest first. */
  formerStarts?: readonly Start[];
  /** The source had stored all before `sourceStart` by this time. */
  startMs: number;
  /** The end of the source's queue when the stream began. The link holds no waiting record for what lies before. */
  readonly backlogEnd: number;
  /** A retry topic must be read again, because the retries of further topics are wanted. */
  isOutdated?: boolean;
  /** The end of the target's queue at the cutover. */
  cutOffset?: number;
  /** On the way back: the end of the target's log when the stream began. See `handedOverTest`. */
  readonly handedOverOffset?: number | undefined;
  /**
   * On the way back: messages that the target had delivered itself, and that were therefore not copied. They lie
   * before `sourceEnd` in the source's queue, and from `targetStart` on in the target's.
   */
  ownDeliveries?: { readonly sourceEnd: number; readonly targetStart: number };
  /** Messages that the source deleted before they were copied. */
  missedCount: number;
  /** How often the source has lost messages that were already copied. */
  rewindCount: number;
}

export type Start = Pick<Stream, "sourceStart" | "targetStart">;

/** How far the source has delivered its delayed and timed messages. */
export interface WaitingProgress {
  /** By queue id, which is the delay level less one. */
  readonly delayOffsets: readonly number[];
  readonly timerOffset: number;
  readonly timerReadMs: number;
}

export interface Link extends LinkName {
  /** Unique on its master. */
  readonly number: number;
  /** Grows with each change of direction. */
  readonly generation: number;
  readonly startedMs: number;
  /** Names, in which `*` stands for any text. */
  topics: readonly string[];
  /** Topics that the mirror may not write here. It passes over their retries and waiting messages. */
  withheldTopics?: readonly string[];
  /** All that the source had stored at this time is on the target. */
  completeMs?: number;
  progress?: WaitingProgress;
  /** All broker sets of the source, as last seen. */
  sourceSets?: readonly string[];
  cutOverMs?: number;
  /** Whether a cutover has finished, after which no group is moved. */
  hasMovedGroups?: boolean;
  /** Whether a cutover has stopped the source, copied all of it and opened the target. */
  isDrained?: boolean;
  /** Where the waiting messages of this generation begin in their private queue. */
  heldOffset: number;
  /** The waiting messages before this offset of their private queue are scheduled, or need not be. */
  releasedOffset: number;
  /** During a release: the end of the timer topic at its start. */
  releaseTimerOffset?: number | undefined;
}

export interface LinkStatus extends Link {
  readonly streams: readonly Stream[];
  readonly isRunning: boolean;
  /** As the mirror last reported them. */
  readonly lagCount: number | undefined;
  readonly problems: readonly string[];
  /** Zero after the cutover. */
  readonly lagMs: number;
  readonly followingGroups: readonly string[];
  /** Groups that consume on the target, and are not moved. */
  readonly ownGroups: readonly string[];
}

export interface StreamRequest {
  readonly topic: string;
  readonly queueId: number;
  /** Where a new stream starts. */
  readonly from: number;
  readonly end: number;
  /** When mirroring back: the queue of the target that this one was copied from. */
  readonly homeQueueId?: number | undefined;
}

export interface GroupPosition {
  readonly group: string;
  readonly topic: string;
  /** Queue id and offset are the source's. `homeOffset` is the target's, for a message that has come from there. */
  readonly offsets: readonly (readonly [queueId: number, offset: number, homeOffset?: number])[];
}

export interface Opening {
  readonly action: "open";
  readonly streams: readonly StreamRequest[];
  /** When the source had these queues. */
  readonly timeMs: number;
  readonly progress: WaitingProgress;
}

export type MirrorChange =
  /** Takes the link, or creates it. A higher generation starts it anew. */
  | { action: "claim"; topics: readonly string[]; generation: number; isForced: boolean }
  | { action: "renew"; lagCount: number; problems: readonly string[] }
  | { action: "leave" }
  | Opening
  /** Adds to `withheldTopics`. A topic leaves that list when it is opened. */
  | { action: "withhold"; topic: string }
  /** Gives groups that the link does not know yet a position before all copies. */
  | { action: "introduce"; groups: readonly GroupPosition[] }
  | {
    action: "checkpoint";
    groups: readonly GroupPosition[];
    completeMs: number;
    progress: WaitingProgress;
    sourceSets: readonly string[];
  };

export interface Opened {
  readonly streams: readonly Stream[];
  /** The topics that can't be mirrored, with the reason. */
  readonly refused: readonly (readonly [topic: string, reason: string])[];
}

export interface Released {
  readonly scheduledCount: number;
  /** Copies of waiting messages that had expired from the target's log. Most were delivered long before. */
  readonly expiredCount: number;
}

/** Which link a request is about, and which mirror process sends it. */
const OF_LINK = { source: text, sourceBroker: text, owner: text };

export const mirrorRequest = header(OF_LINK);
export const cutOverRequest = header({ ...OF_LINK, isDrained: bool });

/** The body holds records as the source has stored them. */
export const appendMirroredRequest = header({
  ...OF_LINK,
  topic: text,
  queueId: int,
  /** The request fails unless the stream is here. */
  from: long,
  next: long,
  missedCount: long,
  /** The source has lost messages, and `next` is where its new ones begin. */
  isRewind: bool,
  /** For waiting messages: the delay of their level, or the length of a timer slot. */
  delayMs: long,
  lastOffset: optional(long),
  lastBornMs: long,
  lastBodyCrc: long,
  lastStoreMs: long,
});

export function missedCountOf({ streams }: Pick<LinkStatus, "streams">): number {
  return streams.reduce((sum, { missedCount }) => sum + missedCount, 0);
}

/** The source's sets that no mirror has reached. @param links those of one source */
export function unlinkedSetsOf(links: readonly Link[]): string[] {
  const latest = links.toSorted((a, b) => (a.completeMs ?? 0) - (b.completeMs ?? 0)).at(-1);
  return latest?.sourceSets?.filter((name) => !links.some(({ sourceBroker }) => sourceBroker === name)) ?? [];
}

export const isTopicPattern = (text: string) => /^[|a-zA-Z0-9_*-]+$/.test(text);

export function matcherOf(patterns: readonly string[]): (topic: string) => boolean {
  const all = patterns.map((pattern) => pattern.split("*"));
  return (topic) => all.some((parts) => hasParts(topic, parts));
}

function hasParts(name: string, parts: readonly string[]): boolean {
  if (parts.length === 1) return name === parts[0];
  if (!name.startsWith(parts[0])) return false;
  let at = parts[0].length;
  for (const part of parts.slice(1, -1)) {
    const found = name.indexOf(part, at);
    if (found === -1) return false;
    at = found + part.length;
  }
  return name.slice(at).endsWith(parts.at(-1)!);
}

/** @throws MalformedError */
export function decodeMirrorChange(body: Uint8Array | null): MirrorChange {
  const object = parseJsonObject(body);
  const { action } = object;
  switch (action) {
    case "claim":
      return {
        action,
        topics: asTextList(object.topics),
        generation: count(object.generation),
        isForced: asBoolean(object.isForced, false),
      };
    case "renew":
      return { action, lagCount: count(object.lagCount), problems: asTextList(object.problems) };
    case "leave":
      return { action };
    case "open":
      return {
        action,
        streams: asArray(object.streams).map(streamRequestOf),
        timeMs: count(object.timeMs),
        progress: progressOf(object.progress),
      };
    case "withhold":
      return { action, topic: asText(object.topic, "") };
    case "introduce":
      return { action, groups: asArray(object.groups).map(positionOf) };
    case "checkpoint":
      return {
        action,
        groups: asArray(object.groups).map(positionOf),
        completeMs: count(object.completeMs),
        progress: progressOf(object.progress),
        sourceSets: asTextList(object.sourceSets),
      };
    default:
      throw new MalformedError("the action of a mirror is unknown");
  }
}

function progressOf(json: Json | undefined): WaitingProgress {
  const { delayOffsets, timerOffset, timerReadMs } = asObject(json);
  return {
    delayOffsets: asArray(delayOffsets).map(count),
    timerOffset: count(timerOffset),
    timerReadMs: count(timerReadMs),
  };
}

function streamRequestOf(json: Json): StreamRequest {
  const { topic, queueId, from, end, homeQueueId } = asObject(json);
  return {
    topic: asText(topic, ""),
    queueId: count(queueId),
    from: count(from),
    end: count(end),
    homeQueueId: homeQueueId === undefined ? undefined : count(homeQueueId),
  };
}

function positionOf(json: Json): GroupPosition {
  const { group, topic, offsets } = asObject(json);
  return {
    group: asText(group, ""),
    topic: asText(topic, ""),
    offsets: asArray(offsets).map(asArray).map(([queueId, offset, home]) =>
      home === undefined ? [count(queueId), count(offset)] : [count(queueId), count(offset), count(home)]
    ),
  };
}

function count(json: Json | undefined): number {
  const value = asInteger(json, -1);
  if (value < 0 || !Number.isSafeInteger(value)) {
    throw new MalformedError("a mirror has sent an invalid number");
  }
  return value;
}
