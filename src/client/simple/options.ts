// SPDX-License-Identifier: Apache-2.0
import type { ClientTls } from "../../base/tls/connect.ts";
import type { Credentials } from "../../remoting/signature.ts";
import * as kinds from "../options.ts";
import { FAILOVER_TIMEOUT_MS } from "../reconnect_backoff.ts";
import { RETRY_DELAYS_MS } from "../../requests/pop_api.ts";

export interface SimpleConsumerOptions {
  /** `host:port` items separated by `;`. */
  nameServers: string;
  group: string;
  /** Maps each topic to a filter: `*`, tags separated by `||`, or an SQL92 expression. */
  subscriptions: Record<string, string | { sql: string }>;
  /**
   * Names this consumer, and must be unique in its group. In a broadcasting group, a consumer resumes where the last
   * one with its id has stopped. Default: a new id.
   */
  clientId?: string | undefined;
  /** Where a new group, or a new member of a broadcasting one, starts. Default: `last`. */
  from?: "first" | "last" | undefined;
  /** The next message of a message group comes only after the previous one is acknowledged. Default: false. */
  orderly?: boolean | undefined;
  /**
   * The consumer asks for no more while it has this many unacknowledged messages. Each further broker and topic can
   * add 32. Default: 128.
   */
  maxUnacked?: number | undefined;
  /** Attempts before a message becomes a dead letter. Default: the group's retries plus one, or 17 if unreadable. */
  maxAttempts?: number | undefined;
  /** The delay before each retry; the last value repeats. Default: 10 s, 30 s, 1 min and so on, up to 2 h. */
  retryDelaysMs?: readonly number[] | undefined;
  /** How soon the messages of a consumer that has died come again. Leases are renewed. Default: 30 s. */
  leaseMs?: number | undefined;
  /** A message that is neither acknowledged nor retried in this time is given up. Default: 15 min. */
  maxHandlingMs?: number | undefined;
  /** How long an acknowledgement waits for a broker to come back. Default: 30 s. */
  failoverTimeoutMs?: number | undefined;
  /** Stops the consumer. A loop may still settle the message in hand, for up to `leaseMs`. */
  signal?: AbortSignal | undefined;
  /** Needed if the cluster has access control. */
  credentials?: Credentials | undefined;
  /** Connect to name servers and brokers with TLS. */
  tls?: ClientTls | undefined;
}

const KINDS = {
  ...kinds.CONNECTION,
  subscriptions: kinds.required(kinds.subscriptions),
  clientId: kinds.text,
  from: kinds.start,
  orderly: kinds.flag,
  maxUnacked: kinds.atLeast(1),
  maxAttempts: kinds.atLeast(1),
  retryDelaysMs: kinds.delays,
  leaseMs: kinds.atLeast(1000),
  maxHandlingMs: kinds.atLeast(1),
  failoverTimeoutMs: kinds.atLeast(0),
  signal: kinds.signal,
};

export interface Settings {
  readonly group: string;
  readonly from: "first" | "last";
  readonly orderly: boolean;
  readonly maxUnacked: number;
  readonly maxAttempts: number | undefined;
  readonly retryDelaysMs: readonly number[];
  readonly leaseMs: number;
  readonly maxHandlingMs: number;
  readonly failoverTimeoutMs: number;
}

/** @throws TypeError */
export function settingsOf(options: SimpleConsumerOptions): Settings {
  kinds.checkOptions("SimpleConsumer", options, KINDS, "reject");
  if (Object.keys(options.subscriptions).length === 0) {
    throw new TypeError("SimpleConsumer: subscriptions must name a topic");
  }
  return {
    group: options.group,
    from: options.from ?? "last",
    orderly: options.orderly ?? false,
    maxUnacked: Math.floor(options.maxUnacked ?? 128),
    maxAttempts: Number(options.maxAttempts) || undefined,
    retryDelaysMs: options.retryDelaysMs ?? RETRY_DELAYS_MS,
    leaseMs: Math.floor(options.leaseMs ?? 30_000),
    maxHandlingMs: Number(options.maxHandlingMs ?? 900_000),
    failoverTimeoutMs: Number(options.failoverTimeoutMs ?? FAILOVER_TIMEOUT_MS),
  };
}
