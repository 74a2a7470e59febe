// SPDX-License-Identifier: Apache-2.0
/**
 * Other masters copy only from the log. So while messages are kept until consumed, no file is deleted for space before
 * the masters with kept sessions have read it. A master is forgotten when the first file that it needs expires.
 *
 * Each record lists all needs, for slaves and restarts. It follows the files that it holds, so it is never carried.
 */
import { Buffer } from "node:buffer";
import { PrivateQueue } from "../../broker/state/private_queue.ts";
import { MQTT_READERS_TOPIC } from "../../protocol/message/private_topics.ts";
import { asBuffer } from "../../protocol/message/record.ts";
import { StoreRefusedError } from "../../store/types.ts";
import type { Broker } from "../broker_view.ts";
import { MAX_ASKING_MASTERS, type ReadQuestion } from "./questions.ts";

const MAX_NAME_LENGTH = 127;

/** A master, and the start of the first log file that it needs. */
type Need = readonly [master: string, fileOffset: number];

export class UncopiedLog {
  readonly #broker: Broker;
  readonly #queue: PrivateQueue;
  /** Undefined until a master reads, and so always on a slave. */
  #latest: readonly Need[] | undefined;
  #isSaved = true;

  constructor(broker: Broker) {
    this.#broker = broker;
    this.#queue = new PrivateQueue(broker, MQTT_READERS_TOPIC);
    broker.store.onLoss(() => {
      this.#isSaved = this.#latest === undefined;
    });
  }

  /** See `LogHolder`. */
  get name(): string {
    const oldest = this.#needs().filter(([, offset]) => offset === this.#broker.store.minPhysicalOffset);
    return `the MQTT sessions on ${oldest.map(([master]) => master).join(", ") || "other masters"}`;
  }

  firstNeededOffset(isEarly: boolean): number {
    return isEarly ? Math.min(...this.#needs().map(([, offset]) => offset)) : Infinity;
  }

  /** @param fromOffset where the read has begun @throws I/O errors */
  onRead(question: ReadQuestion, fromOffset: number): void {
    const { store } = this.#broker;
    if (!store.retention.keep.keepsAny()) return;
    // The last record of an earlier run may still wait for slaves.
    if (this.#latest === undefined && !this.#queue.isReadable) return;
    const master = question.from.slice(0, MAX_NAME_LENGTH);
    const needs = new Map(this.#needs());
    const before = needs.get(master);
    needs.delete(master);
    if ((question.hasKeptSessions ?? question.hasSubscribers) && needs.size < MAX_ASKING_MASTERS) {
      const unsafeOffset = Number.isSafeInteger(question.unsafeOffset) ? question.unsafeOffset! : Infinity;
      const offset = Math.max(store.minPhysicalOffset, Math.min(fromOffset, unsafeOffset));
      needs.set(master, store.nextLogFileOffset(offset) - store.logFileBytes);
    }
    this.#latest = [...needs];
    if (needs.get(master) !== before || !this.#isSaved) this.#save();
  }

  /** A full disk must not fail the read that frees it, so the next read saves again. */
  #save(): void {
    this.#isSaved = false;
    try {
      this.#queue.appendState(Buffer.from(JSON.stringify(this.#latest)));
      this.#isSaved = true;
    } catch (error) {
      if (!(error instanceof StoreRefusedError)) throw error;
    }
  }

  #needs(): Need[] {
    const { store } = this.#broker;
    if (!store.retention.keep.keepsAny()) return [];
    return (this.#latest ?? this.#stored()).filter(([, offset]) => offset >= store.minPhysicalOffset);
  }

  #stored(): Need[] {
    for (let at = this.#queue.maxOffset - 1; at >= this.#queue.minOffset; at--) {
      const record = this.#queue.recordAt(at);
      if (record !== undefined) return JSON.parse(asBuffer(record.body).toString());
    }
    return [];
  }
}
