// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps the transactions that a master has given up, until an operator or a late producer decides them.
 *
 * A record of TRANS_CHECK_MAX_TIME_TOPIC waits until it is *closed*: a record in a private queue names its offset.
 * That one lies later in the log and so never expires first. A successor (the committed message, a new half
 * message, or a copy that outlives the log file) is stored before the closing record, so a crash loses nothing.
 * Reading closes a record that has a successor, because a crash, Apache or an older version may have left it open.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { bisect } from "../../base/collections/bisect.ts";
import type { Timer } from "../../base/loop/clock.ts";
import { serially } from "../../base/loop/serially.ts";
import { Slices } from "../../base/loop/slices.ts";
import { CLOSED_ABANDONED_TOPIC } from "../../protocol/message/private_topics.ts";
import { Property } from "../../protocol/message/properties.ts";
import { decodeRecords } from "../../protocol/message/records.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { LogHolder } from "../../store/cleaning/holders.ts";
import type { MessageStore } from "../../store/message_store.ts";
import { type AppendKind, type MessageDraft, StoreRefusedError } from "../../store/types.ts";
import type { Outcome } from "../durability/durability.ts";
import { messageAt } from "../queue_records.ts";
import { PrivateQueue } from "../state/private_queue.ts";
import { placeOfMessage, type PlaceWatch } from "../state/unreadable_places.ts";
import type { DeletedTopics } from "../topics/deleted_topics.ts";
import type { Topics } from "../topics/topics.ts";
import { type AbandonedEntry, AbandonedTable, transactionKeyOf } from "./abandoned_table.ts";
import { GIVEN_UP_TOPIC, type Half, HALF_TOPIC, halfOf, toGivenUp } from "./half.ts";
import type { TransactionsOptions } from "./transactions.ts";

const logger = getLogger(["rmq", "broker"]);

export interface AbandonedOptions extends
  Pick<
    TransactionsOptions,
    "whenStored" | "statistics" | "clock" | "unreadable" | "storeHost"
  > {
  readonly store: MessageStore;
  readonly topics: Pick<Topics, "has">;
  readonly deletedTopics: Pick<DeletedTopics, "ends">;
  readonly isSlave: boolean;
}

export interface Abandoned extends AbandonedEntry {
  readonly half: Half;
}

const REFRESH_INTERVAL_MS = 5000;
/** Bounds the table. Later records wait unread and uncounted until earlier ones are closed. */
const MAX_ENTRIES = 1_000_000;
/** Size limit of `#decidedAt`. */
const MAX_DECIDED = 100_000;
const PAGE_COUNT = 256;
const PAGE_BYTES = 4 << 20;
/** How many of the newest records with a transaction's id are searched for its successor. */
const MAX_NAMESAKES = 4;

export class AbandonedTransactions implements LogHolder {
  readonly name = "abandoned transactions";
  readonly #options: AbandonedOptions;
  readonly #closings: PrivateQueue;
  readonly #watch: PlaceWatch;
  readonly #serially = serially();
  #table: AbandonedTable | undefined;
  /** The last deletion of TRANS_CHECK_MAX_TIME_TOPIC itself, after which its offsets start again. */
  #queueDeletedAt = 0;
  /** The end of the log at recent decisions of operators, by key. */
  readonly #decidedAt = new Map<string, number>();
  #lastDecidedAt = 0;
  #timer: Timer | undefined;
  #refreshing: Promise<void> | undefined;
  #isStopped = false;

  constructor(options: AbandonedOptions) {
    this.#options = options;
    this.#closings = new PrivateQueue(options, CLOSED_ABANDONED_TOPIC);
    this.#watch = options.unreadable.watch();
  }

  start(): void {
    this.#timer = this.#options.clock.every(REFRESH_INTERVAL_MS, () => this.refresh());
    this.refresh();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await this.#serially(() => Promise.resolve());
  }

  /** Reads new records in the background. */
  refresh(): void {
    if (this.#endOffset === 0 && this.#table === undefined) return;
    this.#refreshing ??= this.inTurn(() => {}).catch(this.#logFailure).finally(() => {
      this.#refreshing = undefined;
    });
  }

  /** As far as the records are read; empty on a slave. */
  counts(): [topic: string, count: number][] {
    return this.#table?.counts().filter(([topic]) => this.#options.topics.has(topic)) ?? [];
  }

  /** Includes the records that are not read yet. */
  get count(): number {
    if (this.#options.isSlave) return 0;
    const unreadCount = Math.max(0, this.#endOffset - (this.#table?.readOffset ?? this.#firstInLog()));
    return this.counts().reduce((sum, [, count]) => sum + count, unreadCount);
  }

  isClosed(offset: number): boolean {
    return this.#table?.closed.has(offset) ?? false;
  }

  /** Runs `task` on a current table, after all earlier tasks. Rejects with read errors and ResponseError. */
  inTurn<T>(task: (table: AbandonedTable) => T | Promise<T>): Promise<T> {
    return this.#serially(async () => await task(await this.#update()));
  }

  /** Reads as many of the entries as make one page. Call within `inTurn`. */
  async readPage(entries: Iterable<AbandonedEntry>): Promise<Abandoned[]> {
    const page: Abandoned[] = [];
    let bytes = 0;
    for (const entry of entries) {
      const half = await this.#halfAt(entry.offset);
      // No closing record, so that the next start finds a record that was repaired meanwhile.
      if (half === undefined) this.#table?.close(entry);
      else page.push({ ...entry, half });
      bytes += half?.record.body.length ?? 0;
      if (page.length === PAGE_COUNT || bytes >= PAGE_BYTES) break;
    }
    return page;
  }

  /** Stores an operator's decision. Call and await within `inTurn`. Rejects with store errors. */
  async decide(entry: AbandonedEntry, successor: MessageDraft | undefined): Promise<Exclude<Outcome, Error>> {
    this.#lastDecidedAt = this.#options.store.maxPhysicalOffset;
    this.#decidedAt.set(entry.key, this.#lastDecidedAt);
    if (this.#decidedAt.size > MAX_DECIDED) this.#decidedAt.delete(this.#decidedAt.keys().next().value!);
    try {
      return await this.#close(entry, successor);
    } catch (error) {
      this.#decidedAt.delete(entry.key);
      throw error;
    }
  }

  /** Whether an operator has decided the transaction since this half message, as far as this process remembers. */
  isOverruled({ realTopic, record }: Half): boolean {
    return record.physicalOffset < this.#lastDecidedAt &&
      record.physicalOffset < (this.#decidedAt.get(transactionKeyOf(realTopic, record)) ?? 0);
  }

  /** Call when a transaction was decided or reopened elsewhere. It may have been abandoned before. */
  noteEnded({ realTopic, record }: Half): void {
    const endOffset = this.#endOffset;
    if (endOffset === (this.#table?.readOffset ?? 0) && !this.#table?.has(realTopic)) return;
    const key = transactionKeyOf(realTopic, record);
    this.inTurn((table) => {
      const entry = table.get(realTopic, key);
      if (entry !== undefined && entry.offset < endOffset) this.#discard(entry);
    }).catch(this.#logFailure);
  }

  /** A slave has no table, and so keeps each file with such records until its master has deleted it. */
  firstNeededOffset(): number {
    const first = this.#isQueueDeleted ? 0 : this.#table?.closed.first ?? 0;
    return this.#logOffsetOf(Math.max(first, this.#firstInLog())) ?? Infinity;
  }

  async carryForward(endOffset: number): Promise<void> {
    while (await this.inTurn((table) => this.#carryPage(table, endOffset)));
  }

  /** @returns whether there was anything to carry */
  async #carryPage(table: AbandonedTable, endOffset: number): Promise<boolean> {
    const page = await this.readPage(this.#entriesBefore(table, () => endOffset));
    // Without its topic, nobody can see or decide a transaction.
    const copyOf = ({ topic, half }: Abandoned) =>
      this.#options.topics.has(topic) ? toGivenUp(half) : undefined;
    const closings = page.map((one) => this.#close(one, copyOf(one), "carry"));
    await Promise.allSettled(closings);
    await Promise.all(closings);
    return page.length > 0;
  }

  *#entriesBefore(table: AbandonedTable, logOffsetFor: (topic: string) => number): Generator<AbandonedEntry> {
    for (const [topic] of table.counts()) {
      for (const entry of table.entriesOf(topic)) {
        if ((this.#logOffsetOf(entry.offset) ?? -1) >= logOffsetFor(topic)) break;
        yield entry;
      }
    }
  }

  async #update(): Promise<AbandonedTable> {
    const { clock, deletedTopics, isSlave } = this.#options;
    if (isSlave) {
      throw unavailable("this broker is a slave: only its master knows the abandoned transactions");
    }
    this.#requireRunning();
    const deletedAt = (topic: string) => deletedTopics.ends.get(topic) ?? 0;
    if (this.#isQueueDeleted) {
      this.#table = undefined;
      this.#queueDeletedAt = deletedAt(GIVEN_UP_TOPIC);
    }
    this.#table ??= await this.#readClosings();
    const table = this.#table;
    const slices = new Slices(clock);
    while (table.size < MAX_ENTRIES) {
      table.readOffset = table.closed.nextOpen(table.readOffset, this.#endOffset);
      if (table.readOffset >= this.#endOffset) break;
      await this.#admit(table, table.readOffset);
      table.readOffset++;
      if (slices.isOver) await slices.pause();
      this.#requireRunning();
    }
    for (const entry of this.#entriesBefore(table, deletedAt)) {
      this.#discard(entry);
      if (slices.isOver) await slices.pause();
    }
    return table;
  }

  async #readClosings(): Promise<AbandonedTable> {
    if (!this.#closings.isReadable) {
      throw unavailable("a decision waits for the disk or for slaves; try again");
    }
    const table = new AbandonedTable(this.#firstInLog());
    const firstAt = this.#logOffsetOf(table.readOffset) ?? Infinity;
    await this.#closings.readToEnd(0, (body, { physicalOffset }) => {
      const offset = Number(body.toString());
      // An earlier record is about expired messages, or about a deleted queue.
      if (physicalOffset > firstAt && offset < this.#endOffset) table.closed.add(offset);
    });
    return table;
  }

  async #admit(table: AbandonedTable, offset: number): Promise<void> {
    const half = await this.#halfAt(offset);
    if (half === undefined) return table.closed.add(offset);
    const entry = { topic: half.realTopic, key: transactionKeyOf(half.realTopic, half.record), offset };
    const hasSuccessor = await this.#hasSuccessor({ ...entry, half });
    const earlier = table.get(entry.topic, entry.key);
    if (earlier !== undefined) this.#discard(earlier);
    if (hasSuccessor) this.#discard(entry);
    else table.add(entry);
  }

  async #hasSuccessor({ topic, key, half: { record, properties } }: Abandoned): Promise<boolean> {
    const id = properties.get(Property.UNIQ_KEY);
    if (id === undefined) return false;
    // The index has whole seconds.
    const fromMs = record.storeTimestampMs - 1000;
    for (const storedIn of [topic, HALF_TOPIC]) {
      const found = await this.#options.store.queryByKey(
        storedIn,
        id,
        MAX_NAMESAKES,
        fromMs,
        Number.MAX_SAFE_INTEGER,
      );
      for (const other of decodeRecords(found.records)) {
        const otherTopic = other.topic === HALF_TOPIC ? halfOf(other)?.realTopic : other.topic;
        if (otherTopic !== topic || other.physicalOffset < record.physicalOffset) continue;
        if (transactionKeyOf(topic, other) === key) return true;
      }
    }
    return false;
  }

  /** Undefined if the record is gone, is no transaction, or has stayed unreadable. */
  async #halfAt(offset: number): Promise<Half | undefined> {
    const { store } = this.#options;
    try {
      const record = await messageAt(store, GIVEN_UP_TOPIC, 0, offset);
      return record && halfOf(record);
    } catch (error) {
      const place = placeOfMessage(store, `the abandoned transaction ${offset}`, GIVEN_UP_TOPIC, offset);
      if (this.#watch.givesUp(place, error)) return undefined;
      throw error;
    }
  }

  async #close(entry: AbandonedEntry, successor: MessageDraft | undefined, kind?: AppendKind) {
    const { store, whenStored, statistics } = this.#options;
    const appended = successor && store.append(successor, kind);
    const { endOffset } = this.#appendClosing(entry);
    const outcome = await new Promise<Outcome>((settle) => whenStored(endOffset, settle));
    if (outcome instanceof Error) throw outcome;
    this.#table?.close(entry);
    if (appended !== undefined) {
      statistics.onStored(successor!.topic, 1, appended.endOffset - appended.physicalOffset, "transaction");
    }
    return outcome;
  }

  /** Closes a record that nobody needs. If the closing record is lost, the next start looks at it again. */
  #discard(entry: AbandonedEntry): void {
    this.#table?.close(entry);
    try {
      this.#appendClosing(entry);
    } catch (error) {
      if (!(error instanceof StoreRefusedError)) throw error;
    }
  }

  #appendClosing({ offset }: AbandonedEntry) {
    return this.#closings.appendState(Buffer.from(String(offset)));
  }

  get #isQueueDeleted(): boolean {
    return (this.#options.deletedTopics.ends.get(GIVEN_UP_TOPIC) ?? 0) > this.#queueDeletedAt;
  }

  get #endOffset(): number {
    return this.#options.store.maxOffset(GIVEN_UP_TOPIC, 0);
  }

  /** Tiered storage may have earlier records, but not those that have closed them. */
  #firstInLog(): number {
    const { store } = this.#options;
    const isGone = (offset: number) => (this.#logOffsetOf(offset) ?? -1) < store.minPhysicalOffset;
    return bisect(store.minOffset(GIVEN_UP_TOPIC, 0), this.#endOffset, isGone);
  }

  #logOffsetOf(offset: number): number | undefined {
    return this.#options.store.queueEntry(GIVEN_UP_TOPIC, 0, offset)?.physicalOffset;
  }

  #requireRunning(): void {
    if (this.#isStopped) throw unavailable("the broker is stopping");
  }

  readonly #logFailure = (error: unknown): void => {
    if (this.#isStopped || error instanceof ResponseError) return;
    logger.error("can't update the abandoned transactions, will retry: {error}", { error });
  };
}

function unavailable(remark: string): ResponseError {
  return new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, remark);
}
