// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { type PlaceWatch, recordPlace } from "../state/unreadable_places.ts";
import { type TimedMessage, timedMessage } from "./timer_copy.ts";

const logger = getLogger(["rmq", "broker"]);

/** The location of a timed message in the CommitLog. */
export interface MessagePlace {
  readonly physicalOffset: number;
  readonly messageBytes: number;
}

export interface MessageReaderStore {
  /** Synchronous near the end of the log, otherwise asynchronous. @throws I/O errors */
  fetchMessage(
    physicalOffset: number,
    bytes: number,
  ): MessageRecord | undefined | Promise<MessageRecord | undefined>;
}

/** Reads messages of the timer topic. Missing or corrupt ones are logged and skipped. */
export class MessageReader {
  #store: MessageReaderStore;
  #watch: PlaceWatch;

  constructor(store: MessageReaderStore, watch: PlaceWatch) {
    this.#store = store;
    this.#watch = watch;
  }

  /** @throws I/O errors, until the record is given up as unreadable */
  read(place: MessagePlace): TimedMessage | undefined | Promise<TimedMessage | undefined> {
    try {
      const found = this.#store.fetchMessage(place.physicalOffset, place.messageBytes);
      if (!(found instanceof Promise)) return this.#checked(place, found);
      return found.then((record) => this.#checked(place, record), (error) => this.#onFailed(place, error));
    } catch (error) {
      return this.#onFailed(place, error);
    }
  }

  #checked({ physicalOffset }: MessagePlace, record: MessageRecord | undefined): TimedMessage | undefined {
    const message = timedMessage(record);
    if (message === undefined) {
      logger.error("the timed message at {physicalOffset} of the CommitLog is gone; skipped", {
        physicalOffset,
      });
    } else if (message.realTopic === undefined) {
      logger.warn("the timed message at {physicalOffset} has no destination; skipped", { physicalOffset });
    }
    return message;
  }

  #onFailed({ physicalOffset }: MessagePlace, error: unknown): undefined {
    if (!this.#watch.givesUp(recordPlace("a timed message", physicalOffset), error)) throw error;
  }
}
