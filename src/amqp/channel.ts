// SPDX-License-Identifier: Apache-2.0
/**
 * What the broker's thread and the AMQP worker tell each other. The broker's thread owns the sockets, users and
 * store; the worker speaks the protocol, which costs much more than storing a message.
 */
import type { Need } from "../access/access.ts";
import type { Direction } from "../access/quotas/quotas.ts";
import { atEndOfTurn } from "../base/loop/turn.ts";
import type { BrokerSettings } from "../config/broker_settings.ts";
import type { Library } from "../protocol/bodies/connected_clients.ts";
import type { JmsHolder } from "../protocol/bodies/jms_holders.ts";
import type { Holding } from "../protocol/bodies/quotas.ts";
import type { Fields } from "../protocol/header.ts";
import type { OutgoingRequest } from "../remoting/command.ts";
import type { Counts } from "./counts.ts";

const MIN_MOVED_BYTES = 16_384;

export const WORKER_SETTINGS = [
  "clusterName",
  "maxMessageBytes",
  "timerMaxDelayMs",
  "autoCreatedTopicQueueCount",
  "amqpIdleTimeoutMs",
  "amqpLeaseMs",
  "amqpMaxBufferedBytes",
  "innerCredentials",
  "memory",
] as const;

export interface WorkerSettings extends Pick<BrokerSettings, typeof WORKER_SETTINGS[number]> {
  /** This broker's remoting address. */
  readonly address: string;
  /** Undefined while no quota is set. */
  readonly quotaVersion: string | undefined;
  readonly clientTls: BrokerSettings["tls"]["client"];
  /** See `Lending`. */
  readonly mayLend: boolean;
}

/** A master that has a topic. The counts are 0 if its permissions forbid reading or writing. */
export interface Master {
  readonly name: string;
  readonly address: string;
  readonly readQueueCount: number;
  readonly writeQueueCount: number;
}

export interface TopicInfo {
  readonly masters: readonly Master[];
  /** Set if no name server responded, so that only this broker is listed. */
  readonly problem?: string | undefined;
  readonly isStatic: boolean;
  /** Known only if this broker has the topic. */
  readonly attributes: ReadonlyMap<string, string>;
}

export interface LocalResponse {
  readonly code: number;
  readonly remark: string | null;
  readonly fields: Fields | null;
  readonly body: Uint8Array | null;
}

export interface Login {
  readonly username: string;
  readonly password: string;
}

/** A message on its way from or to a client. */
export interface MeteredMessage {
  readonly id: number;
  readonly user: string | undefined;
  readonly direction: Direction;
  readonly topic: string;
  readonly byteCount: number;
}

/** "unmetered": no rate applies. "lost": the connection has ended while the message had to wait. */
export type RateOutcome = "unmetered" | "passed" | "lost";

/** The questions that the worker can ask. None fails. */
export interface Services {
  /** A request to this broker. It is not authorized again. */
  request(request: OutgoingRequest): LocalResponse;
  topic(name: string): TopicInfo;
  /** @returns the reason for a refusal */
  authorize(question: { id: number; login?: Login | undefined; needs: readonly Need[] }): string | undefined;
  /** Counts a message against rates, and is answered when they allow more. */
  pace(passage: MeteredMessage): RateOutcome;
  /** Counts what a connection takes or gives back. @returns the user of its quotas */
  hold(
    question: { id: number; holding: Holding; change: number },
  ): { user: string | undefined; refusal: string | undefined };
}

/** A question for one of the services. */
type Question = {
  [K in keyof Services]: { service: K; question: Parameters<Services[K]>[0] };
}[keyof Services];

export type ServiceCall = <K extends keyof Services>(
  service: K,
  question: Parameters<Services[K]>[0],
) => Promise<ReturnType<Services[K]>>;

/** `id` names a connection, `call` a question. */
export type ToWorker =
  | { kind: "settings"; settings: WorkerSettings }
  | { kind: "opened"; id: number; host: string }
  | { kind: "received"; id: number; bytes: Uint8Array }
  | { kind: "written"; id: number; byteCount: number }
  | { kind: "revoked"; id: number; reason: string }
  | { kind: "closed"; id: number }
  | { kind: "answer"; call: number; answer: unknown }
  | { kind: "findHolders"; call: number; group: string; places: readonly string[] }
  | { kind: "stop" };

export type ToBroker =
  | { kind: "ready" }
  | { kind: "taken"; byteCount: number }
  | { kind: "write"; id: number; bytes: Uint8Array }
  | { kind: "consumed"; id: number; byteCount: number }
  | { kind: "close"; id: number }
  | { kind: "named"; id: number; clientId: string; library: Library | undefined }
  | { kind: "ask"; call: number } & Question
  | { kind: "log"; level: "info" | "warn" | "error"; text: string }
  | { kind: "counts"; counts: Counts }
  | { kind: "holders"; call: number; holders: JmsHolder[] }
  | { kind: "stopped" };

/** Returns a function that posts events in order, all of one turn in one message. */
export function batching<Event>(port: { postMessage(events: Event[]): void }): (event: Event) => void {
  const events: Event[] = [];
  const flush = () => port.postMessage(events.splice(0));
  return (event) => {
    if (events.push(event) === 1) atEndOfTurn("send", flush);
  };
}

/** The large buffers of these events, which move to the other thread instead of being copied. All are `postable`. */
export function movedBuffers(events: readonly (ToWorker | ToBroker)[]): ArrayBuffer[] {
  const buffers: ArrayBuffer[] = [];
  for (const event of events) {
    const bytes = bytesIn(event);
    if (bytes && bytes.length >= MIN_MOVED_BYTES) buffers.push(bytes.buffer as ArrayBuffer);
  }
  return buffers;
}

function bytesIn(event: ToWorker | ToBroker): Uint8Array | null | undefined {
  if (event.kind === "received" || event.kind === "write") return event.bytes;
  return event.kind === "answer" ? (event.answer as Partial<LocalResponse> | undefined)?.body : undefined;
}

/** Joins bytes in memory of their own: posting a view would copy the whole buffer beneath it. */
export function postable(pieces: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(pieces.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const piece of pieces) {
    bytes.set(piece, at);
    at += piece.length;
  }
  return bytes;
}
