// SPDX-License-Identifier: Apache-2.0
/**
 * The log of an acting master: appended messages are stored by other brokers, never locally. It behaves like
 * a real log: offsets grow, and a watermark follows as messages are stored. If one message fails, all later
 * pending ones count as lost, as after a failed write. A failure can duplicate messages but skips none.
 *
 * A rejected topic is retried after a backoff, with nothing else in flight. Otherwise the messages behind it
 * would be sent again on every attempt.
 */
import { getLogger } from "@logtape/logtape";
import { backoffMs } from "../../../base/loop/backoff.ts";
import type { Clock } from "../../../base/loop/clock.ts";
import { type Appended, type MessageDraft, StoreRefusedError } from "../../../store/types.ts";
import type { Outcome } from "../../durability/durability.ts";

const logger = getLogger(["rmq", "broker"]);

export interface EscapeLogOptions {
  /** Resolves when another broker has stored the message. */
  send: (draft: MessageDraft) => Promise<unknown>;
  clock: Clock;
}

interface Entry {
  readonly endOffset: number;
  state: "IN_FLIGHT" | "STORED" | "FAILED";
  readonly settles: ((outcome: Outcome) => void)[];
}

interface Pause {
  readonly untilMs: number;
  readonly failureCount: number;
}

/** Above every real log offset, so that real offsets compare as already stored. */
const FIRST_OFFSET = 2 ** 52;
const BACKOFF = { firstMs: 500, maxMs: 30_000 };
const MAX_TOPICS = 10_000;
/** Includes messages that already count as lost. A single message may exceed the limit. */
const MAX_BYTES_IN_FLIGHT = 32 << 20;
/** How long other topics yield to a topic that is due for a retry; longer than its retry interval. */
const TURN_MS = 1000;

export class EscapeLog {
  readonly #options: EscapeLogOptions;
  /** Pending entries, in order. */
  #entries: Entry[] = [];
  #nextOffset = FIRST_OFFSET;
  #isOpen = false;
  /** The retry in flight for a rejected topic. */
  #probe: Entry | undefined;
  /** Other topics are rejected until then, so that the log drains for a retry. */
  #turnUntilMs = -Infinity;
  #bytesInFlight = 0;
  readonly #pauses = new Map<string, Pause>();
  readonly #watermarkListeners: (() => void)[] = [];
  readonly #lossListeners: (() => void)[] = [];
  #flushWaiters: (() => void)[] = [];

  constructor(options: EscapeLogOptions) {
    this.#options = options;
  }

  /** Starts accepting messages. */
  open(): void {
    this.#isOpen = true;
    this.#pauses.clear();
    this.#turnUntilMs = -Infinity;
  }

  /** Stops accepting messages and waits for those in flight. */
  async close(): Promise<void> {
    this.#isOpen = false;
    await this.flush();
  }

  get writtenOffset(): number {
    return this.#nextOffset;
  }

  /** Every earlier message is stored by another broker or counts as lost. */
  get flushedOffset(): number {
    return this.#entries.length === 0 ? this.#nextOffset : this.#entries[0].endOffset - 1;
  }

  /** Resolves when no message is pending. */
  flush(): Promise<void> {
    if (this.#entries.length === 0) return Promise.resolve();
    return new Promise((resolve) => this.#flushWaiters.push(resolve));
  }

  /** @throws StoreRefusedError if the log is closed or busy, or the topic is backing off */
  append(draft: MessageDraft): Appended {
    const { clock } = this.#options;
    if (!this.#isOpen) throw refused("this broker is a slave and is not acting as master");
    if (this.#probe !== undefined) throw refused("a retry to another broker is in flight");
    const pause = this.#pauses.get(draft.topic);
    this.#requireTurn(draft.topic, pause);
    const bytes = draft.body.length + draft.properties.length;
    if (this.#bytesInFlight > 0 && this.#bytesInFlight + bytes > MAX_BYTES_IN_FLIGHT) {
      throw refused("too many bytes in flight to other brokers");
    }
    const physicalOffset = this.#nextOffset++;
    const entry: Entry = { endOffset: this.#nextOffset, state: "IN_FLIGHT", settles: [] };
    this.#entries.push(entry);
    if (pause !== undefined) {
      this.#probe = entry;
      this.#turnUntilMs = -Infinity;
    }
    this.#bytesInFlight += bytes;
    this.#options.send(draft).finally(() => {
      this.#bytesInFlight -= bytes;
    }).then(
      () => {
        if (this.#pauses.delete(draft.topic)) {
          logger.info("other brokers accept messages for {topic} again", { topic: draft.topic });
        }
        this.#onEnd(entry, "STORED");
      },
      (error) => {
        this.#pause(draft.topic, error);
        this.#onEnd(entry, "FAILED");
      },
    );
    return { physicalOffset, queueOffset: 0, endOffset: entry.endOffset, storeTimestampMs: clock.nowMs() };
  }

  /** @throws StoreRefusedError while the topic is backing off, or another topic is due for a retry */
  #requireTurn(topic: string, pause: Pause | undefined): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (pause === undefined) {
      if (nowMs < this.#turnUntilMs) throw refused("waiting for the retry of another topic");
      return;
    }
    const isOver = nowMs >= pause.untilMs;
    if (isOver && this.#entries.length === 0) return;
    // Reserve a turn. It expires if the caller does not retry.
    if (isOver) this.#turnUntilMs = nowMs + TURN_MS;
    throw refused(`no other broker accepts messages for ${topic}`);
  }

  /** Calls `settle` when every message up to `endOffset` is stored, or one has failed. */
  when(endOffset: number, settle: (outcome: Outcome) => void): void {
    const [first] = this.#entries;
    const entry = first && this.#entries[endOffset - first.endOffset];
    // The offset belongs to the real log or is already settled.
    if (entry === undefined) settle("STORED");
    else entry.settles.push(settle);
  }

  onWatermark(listener: () => void): void {
    this.#watermarkListeners.push(listener);
  }

  onLoss(listener: () => void): void {
    this.#lossListeners.push(listener);
  }

  #onEnd(entry: Entry, state: "STORED" | "FAILED"): void {
    if (this.#probe === entry) this.#probe = undefined;
    entry.state = state;
    const entries = this.#entries;
    let count = 0;
    while (count < entries.length && entries[count].state === "STORED") count++;
    const stored = entries.splice(0, count);
    const lost = entries.length > 0 && entries[0].state === "FAILED" ? entries.splice(0) : [];
    for (const { settles } of stored) for (const settle of settles) settle("STORED");
    if (lost.length > 0) {
      const error = refused("no other broker has stored the message");
      for (const listener of this.#lossListeners) listener();
      for (const { settles } of lost) for (const settle of settles) settle(error);
    }
    if (stored.length + lost.length > 0) { for (const listener of this.#watermarkListeners) listener(); }
    if (entries.length === 0) { for (const resolve of this.#flushWaiters.splice(0)) resolve(); }
  }

  #pause(topic: string, error: unknown): void {
    const before = this.#pauses.get(topic);
    const nowMs = this.#options.clock.monotonicMs();
    if (before !== undefined && nowMs < before.untilMs) return;
    if (before === undefined) logger.warn("can't forward to {topic}, will retry: {error}", { topic, error });
    if (this.#pauses.size >= MAX_TOPICS) this.#pauses.clear();
    const failureCount = before?.failureCount ?? 0;
    this.#pauses.set(topic, {
      untilMs: nowMs + backoffMs(BACKOFF, failureCount),
      failureCount: failureCount + 1,
    });
  }
}

function refused(message: string): StoreRefusedError {
  return new StoreRefusedError("IS_COPY", message);
}
