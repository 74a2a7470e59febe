// SPDX-License-Identifier: Apache-2.0
/** A connection owns sessions, and a session owns links. These are the parts of an owner that they use. */
import type { Buffer } from "node:buffer";
import type { Need } from "../../access/access.ts";
import type { ProducerPresence } from "../cluster/producer_presence.ts";
import type { SessionSender } from "../cluster/sender.ts";
import type { Context } from "../context.ts";
import type { UnsettledMessage } from "../delivery/feed.ts";
import type { Client, Feeds } from "../delivery/feeds.ts";
import type { Performative } from "../wire/frames.ts";
import type { Typed } from "../wire/values.ts";
import type { ConnectionQuotas } from "./connection_quotas.ts";
import type { Intake } from "./intake.ts";
import type { RollbackWatch } from "./rollback_watch.ts";
import type { Transactions } from "./transactions.ts";
import type { Transport } from "./transport.ts";

export interface OwningConnection extends Client {
  readonly context: Context;
  readonly feeds: Feeds;
  readonly producers: ProducerPresence;
  readonly transport: Transport;
  readonly intake: Intake;
  readonly quotas: ConnectionQuotas;
  readonly transactions: Transactions;
  readonly host: string;
  readonly username: string | undefined;
  readonly isQpidJms: boolean;
  readonly maxFrameBytes: number;
  linkCount: number;
  /** Frames that wait for the windows of its sessions. */
  blockedCount: number;
  send(channel: number, fields: Performative): void;
  /** Closes the connection with the error. */
  fail(error: unknown): void;
  /** Whether `authorize` would pass without asking the broker. */
  hasRights(needs: readonly Need[]): boolean;
}

export interface OwningSession {
  readonly connection: OwningConnection;
  readonly sender: SessionSender;
  readonly rollbackWatch: RollbackWatch;
  /** Whether a message can be sent now. */
  readonly isClear: boolean;
  /** The session ends only after `work`. */
  track(work: Promise<unknown>): void;
  send(fields: Performative): void;
  /** Like `send`, but after the transfers that wait for the window. */
  sendInOrder(make: () => Performative): void;
  /** @param link the fields of a link's flow state */
  flowOf(link: object): Performative;
  /** Tells the peer the outcome of one of its deliveries. Outcomes are never merged into ranges. */
  sendOutcome(deliveryId: number, state: Typed, settled: boolean): void;
  /** @param held undefined if the delivery is settled in advance @returns the delivery id */
  transfer(link: DeliveringLink, payload: Buffer, held: UnsettledMessage | undefined): number;
  /** Forgets a delivery of a link that has ended. */
  takeUnsettled(deliveryId: number): UnsettledMessage;
}

/** A link on which the broker sends, as far as its session tracks its deliveries. */
export interface DeliveringLink {
  readonly handle: number;
  onSettled(deliveryId: number, held: UnsettledMessage, isTransacted: boolean): void;
  /** Keeps the message from this link. */
  bar(held: UnsettledMessage): void;
  /** Closes the link with the error. */
  fail(error: unknown): void;
}
