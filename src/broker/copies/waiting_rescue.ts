// SPDX-License-Identifier: Apache-2.0
/**
 * Delayed, timed and half messages are in no tier, so they end with their log file. Just before a master deletes one,
 * this stores the retries whose originals outlast the log in their retry topic, ahead of their time. It counts the
 * other messages that wait in the file as lost.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { type Origin, originOfRecord, wasDeleted } from "../../protocol/message/copies.ts";
import type { WaitingTest } from "../../protocol/message/handed_over.ts";
import { parseProperties } from "../../protocol/message/properties.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { messageExpiryOf } from "../../protocol/message/time_to_live.ts";
import { draftOfRecord, realPlaceOf } from "../../store/record_draft.ts";
import { type MessageDraft, StoreRefusedError } from "../../store/types.ts";
import { toReadQueue } from "../schedule/due_messages.ts";
import type { CopyParts } from "./parts.ts";
import { searchesBefore, type Waiting, type WaitingSearch, type WaitingSources } from "./waiting_records.ts";

const logger = getLogger(["rmq", "broker"]);

/** Delivery goes on during the search, so this many messages are checked again at its end. */
const MAX_RECHECKED = 100_000;

/** Messages of one topic, or one group's retries of them, that were deleted while they waited. */
export interface WaitingLoss extends Origin {
  count: number;
}

export interface WaitingRescueOptions extends WaitingSources, Pick<CopyParts, "topics" | "deletedTopics"> {
  readonly clock: Clock;
  readonly isHandedOver: WaitingTest;
  /** A slave can't append. Its master has the same messages, and delivers them. */
  readonly isSlave: boolean;
  readonly onLost: (losses: readonly WaitingLoss[], isEarly: boolean) => void;
}

/** What the search of one log file has found. */
interface Findings {
  /** Whether retries can be stored. */
  readonly hasRoom: boolean;
  /** By group and topic. */
  readonly losses: Map<string, WaitingLoss>;
  readonly rechecks: { readonly loss: WaitingLoss; readonly hasEnded: Waiting["hasEnded"] }[];
  rescuedCount: number;
}

export class WaitingRescue {
  readonly #options: WaitingRescueOptions;
  /** The last rescued offset of each queue, so that a deletion that is tried again stores no retry twice. */
  #rescued = new Map<string, number>();
  /** The part of `#rescued` that is known to be written to the log. */
  #written = new Map<string, number>();
  /** Where the last rescued retry ends in the log. */
  #lastEndOffset = 0;
  /** Why retries that the current search has rescued were not written. */
  #failure: StoreRefusedError | undefined;
  #isStopped = false;

  constructor(options: WaitingRescueOptions) {
    this.#options = options;
    options.store.watchLogFiles((endOffset, isFull) => this.#beforeDeletion(endOffset, isFull));
    options.store.onLoss((fromOffset, error) => {
      if (fromOffset >= this.#lastEndOffset) return;
      this.#rescued = new Map(this.#written);
      this.#lastEndOffset = 0;
      this.#failure = error;
    });
  }

  stop(): void {
    this.#isStopped = true;
  }

  /**
   * Rejects, so that the file stays, if a retry can't be stored. With tiered storage, deleting is a full disk's only
   * way out, so there the retry is counted as lost.
   */
  async #beforeDeletion(endOffset: number, isFull: boolean): Promise<(isEarly: boolean) => void> {
    const { store, isSlave } = this.#options;
    if (isSlave) return () => {};
    try {
      return await this.#search(endOffset, true);
    } catch (error) {
      const lacksRoom = error instanceof StoreRefusedError && (isFull || error.reason === "DISK_FULL");
      if (!lacksRoom || store.tiers?.isLocal !== false) throw error;
      return await this.#search(endOffset, false);
    }
  }

  async #search(endOffset: number, hasRoom: boolean): Promise<(isEarly: boolean) => void> {
    const { store, clock, onLost } = this.#options;
    const findings: Findings = { hasRoom, losses: new Map(), rechecks: [], rescuedCount: 0 };
    this.#failure = undefined;
    const slices = new Slices(clock);
    for (const search of searchesBefore(this.#options, endOffset)) {
      for await (const waiting of untilUnreadable(search)) {
        this.#requireUnbroken();
        if (waiting?.hasEnded() === false) this.#examine(waiting, findings);
        if (slices.isOver) await slices.pause();
      }
    }
    const { losses, rechecks, rescuedCount } = findings;
    if (rescuedCount > 0) await store.flush();
    this.#requireUnbroken();
    if (rescuedCount > 0) {
      logger.warn("{rescuedCount} retries come early, because their log file is deleted", { rescuedCount });
    }
    for (const { loss, hasEnded } of rechecks) if (hasEnded()) loss.count--;
    return (isEarly) => onLost([...losses.values()].filter(({ count }) => count > 0), isEarly);
  }

  #requireUnbroken(): void {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#isStopped) throw new StoreRefusedError("SHUT_DOWN", "the broker stops, so its log files stay");
  }

  #examine({ record, hasEnded }: Waiting, findings: Findings): void {
    const { clock, topics, deletedTopics, isHandedOver } = this.#options;
    const properties = parseProperties(record.properties);
    const place = realPlaceOf(properties, record.topic);
    if (place === undefined || wasDeleted(record, deletedTopics.ends) || isHandedOver(record)) return;
    if (messageExpiryOf(properties, record) <= clock.nowMs()) return;
    if (this.#outlastsLog(place.topic) && (findings.hasRoom || this.#isRescued(record))) {
      this.#rescue(record, toReadQueue(topics, draftOfRecord(record, place, properties, record.properties)));
      findings.rescuedCount++;
      return;
    }
    const { origin, group } = originOfRecord(record.topic, properties);
    const key = `${origin}@${group ?? ""}`;
    const loss = findings.losses.get(key) ?? { origin, group, count: 0 };
    findings.losses.set(key, loss);
    loss.count++;
    if (findings.rechecks.length < MAX_RECHECKED) findings.rechecks.push({ loss, hasEnded });
  }

  /** Whether this is a retry topic that a tier keeps, together with its originals. */
  #outlastsLog(topic: string): boolean {
    const { tiers, retention } = this.#options.store;
    return isRetryTopic(topic) && (tiers?.isLocal === false || retention.rules.keptMsOf(topic) !== undefined);
  }

  /** The retry may use the room that is left for consumers' state, because its whole file is freed next. */
  #rescue(record: MessageRecord, retry: MessageDraft): void {
    const { store } = this.#options;
    if (this.#isRescued(record)) return;
    if (store.writtenOffset >= this.#lastEndOffset) this.#written = new Map(this.#rescued);
    this.#lastEndOffset = store.append(retry, "state").endOffset;
    this.#rescued.set(queueOf(record), record.queueOffset);
  }

  #isRescued(record: MessageRecord): boolean {
    return record.queueOffset <= (this.#rescued.get(queueOf(record)) ?? -1);
  }
}

function queueOf({ topic, queueId }: MessageRecord): string {
  return `${queueId}@${topic}`;
}

/** A full disk must be cleaned even if its oldest file can't be read. */
async function* untilUnreadable(search: WaitingSearch): WaitingSearch {
  try {
    yield* search;
  } catch (error) {
    logger.error("delayed, timed or half messages may be deleted uncounted: {error}", { error });
  }
}
