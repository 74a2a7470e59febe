// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import {
  type Appended,
  type MessageDraft,
  MessageIllegalError,
  StoreRefusedError,
} from "../../store/types.ts";
import type { Outcome } from "../durability/durability.ts";

const logger = getLogger(["rmq", "broker"]);

/** Limits on copies in flight to the disk, which bound the memory used for due messages. */
const MAX_IN_FLIGHT = 1024;
const MAX_BYTES_IN_FLIGHT = 16 << 20;

export interface CopierOptions {
  /** @throws StoreRefusedError, MessageIllegalError */
  append: (draft: MessageDraft) => Appended;
  /** Calls back once the log up to `endOffset` is as durable as a send requires. */
  whenStored: (endOffset: number, settle: (outcome: Outcome) => void) => void;
  clock: Clock;
}

/** Stores copies of messages in order and reports how many succeeded. */
export class MessageCopier {
  #options: CopierOptions;
  #isStopped = false;
  /** The last read error, so that it is logged only once. */
  #readFailure: string | undefined;

  constructor(options: CopierOptions) {
    this.#options = options;
  }

  /** Lets copies in flight finish, and starts no more. */
  stop(): void {
    this.#isStopped = true;
  }

  /**
   * Stores the draft of each item. Skips items that have no draft or an illegal one.
   * @param onStored called for each item whose copy is stored
   * @returns the number of leading items that are done; fewer than all after a failure
   */
  async storeAll<T>(
    items: readonly T[],
    draftOf: (item: T) => MessageDraft | undefined | Promise<MessageDraft | undefined>,
    onStored: (item: T) => void,
  ): Promise<number> {
    const { clock, whenStored } = this.#options;
    let doneCount = items.length;
    let inFlight = 0;
    let bytesInFlight = 0;
    let wake = () => {};
    const failAt = (index: number) => {
      doneCount = Math.min(doneCount, index);
    };
    const onChange = () =>
      new Promise<void>((resolve) => {
        wake = resolve;
      });
    const slices = new Slices(clock);
    for (let index = 0; index < doneCount; index++) {
      if (this.#isStopped) {
        failAt(index);
        break;
      }
      let draft: MessageDraft | undefined;
      try {
        const made = draftOf(items[index]);
        draft = made instanceof Promise ? await made : made;
        this.#readFailure = undefined;
      } catch (error) {
        const failure = String(error);
        if (failure !== this.#readFailure) {
          logger.error("a due message can't be read, will retry: {error}", { error });
        }
        this.#readFailure = failure;
        failAt(index);
        break;
      }
      if (draft === undefined || index >= doneCount) continue;
      const appended = this.#append(draft);
      if (appended === "SKIPPED") continue;
      if (appended === "REFUSED") {
        failAt(index);
        break;
      }
      const bytes = draft.body.length;
      inFlight++;
      bytesInFlight += bytes;
      whenStored(appended.endOffset, (outcome) => {
        inFlight--;
        bytesInFlight -= bytes;
        if (outcome instanceof Error) failAt(index);
        else onStored(items[index]);
        wake();
      });
      while (inFlight >= MAX_IN_FLIGHT || bytesInFlight >= MAX_BYTES_IN_FLIGHT) await onChange();
      if (slices.isOver) await slices.pause();
    }
    while (inFlight > 0) await onChange();
    return doneCount;
  }

  #append(draft: MessageDraft): Appended | "SKIPPED" | "REFUSED" {
    try {
      return this.#options.append(draft);
    } catch (error) {
      if (error instanceof MessageIllegalError) {
        logger.error("skipping an illegal due message for {topic}: {error}", { topic: draft.topic, error });
        return "SKIPPED";
      }
      // The store logs its own rejections.
      if (!(error instanceof StoreRefusedError)) {
        logger.error("a due message can't be stored: {error}", { error });
      }
      return "REFUSED";
    }
  }
}
