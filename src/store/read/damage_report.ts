// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import type { AnyQueue } from "../queues/any_queue.ts";

const logger = getLogger(["rmq", "store"]);

/** Keeps a failing disk from flooding the log. */
const MAX_REPORTED = 1000;

/** Logs each damaged location once, however often consumers hit it. */
export class DamageReport {
  #told = new Set<string | number>();

  /** Reports a missing or damaged record. */
  ofRecord(queue: AnyQueue, place: { physicalOffset: number; queueOffset: number }, file: string): void {
    if (!this.#isNew(place.physicalOffset)) return;
    const { topic, queueId } = queue;
    logger.error(
      "{file}: there is no whole message at offset {physicalOffset}; consumers skip {queueOffset} of {topic}, " +
        "queue {queueId}",
      { file, topic, queueId, ...place },
    );
  }

  /** Reports an invalid queue entry; the message itself may be intact. */
  ofEntry({ topic, queueId }: AnyQueue, queueOffset: number): void {
    if (!this.#isNew(`${topic} ${queueId} ${queueOffset}`)) return;
    logger.error(
      "{topic}, queue {queueId}: the ConsumeQueue's entry {queueOffset} is damaged; consumers skip it",
      { topic, queueId, queueOffset },
    );
  }

  #isNew(place: string | number): boolean {
    if (this.#told.has(place) || this.#told.size >= MAX_REPORTED) return false;
    this.#told.add(place);
    if (this.#told.size === MAX_REPORTED) {
      logger.error("{count} damaged locations reported; no more will be logged", { count: MAX_REPORTED });
    }
    return true;
  }
}
