// SPDX-License-Identifier: Apache-2.0
/**
 * What operators have decided about single messages: dead letters that were resent or dropped, and messages that
 * a group has skipped.
 *
 * A decision is a record in a private queue, so it is as durable and as replicated as a message. It lies after its
 * messages in the log and so never expires before them, which makes snapshots needless. Memory only mirrors that
 * queue, on a master and a slave alike.
 */
import type { Clock } from "../../base/loop/clock.ts";
import { serially } from "../../base/loop/serially.ts";
import { encodeJson, parseJsonObject } from "../../protocol/java_json.ts";
import { DECISIONS_TOPIC } from "../../protocol/message/private_topics.ts";
import type { RecordFrame } from "../../protocol/message/record.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { StoredHost } from "../../store/types.ts";
import type { Durability, Outcome } from "../durability/durability.ts";
import { asResponseError, mapStoreErrors, statusName } from "../durability/put_outcome.ts";
import type { GroupQueue } from "../pop/cursors/cursor.ts";
import { queueKey } from "../pop/queue_key.ts";
import { PrivateQueue } from "../state/private_queue.ts";

export interface DecisionsOptions {
  readonly clock: Clock;
  readonly store: MessageStore;
  readonly durability: Pick<Durability, "when">;
  readonly storeHost: StoredHost;
}

export interface Decision {
  readonly action: "resent" | "dropped" | "skipped";
  readonly timeMs: number;
  /** The log offset of the decision's record. */
  readonly physicalOffset: number;
}

/** The body of a record. */
interface Entry extends GroupQueue {
  readonly action: Decision["action"];
  readonly offsets: readonly number[];
}

interface QueueDecisions {
  readonly byOffset: Map<number, Decision>;
  /** The log offset of the queue's first message when expired decisions were last removed. */
  prunedAt: number | undefined;
}

const NONE: ReadonlyMap<number, Decision> = new Map();

export class Decisions {
  readonly #options: DecisionsOptions;
  readonly #queues = new Map<string, QueueDecisions>();
  readonly #records: PrivateQueue;
  readonly #updating = serially();
  readonly #deciding = serially();
  /** The queue offset of the first record that is not in memory. */
  #nextOffset = 0;

  constructor(options: DecisionsOptions) {
    this.#options = options;
    this.#records = new PrivateQueue(options, DECISIONS_TOPIC);
  }

  /** Reads the new records. Rejects with read errors. */
  update(): Promise<void> {
    return this.#updating(async () => {
      this.#nextOffset = await this.#records.readToEnd(
        this.#nextOffset,
        (body, frame) => this.#apply(body, frame),
      );
    });
  }

  /** By queue offset, for the messages that still exist. As of the last `update`. */
  of(queue: GroupQueue): ReadonlyMap<number, Decision> {
    const key = queueKey(queue.topic, queue.group, queue.queueId);
    const known = this.#queues.get(key);
    if (known === undefined) return NONE;
    this.#prune(queue, known);
    if (known.byOffset.size === 0) this.#queues.delete(key);
    return known.byOffset;
  }

  /**
   * Runs `decide` after all earlier decisions are in memory, so that two operators don't both act on a message.
   * @throws ResponseError
   */
  inTurn<T>(decide: () => Promise<T>): Promise<T> {
    return this.#deciding(async () => {
      if (!this.#records.isReadable) {
        const remark = "an earlier decision waits for the disk or for slaves; try again";
        throw new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, remark);
      }
      await this.update();
      return await decide();
    });
  }

  /**
   * Appends at once, and resolves when all records so far are as durable as a sent message, or can't be.
   * @returns the error to respond with if the record is stored, but less safely than configured
   * @throws ResponseError if it is not stored
   */
  async record(
    { topic, group, queueId }: GroupQueue,
    action: Entry["action"],
    offsets: readonly number[],
  ): Promise<ResponseError | undefined> {
    const { durability } = this.#options;
    const body = encodeJson({ topic, group, queueId, action, offsets } satisfies Entry);
    const { endOffset } = mapStoreErrors(() => this.#records.appendState(body));
    const outcome = await new Promise<Outcome>((settle) => durability.when(endOffset, true, settle));
    if (outcome instanceof Error) throw asResponseError(outcome);
    if (outcome === "STORED") return undefined;
    const remark = `done, but a crash or a failover could still undo it (${statusName(outcome)})`;
    return new ResponseError(ResponseCode.SYSTEM_ERROR, remark);
  }

  #apply(body: Uint8Array, { physicalOffset, storeTimestampMs: timeMs }: RecordFrame): void {
    const { topic, group, queueId, action, offsets } = parseJsonObject(body) as unknown as Entry;
    const key = queueKey(topic, group, queueId);
    const byOffset = this.#queues.get(key)?.byOffset ?? new Map<number, Decision>();
    const decision = { action, timeMs, physicalOffset };
    for (const offset of offsets) byOffset.set(offset, decision);
    this.#queues.set(key, { byOffset, prunedAt: undefined });
  }

  /** A decision from before a queue's first message concerns expired messages, or a deleted topic of that name. */
  #prune({ topic, queueId }: GroupQueue, known: QueueDecisions): void {
    const { store } = this.#options;
    const minOffset = store.minOffset(topic, queueId);
    const isEmpty = minOffset >= store.maxOffset(topic, queueId);
    // A message that is only in tiered storage has no entry.
    const firstAt = isEmpty
      ? Infinity
      : store.queueEntry(topic, queueId, minOffset)?.physicalOffset ?? -minOffset;
    if (firstAt === known.prunedAt) return;
    known.prunedAt = firstAt;
    const firstMs = store.tiers?.storeTimestampOf(topic, queueId, minOffset) ?? 0;
    for (const [offset, { physicalOffset, timeMs }] of known.byOffset) {
      if (offset < minOffset || physicalOffset < firstAt || timeMs < firstMs) known.byOffset.delete(offset);
    }
  }
}
