// SPDX-License-Identifier: Apache-2.0
/**
 * Makes the commit of a JMS transaction atomic. A commit appends, with nothing in between:
 *
 *     a staged copy of each message | the decision | each message
 *
 * A crash, a failed write and a failover all leave a prefix of the log. Without the decision, nothing has
 * happened. With it, the records that follow it show which messages are missing, and these are appended behind a
 * decision of their own. No other decision is appended before that, so only the last one can be incomplete.
 *
 * A large commit takes several turns, with other senders' records in between. Each run of its messages follows a
 * decision for all that are left, and ends with one that marks the pause. Other commits wait.
 *
 * The decision also lists the messages that the transaction has consumed. Their POP acknowledgements may
 * therefore be late or lost. All state is in the log, and is as durable and as replicated as the messages.
 */
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import { StepQueue, type Steps } from "../../base/loop/steps.ts";
import { isJmsGroup } from "../../protocol/jms_groups.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { type MessageDraft, MessageIllegalError, StoreRefusedError } from "../../store/types.ts";
import type { Outcome } from "../durability/durability.ts";
import { asResponseError } from "../durability/put_outcome.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import { CommitRecords, type Decision, type RecordOptions } from "./commit_records.ts";
import { ConsumedMessages, type Row } from "./consumed.ts";

const logger = getLogger(["rmq", "broker"]);

/** A start reads about this many decisions. */
export const DECISIONS_PER_BASE = 1000;
export const MESSAGES_PER_STEP = 500;
const BYTES_PER_STEP = 2 << 20;
const RETRY_MS = 1000;
const NOTHING = { staged: [0, 0], rewound: [], consumed: [] } as const;

export interface CommitsOptions extends RecordOptions {
  offsets: Pick<ConsumerOffsets, "onRewind">;
  durability: { when(endOffset: number, mayWait: boolean, settle: (outcome: Outcome) => void): void };
}

export class JmsCommits {
  readonly #options: CommitsOptions;
  readonly #records: CommitRecords;
  /** Undefined while it must be read from the log, and the last commit may be incomplete. */
  #consumed: ConsumedMessages | undefined;
  #base = 0;
  /** The queue offset from which the next base is due. */
  #nextBase = 0;
  /** Rewinds that are not written yet. */
  readonly #rewound = new Set<string>();
  readonly #queue = new StepQueue();
  /** The staged messages that the paused commit has yet to append. */
  #rest: Decision["staged"] | undefined;
  #retry: Timer | undefined;
  #failure: string | undefined;
  #isStarted = false;

  constructor(options: CommitsOptions) {
    this.#options = options;
    this.#records = new CommitRecords(options);
    options.store.onLoss(() => this.#startOver());
    if (this.#records.nextOffset > 0) options.offsets.onRewind = this.#onRewind;
  }

  /** Completes the commit that a crash or a failover has interrupted. Only for a master. */
  start(): void {
    this.#isStarted = true;
    this.#tryRecovery();
  }

  stop(): void {
    this.#queue.finish();
    this.#isStarted = false;
    this.#retry?.cancel();
  }

  /** @throws ResponseError while the last commit can't be completed */
  consumed(): Pick<ConsumedMessages, "has" | "hasGroup"> {
    if (this.#consumed === undefined) this.#tryRecovery();
    if (this.#consumed !== undefined) return this.#consumed;
    const remark = `an earlier JMS commit is not complete yet: ${this.#failure}`;
    throw new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, remark);
  }

  /** Runs a job that calls `commit`, once earlier ones have ended. @param job must not throw */
  inOrder(job: Steps): void {
    this.#queue.add(job);
  }

  /**
   * Only for a job of `inOrder`.
   * @param settle after any outcome but "STORED", either all of the commit takes effect or none of it
   * @throws ResponseError, StoreRefusedError, MessageIllegalError: none of it takes effect
   */
  *commit(
    drafts: readonly MessageDraft[],
    consumed: readonly Row[],
    settle: (outcome: Outcome) => void,
  ): Steps {
    const { store, durability } = this.#options;
    const table = this.consumed();
    const runs = runsOf(drafts);
    if (this.#records.nextOffset >= this.#nextBase) this.#writeBase();
    let end = 0;
    for (const run of runs) {
      if (run !== runs[0]) yield* this.pause(table);
      this.#requireQueues(run);
      for (const draft of run) end = this.#records.stage(draft) + 1;
    }
    let from = end - drafts.length;
    this.#decide({ ...NOTHING, staged: [from, end], consumed });
    try {
      for (const run of runs) {
        if (run !== runs[0]) yield* this.#pauseBefore([from, end], table);
        for (const draft of run) store.append(draft);
        from += run.length;
      }
    } catch (error) {
      this.#startOver();
      return settle(new StoreRefusedError("WRITE_FAILED", messageOf(error), { cause: error }));
    }
    durability.when(store.maxPhysicalOffset, true, settle);
  }

  /**
   * @param table from `consumed`
   * @throws StoreRefusedError if records were lost meanwhile; recovery then completes what was decided
   */
  *pause(table: object): Steps {
    yield;
    if (this.#consumed !== table) {
      throw new StoreRefusedError("WRITE_FAILED", "a write to the log has failed");
    }
  }

  *#pauseBefore(rest: Decision["staged"], table: object): Steps {
    this.#decide({ ...NOTHING, staged: rest, isPause: true });
    this.#rest = rest;
    yield* this.pause(table);
    this.#rest = undefined;
    this.#decide({ ...NOTHING, staged: rest });
  }

  /** Resolves once no crash can bring back the lists of the groups that were moved back. @throws ResponseError */
  async flushRewinds(): Promise<void> {
    if (!this.#isStarted || this.#records.nextOffset === 0) return;
    if (this.#rewound.size > 0) this.consumed();
    await this.#options.store.flush().catch((error) => Promise.reject(asResponseError(error)));
    if (this.#rewound.size === 0) return;
    const remark = "the log can't be written, so JMS consumers may skip what they have consumed; try again";
    throw new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, remark);
  }

  /** After the decision, a queue that can't be opened would block the commits to all others. */
  #requireQueues(drafts: readonly MessageDraft[]): void {
    for (const { topic, queueId } of drafts) this.#options.store.requireQueue(topic, queueId);
  }

  #decide(change: Omit<Decision, "base">): void {
    const decision = { ...change, base: this.#base };
    this.#records.decide(decision);
    this.#apply(decision);
  }

  #apply({ rewound, consumed }: Decision): void {
    const table = this.#consumed!;
    for (const group of rewound) table.forget(group);
    for (const row of consumed) table.addRow(row);
    table.trim();
    // A broker without JMS transactions does not pay for the listener.
    this.#options.offsets.onRewind = this.#onRewind;
  }

  #writeBase(): void {
    const base = this.#records.nextOffset;
    try {
      this.#records.decide({ ...NOTHING, consumed: this.#consumed!.toRows(), base });
      this.#base = base;
    } catch (error) {
      // The table is larger than a file of the log. The old base remains valid.
      if (!(error instanceof MessageIllegalError)) throw error;
    }
    this.#nextBase = base + DECISIONS_PER_BASE;
  }

  /** An operator who moves a group back wants its messages delivered again. */
  readonly #onRewind = (group: string): void => {
    if (!isJmsGroup(group) || this.#consumed?.hasGroup(group) === false) return;
    this.#rewound.add(group);
    try {
      if (this.#consumed !== undefined) this.#writeRewinds();
    } catch {
      this.#startOver();
    }
  };

  #writeRewinds(): void {
    const { store, durability } = this.#options;
    const rewound = [...this.#rewound].filter((group) => this.#consumed!.hasGroup(group));
    // The last decision must name what a paused commit has left.
    const pause = this.#rest && { staged: this.#rest, isPause: true };
    if (rewound.length > 0) this.#decide({ ...NOTHING, ...pause, rewound });
    this.#rewound.clear();
    if (rewound.length === 0) return;
    durability.when(store.maxPhysicalOffset, false, (outcome) => {
      if (outcome instanceof Error) rewound.forEach((group) => this.#rewound.add(group));
    });
  }

  #startOver(): void {
    this.#consumed = undefined;
    this.#rest = undefined;
    if (!this.#isStarted) return;
    this.#retry ??= this.#options.clock.after(RETRY_MS, () => {
      this.#retry = undefined;
      if (this.#consumed === undefined) this.#tryRecovery();
    });
  }

  #tryRecovery(): void {
    try {
      if (!this.#records.isReadable) throw new StoreRefusedError("WRITE_FAILED", "it is not durable yet");
      this.#recover();
      this.#failure = undefined;
    } catch (error) {
      this.#startOver();
      const isNew = messageOf(error) !== this.#failure;
      this.#failure = messageOf(error);
      if (isNew) {
        logger.warn("JMS commits fail until the last one is complete: {why}", { why: this.#failure });
      }
    }
  }

  #recover(): void {
    const records = this.#records;
    const endOffset = records.nextOffset;
    const last = records.decisionAt(endOffset - 1);
    this.#consumed = new ConsumedMessages();
    // Without the last decision its base is unknown, but can't be further back than this.
    this.#base = last?.base ?? Math.max(0, endOffset - 2 * DECISIONS_PER_BASE);
    this.#nextBase = this.#base + DECISIONS_PER_BASE;
    for (let queueOffset = this.#base; queueOffset < endOffset; queueOffset++) {
      const decision = records.decisionAt(queueOffset);
      if (decision !== undefined) this.#apply(decision);
    }
    if (last !== undefined) this.#complete(last.staged, last.isPause ? undefined : last.endOffset);
    this.#writeRewinds();
  }

  /** @param offset the end of the decision, if messages may follow it */
  #complete([from, end]: Decision["staged"], offset: number | undefined): void {
    const records = this.#records;
    for (; from < end && offset !== undefined; from++) {
      const draft = records.stagedAt(from);
      // The commit is as old as the log's first file, or the store is damaged.
      if (draft === undefined) return;
      offset = records.endOfCopy(offset, draft);
      if (offset === undefined) break;
    }
    if (from === end) return;
    const missing = Array.from({ length: end - from }, (_, at) => records.stagedAt(from + at));
    if (missing.includes(undefined)) {
      return logger.error("{count} messages of an interrupted JMS commit can't be read, and are lost", {
        count: missing.length,
      });
    }
    this.#requireQueues(missing as MessageDraft[]);
    this.#decide({ ...NOTHING, staged: [from, end] });
    for (const draft of missing) this.#options.store.append(draft!);
    logger.info("stored the last {count} messages of an interrupted JMS commit", { count: missing.length });
  }
}

/** Divides the messages of a commit into steps. */
function runsOf(drafts: readonly MessageDraft[]): MessageDraft[][] {
  const runs: MessageDraft[][] = [[]];
  let byteCount = 0;
  for (const draft of drafts) {
    if (runs.at(-1)!.length === MESSAGES_PER_STEP || byteCount >= BYTES_PER_STEP) {
      runs.push([]);
      byteCount = 0;
    }
    runs.at(-1)!.push(draft);
    byteCount += draft.body.length + draft.properties.length;
  }
  return runs;
}
