// SPDX-License-Identifier: Apache-2.0
/**
 * The journal of the cursors: when it counts, its replay, and when a change is stored.
 *
 * Apache and older versions ignore the journal, and may reset a group without telling it. The journal therefore
 * counts only while the table of consumer offsets has its mark, which every other writer drops. Without the mark,
 * or if the journal is damaged, groups resume at their committed floors: that repeats messages and skips none.
 * The same holds for the queues that the mark names as exceptions.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { MalformedError } from "../../../protocol/header.ts";
import { DELIVERY_TOPIC } from "../../../protocol/message/private_topics.ts";
import { ResponseCode } from "../../../protocol/response_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { LogHolder } from "../../../store/cleaning/holders.ts";
import type { CurrentRefusal } from "../../../store/log/refusal.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import type { StoredHost } from "../../../store/types.ts";
import type { Durability, Outcome } from "../../durability/durability.ts";
import type { EntryWriter } from "../../state/journal_entries.ts";
import { asResponseError } from "../../durability/put_outcome.ts";
import type { ServiceStore } from "../../durability/service_store.ts";
import { type JournalOwner, StateJournal } from "../../state/state_journal.ts";
import type { PlaceWatch } from "../../state/unreadable_places.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import { WHOLE_MARK } from "../../offsets/table_mark.ts";
import { areCopiesReadable } from "./copied.ts";
import type { Cursor } from "./cursor.ts";
import { CursorTable } from "./cursor_table.ts";
import { Replay } from "./entries.ts";

const logger = getLogger(["rmq", "pop"]);

const REREAD_MS = 1000;
const JOURNAL = {
  what: "the state of popping groups",
  of: DELIVERY_TOPIC,
  at: 0,
  consequence: "popping groups resume at their consumer offsets",
};

export interface CursorJournalOptions {
  readonly clock: Clock;
  readonly storeHost: StoredHost;
  /** The broker's own store. */
  readonly log: MessageStore;
  /** Says what is flushed, and in a controlled set confirmed. */
  readonly store: Pick<ServiceStore, "flush" | "flushedOffset" | "onWatermark">;
  readonly durability: Pick<Durability, "when">;
  readonly offsets: ConsumerOffsets;
  /** Decides when a journal that can't be read is given up. */
  readonly watch: PlaceWatch;
  /** A slave has cursors only between `start` and `stop`, while it acts as master. */
  readonly isSlave: boolean;
  readonly isControlled: boolean;
}

interface Owner extends JournalOwner {
  /** Called when the table equals the journal. @param lastBatchOffset where the journal's last batch is in the log */
  onReplayed(lastBatchOffset: number): void;
}

type State = "UNREAD" | "OPEN" | "LOST" | "STOPPED";

export class CursorJournal {
  readonly #options: CursorJournalOptions;
  readonly #table: CursorTable;
  readonly #owner: Owner;
  readonly #journal: StateJournal;
  #state: State;
  #marking: Promise<void> | undefined;
  /** Set during the pause after a failed read of the journal. */
  #rereading: Timer | undefined;

  constructor(options: CursorJournalOptions, table: CursorTable, owner: Owner) {
    this.#options = options;
    this.#table = table;
    this.#owner = owner;
    this.#state = options.isSlave ? "STOPPED" : "UNREAD";
    this.#journal = new StateJournal({
      durability: options.durability,
      clock: options.clock,
      storeHost: options.storeHost,
      topic: DELIVERY_TOPIC,
      store: options.log,
      owner: { ...owner, onLost: () => this.#onLost() },
    });
  }

  get state(): State {
    return this.#state;
  }

  /** Pending while the mark is being saved. Never rejects. */
  get marking(): Promise<void> | undefined {
    return this.#marking;
  }

  get entries(): EntryWriter {
    return this.#journal.entries;
  }

  get refusal(): CurrentRefusal | undefined {
    return this.#options.isSlave ? undefined : this.#options.log.refusalOf("state");
  }

  start(): void {
    if (this.#state === "STOPPED") this.#state = "UNREAD";
    this.tryOpen();
  }

  stop(): void {
    this.append();
    this.#state = "STOPPED";
    this.#rereading?.cancel();
    this.#rereading = undefined;
    this.#journal.close();
  }

  schedule(): void {
    this.#journal.schedule();
  }

  append(): void {
    if (this.#journal.isOpen) this.#journal.append();
  }

  holder(): LogHolder {
    return this.#journal.holder("the positions of popping groups", () => this.tryOpen());
  }

  /** The cursors that a replay would find. @throws I/O errors */
  peek(): Iterable<Cursor> {
    const { clock } = this.#options;
    const table = new CursorTable();
    try {
      this.#journal.peek(new Replay(table, clock.nowMs(), clock.monotonicMs()).apply);
    } catch (error) {
      if (error instanceof MalformedError) return [];
      throw error;
    }
    return table.cursors();
  }

  /** See `Cursors.whenStored`. */
  whenStored(isFinal: boolean, settle: (error: unknown) => void): void {
    if (this.#options.isSlave) return settle(undefined);
    this.#journal.whenStored((outcome) => {
      if (outcome !== "STORED") settle(this.#errorOf(outcome, isFinal));
      else if (this.#marking === undefined) settle(undefined);
      else void this.#marking.then(() => settle(undefined));
    });
  }

  #errorOf(outcome: Exclude<Outcome, "STORED">, isFinal: boolean): unknown {
    if (outcome instanceof Error) return asResponseError(outcome);
    // The consumers of a classic master go on without its slave.
    if (outcome !== "FLUSH_TIMEOUT" && !this.#options.isControlled) return undefined;
    // A master whose slaves are silent may have a successor, which has leased or finished the same messages.
    if (!isFinal && outcome !== "SLAVE_TIMEOUT") return undefined;
    const why = outcome === "FLUSH_TIMEOUT" ? "flushed to the disk" : "confirmed by the slaves";
    return new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, `not ${why} in time; try again`);
  }

  /** The table stays until the journal is read again, to tell which queues it has cursors for. */
  #onLost(): void {
    if (this.#state === "OPEN") this.#state = "LOST";
    this.#marking = undefined;
    this.#owner.onLost();
  }

  /** @returns whether memory equals the journal */
  tryOpen(): boolean {
    if (this.#state === "OPEN" || this.#state === "STOPPED") return this.#state === "OPEN";
    if (this.#state === "LOST" && this.refusal !== undefined) return false;
    if (!this.#journal.isReadable || this.#rereading !== undefined) return false;
    const { clock, log, offsets, isSlave } = this.#options;
    this.#state = "UNREAD";
    let lastBatchOffset: number | undefined;
    try {
      lastBatchOffset = this.#replay();
    } catch (error) {
      logger.error("the state of popping groups can't be read, will retry: {error}", { error });
      this.#rereading = clock.after(REREAD_MS, () => {
        this.#rereading = undefined;
        this.tryOpen();
      });
      return false;
    }
    const areReadable = [...this.#table.cursors()].every((cursor) => areCopiesReadable(log, cursor));
    if (isSlave || !areReadable) this.#journal.close();
    else if (lastBatchOffset === undefined) this.#journal.startOver();
    if (!areReadable) return false;
    this.#state = "OPEN";
    const { mark } = offsets;
    this.#owner.onReplayed(lastBatchOffset ?? 0);
    if (!isSlave && mark?.size !== 0) this.#mark();
    return true;
  }

  /**
   * @returns where the last batch is in the log; undefined, with an empty table, if the journal does not count
   * @throws I/O errors that may pass
   */
  #replay(): number | undefined {
    const { clock, offsets, watch } = this.#options;
    this.#table.clear();
    if (offsets.mark === undefined) {
      if (this.#journal.isUnused) return undefined;
      logger.info("consumer offsets were changed elsewhere: popping groups resume at these offsets");
      return undefined;
    }
    try {
      const replay = new Replay(this.#table, clock.nowMs(), clock.monotonicMs());
      this.#journal.replay(replay.apply);
      return replay.lastBatchOffset;
    } catch (error) {
      this.#table.clear();
      if (error instanceof MalformedError) {
        logger.warn(`{topic}: {error}; ${JOURNAL.consequence}`, { topic: DELIVERY_TOPIC, error });
      } else if (!watch.givesUp(JOURNAL, error)) throw error;
      return undefined;
    }
  }

  /** The whole mark follows the record that voids the old journal, or the cursors of the exceptions. */
  #mark(): void {
    const { offsets, store } = this.#options;
    const save = async () => {
      if (!this.#journal.isUnused) {
        this.append();
        await store.flush();
      }
      if (this.#marking !== marking) return;
      offsets.setMark(WHOLE_MARK);
      await offsets.flush();
    };
    const marking: Promise<void> = Promise.resolve().then(save).catch((error) => {
      logger.warn("consumer offsets can't be marked, so a crash would repeat messages: {error}", { error });
    }).finally(() => {
      if (this.#marking === marking) this.#marking = undefined;
    });
    this.#marking = marking;
  }
}
