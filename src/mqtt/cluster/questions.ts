// SPDX-License-Identifier: Apache-2.0
/**
 * What masters ask each other with ASK_MQTT_MASTER. A request's body is a question in JSON. A master of 0.2.0 ignores
 * the fields that are marked "since 0.3.0", and refuses such questions.
 */
import { MAX_FRAME_BYTES } from "../../remoting/frame.ts";
import type { RetainedRow } from "../messages/retained.ts";
import type { LogMark, SessionRow } from "../sessions/changes.ts";

/** The fields of every question. */
export interface QuestionHeader {
  readonly cluster: string;
  /** The name of the asking master. */
  readonly from: string;
  /** The name of the master that is meant, whose address another may have by now. */
  readonly to: string;
  /** Since 0.3.0. Whether the asking master refuses the clients that lack a right. */
  readonly isEnforcing?: boolean;
  /** Since 0.4.0. The answer may have any length; see `LongAnswers`. */
  readonly takesPieces?: true;
}

/** Since 0.4.0. Asks for the next piece of an answer's body. */
export interface RestQuestion extends QuestionHeader {
  readonly ask: "rest";
  readonly restId: string;
}

/** How far a master has read the log of another. */
export interface LogPosition {
  readonly runMs: number;
  readonly offset: number;
  readonly mark?: LogMark | undefined;
}

/**
 * Asks for the messages and retained messages of a master, which the response's body holds as stored records. The
 * asking master's next read ends this one.
 */
export interface ReadQuestion extends QuestionHeader {
  readonly ask: "read";
  /** Absent at the first contact. */
  readonly position?: LogPosition | undefined;
  /** Since when the asking master has subscribers. It decides where the first read begins. */
  readonly sinceMs: number;
  /** Whether the asking master has filters. Without any, a first read may skip what an older master has stored since then. */
  readonly hasSubscribers?: boolean;
  /** Topics whose messages it does not need. */
  readonly ignored: readonly string[];
  /** The unreadable topics of the last answer. */
  readonly unreadable: readonly string[];
  /** Whether the answer waits until there is a record for it. */
  readonly waits: boolean;
  /** Since 0.3.0. The asking master fetches missing retained messages itself, so they need not be in the log again. */
  readonly fetchesRetained?: true;
  /** Since 0.3.0. If set, messages that match none of the asking master's filters are left out. */
  readonly filters?: FilterUpdate | undefined;
  /** Since 0.4.0, for a master without a port: the topics in its last answer that subscribers name. */
  readonly subscribed?: readonly string[] | undefined;
  /** Since 0.4.0. See `UncopiedLog`. */
  readonly hasKeptSessions?: boolean;
  /** Since 0.4.0. The first message before `position` whose copy the asking master may still lose. */
  readonly unsafeOffset?: number | undefined;
}

/** The start of a `FilterList`. */
export interface FilterListPosition {
  readonly listId: string;
  readonly count: number;
}

/** Continues a `FilterList` after the `count` hashes that the other master has. */
export interface FilterUpdate extends FilterListPosition {
  readonly hashesBase64: string;
  /** All of the list's wildcard patterns. */
  readonly patterns: readonly string[];
}

/** The answer to a read, in the response's field `answer`. */
export interface ReadAnswer {
  /** When the master started, which tells its runs apart. A new run may assign the last offsets of the old again. */
  readonly runMs: number;
  /** The part of the log that was read. */
  readonly fromOffset: number;
  readonly nextOffset: number;
  readonly mark: LogMark;
  /** The end of the visible log when the question arrived. */
  readonly endOffset: number;
  readonly hasPort: boolean;
  /** The topics without read permission, among those of the question and of the records. */
  readonly unreadable: readonly string[];
  /** Since 0.3.0. The log from `fromOffset` on lacks retained messages, which the question "retained" lists. */
  readonly hasMoreRetained?: boolean | undefined;
  /** Since 0.3.0. The asking master's filters that are known here. */
  readonly knownFilters?: FilterListPosition | undefined;
  /** Since 0.3.0. The other masters with an MQTT port that are known here, also absent ones. */
  readonly masters?: readonly string[] | undefined;
}

/** A session or a share, each of which lives on one master. */
export type OwnedKey = `session ${string}` | `share ${string}`;

/** "seeks" means that the master is looking for it too, and gets it unless a third one has it. */
export type Ownership = "has" | "seeks" | "none";

/** Between two sessions or shares with one key, the one that connected last stays, or else the one with the higher rank. */
export type RankedKey = readonly [
  key: OwnedKey,
  rank: number,
  username: string | null,
  /** Since 0.3.0. Null for a share, and where `Session.connectedMs` is unknown. */
  connectedMs?: number | null,
];

/** The client that a master vouches for when it connects to the MQTT port of another. */
export interface ForwardedClient {
  readonly host: string;
  readonly port: number;
  readonly isSecure: boolean;
  /** Set for the member of a share, whose password is checked already. */
  readonly member?: { readonly clientId: string; readonly username: string | undefined };
}

/** The stand-in for a kept member of a share that moves. */
export interface StandInRequest {
  readonly clientId: string;
  readonly username: string | undefined;
  readonly expirySeconds: number;
  readonly text: string;
  readonly qos: number;
}

/** A client with a provisional session on the asking master. */
export interface MovedClient {
  readonly clientId: string;
  readonly username: string | undefined;
  readonly connectedMs: number;
}

/** A message of a backlog that moves, or a piece of a long one. */
export interface MovedMessage {
  /** In the log of the asking master. */
  readonly offset: number;
  /** The master that has stored it first. */
  readonly origin: string;
  /** The keys of the filters that list it. */
  readonly filters: readonly string[];
  /** The original record. */
  readonly base64: string;
  readonly isLast: boolean;
}

/** See `moves/steps.ts`. */
export type AdoptionStep =
  | { readonly kind: "sessions"; readonly rows: readonly SessionRow[]; readonly isFirst: boolean }
  | { readonly kind: "messages"; readonly messages: readonly MovedMessage[] }
  | { readonly kind: "commit" | "abort" };

/** A session is "known" if an earlier move has brought it, and "superseded" if its client has asked for a new one since. */
export type AdoptionVerdict = "wanted" | "known" | "superseded";

export interface Questions {
  find: { question: { keys: readonly OwnedKey[] }; answer: Ownership[] };
  /** The answer lists what the asking master must give up. The other gives up the rest that both have. */
  compare: { question: { held: readonly RankedKey[] }; answer: OwnedKey[] };
  admit: { question: { guest: ForwardedClient }; answer: { address: string; ticket: string } };
  enrol: { question: { members: readonly StandInRequest[] }; answer: null };
  /** Since 0.3.0. Before a share moves: the messages of an absent master from this position on are still owed to it. */
  rewind: { question: { name: string; position: LogPosition }; answer: null };
  /** Ends the session that stands for a member of a share. */
  dismiss: { question: { clientId: string }; answer: null };
  /** Since 0.3.0. The hashes of the client ids of all sessions, in base64. */
  clients: { question: Record<never, never>; answer: string };
  /** Since 0.3.0. When each client last connected; null if that is unknown. */
  connected: { question: { clientIds: readonly string[] }; answer: (number | null)[] };
  /** Since 0.3.0. For each client, the hashes of its older session's subscriptions in base64; null if it has none. */
  moved: { question: { clients: readonly MovedClient[] }; answer: (string | null)[] };
  /** Since 0.3.0. Lists the retained messages and their removals. Pages are asked in order, from 0. */
  retained: { question: { page: number }; answer: { rows: RetainedRow[]; isLast: boolean } };
  /** Since 0.4.0. Those of the RocketMQ topics that have subscribers. */
  subscribed: { question: { topics: readonly string[] }; answer: string[] };
  /** Since 0.4.0. The answer has a verdict for each row of the step. For `sets`, see `Peers.missing`. */
  adopt: {
    question: { moveId: string; sets: readonly string[] | undefined; step: AdoptionStep };
    answer: AdoptionVerdict[];
  };
}

export type Question = {
  [Ask in keyof Questions]: QuestionHeader & { readonly ask: Ask } & Questions[Ask]["question"];
}[keyof Questions];

/** The remark with which every release refuses a later one's question. */
export const UNKNOWN_QUESTION = "unknown question";

/** Without `takesPieces`: the largest record or retained message, which must fit a frame with a few smaller ones. */
export const MAX_RECORD_BYTES = MAX_FRAME_BYTES - (1 << 20);

/** The answering master forgets the oldest of the asking ones beyond this. */
export const MAX_ASKING_MASTERS = 256;

/** How long a read waits for a record. */
export const READ_WAIT_MS = 5000;
