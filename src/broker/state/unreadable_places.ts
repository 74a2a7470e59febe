// SPDX-License-Identifier: Apache-2.0
/**
 * Decides when to skip an unreadable record of an internal queue, so that one bad sector does not block a
 * delay level, all timed messages or all transaction checks forever.
 *
 * A record is skipped only after repeated medium errors over a long time, while the disk still accepts
 * writes and no other member has a copy. Errors that may be transient are waited out. Each skip is first
 * recorded durably in `rmq/unreadable.json`.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { type Files, isMediumError } from "../../store/files/files.ts";
import { OwnFiles, ownPath } from "../../store/files/own_files.ts";
import { ENTRY_BYTES } from "../../store/queues/consume_queue.ts";
import { RepairPendingError } from "../../store/read/damage_guard.ts";
import { JsonFile } from "./json_file.ts";

const logger = getLogger(["rmq", "broker"]);

const MIN_TRIES = 10;
/** A controller reset or a multipath failover can take this long. */
const MIN_FAILING_MS = 60_000;
/** An older failure counts as unrelated. */
const FORGOTTEN_AFTER_MS = 600_000;
/** A failure this close after a skipped record shares its cause and its start time. */
const AREA_BYTES = 64 << 10;
const MAX_WATCHED = 256;
/** The file keeps only the most recent entries. */
const MAX_NOTED = 1000;

export interface UnreadablePlace {
  /** Describes the record; used as the subject of the log line. */
  readonly what: string;
  /** The file or queue. Offsets are compared only within the same one. */
  readonly of: string;
  /** The byte offset. */
  readonly at: number;
  /** The effect of skipping it, and the remedy. */
  readonly consequence: string;
}

export interface UnreadablePlacesOptions {
  files: Files;
  clock: Clock;
  storeDirectory: string;
  commitLogDirectory: string;
  store: { readonly refusal: unknown };
}

export class UnreadablePlaces {
  readonly #options: UnreadablePlacesOptions;
  readonly #file: JsonFile;
  #noted: unknown[];

  /** @throws ConfigFileError */
  constructor(options: UnreadablePlacesOptions) {
    this.#options = options;
    const { files, clock, storeDirectory } = options;
    const file = ownPath(storeDirectory, OwnFiles.unreadable);
    this.#file = new JsonFile(files, clock, file);
    this.#noted = this.#file.load(({ places }) => Array.isArray(places) ? places : []) ?? [];
    const count = this.#noted.length;
    if (count > 0) logger.warn("{count} unreadable records were skipped: see {file}", { count, file });
  }

  /** Creates the failure tracker for one reader. */
  watch(): PlaceWatch {
    return new PlaceWatch(this.#options.clock, (place, error) => this.#note(place, error));
  }

  /** @throws if the disk as a whole is failing, or the write fails */
  #note(place: UnreadablePlace, error: unknown): void {
    const { files, clock, commitLogDirectory, store } = this.#options;
    if (store.refusal !== undefined) throw new Error("the store is not writable");
    // Probes the device itself, bypassing the page cache.
    files.syncDirectory(commitLogDirectory);
    const { what, of, at } = place;
    const noted = { what, of, at, error: String(error), time: new Date(clock.nowMs()).toISOString() };
    const places = [...this.#noted, noted].slice(-MAX_NOTED);
    this.#file.write({ places });
    this.#noted = places;
  }
}

interface Failing {
  sinceMs: number;
  lastMs: number;
  tries: number;
}

export class PlaceWatch {
  readonly #clock: Clock;
  readonly #note: (place: UnreadablePlace, error: unknown) => void;
  #failing = new Map<string, Failing>();
  #givenUp: { of: string; at: number; sinceMs: number } | undefined;

  constructor(clock: Clock, note: (place: UnreadablePlace, error: unknown) => void) {
    this.#clock = clock;
    this.#note = note;
  }

  /** Reports a failed read. True means that it was recorded as unreadable and the reader should skip it. */
  givesUp(place: UnreadablePlace, error: unknown): boolean {
    if (!isMediumError(error) || error instanceof RepairPendingError) return false;
    const { of, at, what, consequence } = place;
    const key = `${at}@${of}`;
    const nowMs = this.#clock.monotonicMs();
    const failing = this.#countOf(key, place, nowMs);
    failing.tries++;
    failing.lastMs = nowMs;
    if (failing.tries < MIN_TRIES || nowMs - failing.sinceMs < MIN_FAILING_MS) return false;
    try {
      this.#note(place, error);
    } catch {
      // If writes fail too, the problem is not this sector.
      this.#failing.clear();
      return false;
    }
    this.#failing.delete(key);
    this.#givenUp = { of, at, sinceMs: failing.sinceMs };
    const seconds = Math.round((nowMs - failing.sinceMs) / 1000);
    logger.error(
      "{what} can't be read (at {at} of {of}: {error}), {tries} times in {seconds} s; {consequence}",
      { what, of, at, error, consequence, tries: failing.tries, seconds },
    );
    return true;
  }

  #countOf(key: string, { of, at }: UnreadablePlace, nowMs: number): Failing {
    const known = this.#failing.get(key);
    if (known !== undefined && nowMs - known.lastMs < FORGOTTEN_AFTER_MS) return known;
    const before = this.#givenUp;
    const isNear = before?.of === of && at > before.at && at - before.at <= AREA_BYTES;
    const failing = { sinceMs: isNear ? before.sinceMs : nowMs, lastMs: nowMs, tries: 0 };
    this.#failing.set(key, failing);
    if (this.#failing.size > MAX_WATCHED) this.#failing.delete(this.#failing.keys().next().value!);
    return failing;
  }
}

const LOST_RECORD = "skipping it so that later messages can proceed. " +
  "A slave, or a copy of the log file, may still have it: see docs/on-call/damaged-store.md";

/** A record of an internal topic. */
export function recordPlace(what: string, physicalOffset: number): UnreadablePlace {
  return { what, of: "the CommitLog", at: physicalOffset, consequence: LOST_RECORD };
}

/** The queue entry of an internal message, whose record may be intact. */
export function entryPlace(what: string, topic: string, queueId: number, offset: number): UnreadablePlace {
  return {
    what,
    of: `the ConsumeQueue of ${topic}, queue ${queueId}`,
    at: offset * ENTRY_BYTES,
    consequence: "skipping it so that later messages can proceed. " +
      "`rmq store verify --repair` rebuilds the queue: see docs/on-call/damaged-store.md",
  };
}

/** Locates an unreadable internal message: its record, or its queue entry if that is unreadable. */
export function placeOfMessage(
  store: { queueEntry(topic: string, id: number, offset: number): { physicalOffset: number } | undefined },
  what: string,
  topic: string,
  queueOffset: number,
  queueId = 0,
): UnreadablePlace {
  try {
    const entry = store.queueEntry(topic, queueId, queueOffset);
    if (entry !== undefined) return recordPlace(what, entry.physicalOffset);
  } catch {
    // The entry itself is unreadable.
  }
  return entryPlace(`the entry of ${what}`, topic, queueId, queueOffset);
}
