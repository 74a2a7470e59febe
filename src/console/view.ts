// SPDX-License-Identifier: Apache-2.0
import type { Cluster } from "../admin/cluster.ts";
import { describeError } from "../admin/checks/sentences.ts";
import type { Entry } from "./observe/journal.ts";
import type { Observer } from "./observe/observer.ts";
import type { Locale, Text } from "./text/locale.ts";

/** What a page needs to know about one request and its reader. */
export interface View extends Locale {
  /** Holds only what the reader may see. */
  readonly observer: Observer;
  readonly path: string;
  readonly params: Readonly<Record<string, string>>;
  readonly query: Readonly<Record<string, string | undefined>>;
  readonly theme: string | undefined;
  /** Undefined without login. */
  readonly user: string | undefined;
  /** False before login, when pages must not reveal anything about the cluster. */
  readonly isAdmitted: boolean;
  /** For a page that stays open: false once the session has ended, or must use another observer. */
  isStillAdmitted(): Promise<boolean>;
  /** Whether the reader has `Get` on the cluster. Otherwise it sees its own topics and groups, and no server. */
  readonly seesCluster: boolean;
  /** Whether to show buttons for topics, groups and messages. Brokers decide about the requests behind them. */
  readonly mayChange: boolean;
  /** Whether to show buttons for brokers, clients, users and quotas. */
  readonly mayAdminister: boolean;
  /** Asks a broker whether the reader is a super user. True without login. */
  isSuper(): Promise<boolean>;
  /** The journal without the changes of others, unless the reader is a super user: they hold rules and settings. */
  events(): Entry[];
  /** Default values of the broker keys. */
  readonly brokerDefaults: ReadonlyMap<string, string>;
  /** A view of the cluster that signs as the reader and has its own list of failures. */
  cluster(): Cluster;
}

/** An error for the reader, in both languages. */
export class Refusal extends Error {
  override name = "Refusal";
  readonly text: Text;
  readonly status: number;

  constructor(english: string, chinese: string, status = 400) {
    super(english);
    this.text = [english, chinese];
    this.status = status;
  }
}

export function explain({ t }: Locale, error: unknown): string {
  return error instanceof Refusal ? t(...error.text) : describeError(error);
}

/** Parses a field or parameter; undefined if it is empty. @throws Refusal */
export function wholeNumber(
  label: string,
  text: string | undefined,
  min = 0,
  max = Number.MAX_SAFE_INTEGER,
): number | undefined {
  if (!text) return undefined;
  const value = Number(text);
  if (/^-?\d+$/.test(text) && value >= min && value <= max) return value;
  const range = max === Number.MAX_SAFE_INTEGER ? `≥ ${min}` : `${min}–${max}`;
  throw new Refusal(
    `${label}: expected a whole number (${range}), got "${text}".`,
    `${label}：应为整数（${range}），而不是“${text}”。`,
  );
}

/** Parses a time in the reader's zone, or a duration before `nowMs`; undefined if it is empty. @throws Refusal */
export function moment(
  { parseMoment, w }: Locale,
  text: string | undefined,
  nowMs = Date.now(),
): number | undefined {
  if (!text) return undefined;
  const ms = parseMoment(text.trim(), nowMs);
  if (ms !== undefined) return ms;
  throw new Refusal(
    `"${text}" is not a time. Write ${w.timeHint}.`,
    `“${text}”不是有效时间。示例：${w.timeHint}。`,
  );
}
