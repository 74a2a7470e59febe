// SPDX-License-Identifier: Apache-2.0
/**
 * What a master knows of the mirrors that write to it. It is kept in the log, behind the copies that it describes,
 * so whatever a crash or a failover leaves of the log has no position without its messages.
 */
import { getLogger } from "@logtape/logtape";
import type { Link, LinkName, Stream } from "../../protocol/bodies/mirror.ts";
import { MalformedError } from "../../protocol/header.ts";
import type { WaitingTest } from "../../protocol/message/handed_over.ts";
import { MIRROR_STATE_TOPIC } from "../../protocol/message/private_topics.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { statusName } from "../durability/put_outcome.ts";
import type { LogHolder } from "../../store/cleaning/holders.ts";
import { StateJournal, type StateJournalOptions } from "../state/state_journal.ts";

const logger = getLogger(["rmq", "broker"]);

/** Where a mirror has put a group in one topic. */
export interface Follower {
  readonly group: string;
  readonly topic: string;
  /** The group consumes this topic on the target, and is never moved again. */
  isOwn: boolean;
  /** By the source's queue id. `highest` is the highest target offset that the mirror has ever set. */
  readonly places: Record<number, { source: number; target: number; highest: number }>;
}

/** A link with its rows. Their JSON is a stored format. */
export interface LinkState {
  link: Link;
  readonly streams: Map<string, Stream>;
  readonly followers: Map<string, Follower>;
  /** False until the streams have been compared with their queues. */
  isChecked: boolean;
  /** A cache, derived from `streams`. */
  isHandedOver?: WaitingTest | undefined;
}

type Row = { link: Link } | { stream: Stream } | { follower: Follower } | { deletedTopic: string };

export const streamKey = (topic: string, queueId: number) => `${topic} ${queueId}`;
export const followerKey = (group: string, topic: string) => `${group} ${topic}`;

export class MirrorRows {
  readonly #journal: StateJournal;
  #links = new Map<number, LinkState>();
  #isDamaged = false;
  #hasFailed = false;

  constructor(options: Omit<StateJournalOptions, "topic" | "owner">) {
    const owner = { snapshot: () => this.#snapshot(), onAppended() {}, onLost() {} };
    this.#journal = new StateJournal({ ...options, topic: MIRROR_STATE_TOPIC, owner });
  }

  /** Whether the journal can never be read. */
  get isDamaged(): boolean {
    return this.#isDamaged;
  }

  holder(): LogHolder {
    const holder = this.#journal.holder("the positions of mirrors", () => {});
    return {
      ...holder,
      firstNeededOffset: (isEarly) => this.#isDamaged ? Infinity : holder.firstNeededOffset(isEarly),
    };
  }

  /** Like `reopen`, for callers that ask with each message: it does not repeat a read that has failed. */
  openIfUsed(): boolean {
    return this.#hasFailed ? this.#journal.isOpen : this.reopen();
  }

  /** @returns whether the journal is open. Requests report why it is not. */
  reopen(): boolean {
    const journal = this.#journal;
    if (journal.isOpen) this.#hasFailed = false;
    if (journal.isOpen || this.#isDamaged || journal.isUnused || !journal.isReadable) return journal.isOpen;
    try {
      this.all();
    } catch (error) {
      // An I/O error may pass.
      this.#isDamaged = error instanceof MalformedError;
      if (!this.#hasFailed) logger.error("the positions of mirrors can't be read: {error}", { error });
    }
    this.#hasFailed = !journal.isOpen;
    return journal.isOpen;
  }

  /** Reads the journal if necessary. @throws ResponseError while it is not readable, MalformedError */
  all(): LinkState[] {
    if (!this.#journal.isOpen) {
      if (!this.#journal.isReadable) throw notYet();
      this.#links = new Map();
      this.#journal.replay((entries) => {
        while (!entries.isAtEnd) this.#apply(entries.integer(), JSON.parse(entries.text()));
      });
    }
    return [...this.#links.values()];
  }

  find({ source, sourceBroker }: LinkName): LinkState | undefined {
    return this.all().find(({ link }) => link.source === source && link.sourceBroker === sourceBroker);
  }

  /** A link of another generation loses its streams and followers. */
  putLink(link: Link): LinkState {
    this.#apply(link.number, { link });
    this.#write(link.number, { link });
    return this.#links.get(link.number)!;
  }

  /** @throws ResponseError if a failed write has outdated `state` */
  put(state: LinkState, row: Row): void {
    this.requireCurrent(state);
    this.#apply(state.link.number, row);
    this.#write(state.link.number, row);
  }

  /** For use after a wait. @throws ResponseError if a failed write or a new generation has outdated `state` */
  requireCurrent(state: LinkState): void {
    if (!this.#journal.isOpen || this.#links.get(state.link.number) !== state) throw notYet();
  }

  /** Appends the changes so far before any further message. */
  appendNow(): void {
    this.#journal.append();
  }

  /** Resolves once all changes are as durable as a sent message. @throws ResponseError */
  stored(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#journal.whenStored((outcome) => {
        if (outcome === "STORED") resolve();
        else reject(new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, statusName(outcome)));
      });
    });
  }

  close(): void {
    this.#journal.append();
    this.#journal.close();
  }

  #write(number: number, row: Row): void {
    this.#journal.entries.integer(number).text(JSON.stringify(row));
  }

  /** Replay may meet rows before their link, which the snapshot then repeats. */
  #apply(number: number, row: Row): void {
    const state = this.#links.get(number);
    if ("link" in row) {
      if (state?.link.generation === row.link.generation) state.link = row.link;
      else this.#links.set(number, { ...row, streams: new Map(), followers: new Map(), isChecked: false });
    } else if ("stream" in row) {
      state?.streams.set(streamKey(row.stream.topic, row.stream.queueId), row.stream);
    } else if ("follower" in row) {
      state?.followers.set(followerKey(row.follower.group, row.follower.topic), row.follower);
    } else if (state !== undefined) {
      for (const rows of [state.streams, state.followers]) {
        for (const [key, { topic }] of rows) if (topic === row.deletedTopic) rows.delete(key);
      }
    }
  }

  *#snapshot(): Iterable<void> {
    for (const [number, state] of this.#links) {
      this.#write(number, { link: state.link });
      for (const row of rowsOf(state)) {
        // A new generation has written its own rows.
        if (this.#links.get(number) !== state) break;
        yield this.#write(number, row);
      }
    }
  }
}

function* rowsOf({ streams, followers }: LinkState): Iterable<Row> {
  for (const stream of streams.values()) yield { stream };
  for (const follower of followers.values()) yield { follower };
}

export function notYet(): ResponseError {
  return new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, "the end of the log is not confirmed yet");
}
