// SPDX-License-Identifier: Apache-2.0
/** Applies what another master has answered to a read, and keeps the position in that master's log. */
import type { Buffer } from "node:buffer";
import { isDeepStrictEqual } from "node:util";
import { getLogger } from "@logtape/logtape";
import { PropertyText } from "../../protocol/message/properties.ts";
import type { RecordFrame } from "../../protocol/message/record.ts";
import { mapRecords, requireFrame } from "../../protocol/message/records.ts";
import { MessageIllegalError } from "../../store/types.ts";
import { type Broker, COPIES_TOPIC, STATE_TOPIC } from "../broker_view.ts";
import type { Counts } from "../counts.ts";
import type { Filters } from "../delivery/filters.ts";
import { storedTopicOf } from "../delivery/router.ts";
import { topicsOf } from "../messages/message.ts";
import type { Retained, RetainedRow } from "../messages/retained.ts";
import type { TopicMapping } from "../messages/topics.ts";
import type { PeerRow } from "../sessions/changes.ts";
import type { Journal } from "../sessions/journal.ts";
import { appendCopy } from "./copies.ts";
import type { LogPosition, ReadAnswer } from "./questions.ts";

const logger = getLogger(["rmq", "mqtt"]);

/** A position that moves without copies is saved after this much log. */
const UNSAVED_LOG_BYTES = 16 << 20;
const MAX_IGNORED_TOPICS = 10_000;

export interface CopierContext extends Broker {
  readonly mapping: TopicMapping;
  readonly filters: Filters;
  readonly retained: Retained;
  readonly journal: Pick<Journal, "write" | "hasGaps">;
  readonly counts: Counts;
}

export class Copier {
  /** Undefined before the first contact. It is replaced whenever it changes. */
  row: PeerRow | undefined;
  /** The topics that have had a message for which no filter could match. */
  readonly ignored = new Set<string>();
  /** See `ReadQuestion.subscribed`. */
  subscribed: readonly string[] | undefined;
  readonly #context: CopierContext;
  #savedOffset: number;
  /** The copies that the log may still lose: the end of each, and the offset of its original. */
  #unsafe: (readonly [endOffset: number, originalOffset: number])[] = [];

  constructor(context: CopierContext, row: PeerRow | undefined) {
    this.#context = context;
    this.row = row;
    this.#savedOffset = row?.offset ?? 0;
  }

  /** See `ReadQuestion.unsafeOffset`. */
  get unsafeOffset(): number | undefined {
    return this.#unsafe.find(([endOffset]) => endOffset > this.#context.store.dispatchedOffset)?.[1];
  }

  /**
   * @param skippedOffsets the records that are not copied
   * @throws Error if the store takes no copy now; the position is then before that message
   */
  apply(
    from: Pick<PeerRow, "name" | "address" | "ownAddress">,
    answer: ReadAnswer,
    records: Uint8Array,
    skippedOffsets: ReadonlySet<number>,
  ): void {
    const { runMs, fromOffset, nextOffset, mark, hasPort, unreadable } = answer;
    const { store, retained, filters } = this.#context;
    const old = this.row;
    const hasMoreRetained = hasPort && (answer.hasMoreRetained || old?.hasMoreRetained) || undefined;
    const position = { runMs, offset: fromOffset, mark, copiesBeforeRewind: old?.copiesBeforeRewind };
    const row = { ...from, ...position, hasPort, unreadable, hasMoreRetained };
    this.row = row;
    if (!isDeepStrictEqual({ hasMoreRetained: undefined, ...old, ...position, runMs: old?.runMs }, row)) {
      this.#save();
    }
    this.#unsafe = this.#unsafe.filter(([endOffset]) => endOffset > store.dispatchedOffset);
    const unsafeCount = this.#unsafe.length;
    const messages: [Buffer, number][] = [];
    const retainedRows: RetainedRow[][] = [];
    const topics = new Set<string>();
    mapRecords([records], (bytes, at) => {
      const frame = requireFrame(bytes, at);
      const topic = storedTopicOf(bytes, frame);
      if (topic === STATE_TOPIC) retainedRows.push(retainedRowsOf(bytes, frame));
      else if (!skippedOffsets.has(frame.physicalOffset) && this.#hasSubscriber(bytes, frame, topic)) {
        if (!hasPort) topics.add(topic);
        messages.push([bytes.subarray(at, at + frame.totalBytes), frame.physicalOffset]);
      }
    });
    retained.adopt(retainedRows.flat());
    // The copies follow the retained messages, because a restart continues behind the last copy.
    for (const [message, offset] of messages) this.#copy(row, message, offset);
    this.row = { ...row, offset: nextOffset };
    this.subscribed = topics.size > 0 ? filters.namedAmong([...topics]) : undefined;
    if (this.#unsafe.length > unsafeCount || nextOffset - this.#savedOffset > UNSAVED_LOG_BYTES) this.#save();
  }

  #hasSubscriber(bytes: Buffer, { propertiesAt, propertiesBytes }: RecordFrame, topic: string): boolean {
    const { mapping, filters: { tree } } = this.#context;
    if (topic !== mapping.defaultTopic && !tree.mayMatch(topic)) {
      if (this.ignored.size < MAX_IGNORED_TOPICS) this.ignored.add(topic);
      return false;
    }
    const properties = new PropertyText(bytes.toString("utf8", propertiesAt, propertiesAt + propertiesBytes));
    return topicsOf(mapping, topic, properties).some((one) => tree.filtersOf(one).length > 0);
  }

  #copy(from: PeerRow, message: Buffer, offset: number): void {
    const { counts } = this.#context;
    try {
      this.#unsafe.push([appendCopy(this.#context, from, message), offset]);
      counts.copied++;
    } catch (error) {
      if (!(error instanceof MessageIllegalError)) {
        // `onLoss` may have moved it back already.
        if (this.row === from) this.row = { ...from, offset };
        throw error;
      }
      counts.skipped.too_large++;
      logger.warn("a message of {name} is not delivered over MQTT: {error}", { name: from.name, error });
    }
  }

  /** The local log has lost its records from this offset on. */
  onLoss(fromOffset: number): void {
    const at = this.#unsafe.findIndex(([endOffset]) => endOffset > fromOffset);
    if (at < 0) return;
    const [[, offset]] = this.#unsafe.splice(at);
    this.row = { ...this.row!, offset };
  }

  /** The next read begins at this position, or before it. */
  rewind(name: string, { runMs, offset, mark }: LogPosition): void {
    if (this.row !== undefined && this.row.offset <= offset) return;
    const unknown = { name, address: "", ownAddress: "", hasPort: false, unreadable: [] };
    const copiesBeforeRewind = this.#context.store.maxOffset(COPIES_TOPIC, 0);
    this.row = {
      ...this.row ?? { ...unknown, hasMoreRetained: true },
      runMs,
      offset,
      mark,
      copiesBeforeRewind,
    };
    this.#unsafe = this.#unsafe.filter(([, originalOffset]) => originalOffset < offset);
    this.#save();
  }

  /** Does nothing before the first contact. */
  amendRow(fields: Pick<PeerRow, "hasMoreRetained" | "clientHashes">): void {
    if (this.row === undefined) return;
    this.row = { ...this.row, ...fields };
    this.#save();
  }

  saveIfMoved(): void {
    if (this.row !== undefined && this.row.offset !== this.#savedOffset) this.#save();
  }

  #save(): void {
    const row = this.row!;
    this.#savedOffset = row.offset;
    this.#context.journal.write(["peer", row.name, row]);
  }
}

function retainedRowsOf(bytes: Buffer, { bodyAt, bodyBytes }: RecordFrame): RetainedRow[] {
  const changes: ["retain", RetainedRow][] = JSON.parse(bytes.toString("utf8", bodyAt, bodyAt + bodyBytes));
  return changes.map(([, row]) => row);
}
