// SPDX-License-Identifier: Apache-2.0
/**
 * A queue of the broker's own records, which are as durable and as replicated as messages. It appends, marks and
 * reads them; their format is the owner's. State that must outlive the log's old files uses `StateJournal`.
 */
import type { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { RECORD_MARKS } from "../../protocol/message/private_topics.ts";
import { emptyFrame, type MessageRecord, type RecordFrame } from "../../protocol/message/record.ts";
import { mapRecords, requireFrame, requireRecord } from "../../protocol/message/records.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { ownDraft } from "../../store/record_draft.ts";
import type { Appended, AppendKind, StoredHost } from "../../store/types.ts";

const logger = getLogger(["rmq", "broker"]);

const RECORDS_PER_READ = 256;
const NO_PROPERTIES: ReadonlyMap<string, string> = new Map();

export interface PrivateQueueOptions {
  readonly store: Pick<
    MessageStore,
    "append" | "minOffset" | "maxOffset" | "nextOffset" | "queueEntry" | "readWrittenRecord" | "getMessages"
  >;
  readonly clock: Clock;
  readonly storeHost: StoredHost;
}

/** `body` and `frame` are valid only during the call. */
export type RecordUser = (body: Buffer, frame: RecordFrame) => void;

export class PrivateQueue {
  readonly #options: PrivateQueueOptions;
  readonly #mark: number | undefined;

  /** @param topic one of `protocol/message/private_topics.ts` */
  constructor(options: PrivateQueueOptions, readonly topic: string, readonly queueId = 0) {
    this.#options = options;
    this.#mark = RECORD_MARKS.get(topic);
  }

  /** The queue offset of the first record that has not expired. */
  get minOffset(): number {
    return this.#options.store.minOffset(this.topic, this.queueId);
  }

  /** The queue offset after the last record that can be read. */
  get maxOffset(): number {
    return this.#options.store.maxOffset(this.topic, this.queueId);
  }

  /** The queue offset that the next record gets. */
  get nextOffset(): number {
    return this.#options.store.nextOffset(this.topic, this.queueId);
  }

  /** False while a record waits for a flush or for slaves, and is not in the queue yet. */
  get isReadable(): boolean {
    return this.nextOffset === this.maxOffset;
  }

  /** @throws StoreRefusedError, MessageIllegalError */
  append(body: Uint8Array, propertyMap = NO_PROPERTIES, kind?: AppendKind): Appended {
    const { store, clock, storeHost } = this.#options;
    const { topic, queueId } = this;
    const draft = ownDraft({ topic, queueId, body, propertyMap }, storeHost, clock.nowMs());
    draft.preparedTransactionOffset = this.#mark ?? 0;
    return store.append(draft, kind);
  }

  /** Like `append`, for the progress of consumers, which a disk takes even after sends have stopped. */
  appendState(body: Uint8Array): Appended {
    return this.append(body, NO_PROPERTIES, "state");
  }

  /** Undefined if the record has expired, is damaged or is foreign. @throws I/O errors */
  recordAt(queueOffset: number): MessageRecord | undefined {
    const { store } = this.#options;
    const entry = store.queueEntry(this.topic, this.queueId, queueOffset);
    const bytes = entry && store.readWrittenRecord(entry.physicalOffset);
    const record = bytes && requireRecord(bytes, 0, false);
    if (record?.topic !== this.topic || record.queueOffset !== queueOffset) return undefined;
    return this.#isForeign(record) ? undefined : record;
  }

  /**
   * Passes the records from `from` to the queue's end to `use`, in time slices.
   * @returns the queue offset of the next read @throws I/O errors
   */
  async readToEnd(from: number, use: RecordUser): Promise<number> {
    const slices = new Slices(this.#options.clock);
    let at = from;
    while (at < this.maxOffset) {
      at = await this.read(at, RECORDS_PER_READ, use);
      if (slices.isOver) await slices.pause();
    }
    return at;
  }

  /** Skips foreign records. @returns the queue offset of the next read @throws I/O errors */
  async read(from: number, maxCount: number, use: RecordUser): Promise<number> {
    const { topic, queueId } = this;
    const read = await this.#options.store.getMessages(topic, queueId, from, { maxCount });
    const reused = emptyFrame();
    mapRecords(read.records, (bytes, at) => {
      if (this.#mark !== undefined && this.#isForeign(requireRecord(bytes, at, false))) {
        return logger.warn("{topic}: ignoring a foreign record", { topic });
      }
      // The store has checked the body, and decoding the whole record would cost as much as applying it.
      const frame = requireFrame(bytes, at, reused);
      use(bytes.subarray(frame.bodyAt, frame.bodyAt + frame.bodyBytes), frame);
    });
    read.giveBack?.();
    return Math.max(read.nextBeginOffset, from + 1);
  }

  #isForeign({ preparedTransactionOffset }: MessageRecord): boolean {
    return this.#mark !== undefined && preparedTransactionOffset !== this.#mark;
  }
}
