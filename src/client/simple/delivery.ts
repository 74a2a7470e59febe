// SPDX-License-Identifier: Apache-2.0
/** One attempt at a message, as the application sees it. */
import { parseDuration } from "../../base/text/time_text.ts";
import { Property } from "../../protocol/message/properties.ts";
import type { Report } from "../events.ts";
import { checkOptions, type Kind } from "../options.ts";
import { TRACE_PROPERTIES } from "../outgoing_message.ts";
import type { Held } from "./held.ts";
import type { Lease } from "./lease.ts";
import type { Settings } from "./options.ts";

/** A received message. Call one of `ack`, `retry` and `deadLetter`; later calls return the first one's result. */
export interface Message {
  readonly topic: string;
  readonly messageId: string;
  readonly tags: string | undefined;
  readonly keys: readonly string[];
  readonly messageGroup: string | undefined;
  readonly properties: ReadonlyMap<string, string>;
  /** The W3C headers that its producer set, for OpenTelemetry's `propagation.extract`. */
  readonly traceContext: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
  readonly bornTimestampMs: number;
  /** 1 for the first delivery. */
  readonly attempt: number;
  /** Aborts if the consumer loses the message, which the group then gets again. */
  readonly signal: AbortSignal;
  /** The body as UTF-8. */
  text(): string;
  json<T = unknown>(): T;
  /**
   * Resolves once the broker has stored the acknowledgement. Like the other two, it need not be awaited: a failure
   * is also an `error` event.
   * @throws LeaseLostError, or the last error after `failoverTimeoutMs`
   */
  ack(): Promise<void>;
  /**
   * Has the message delivered again, or makes it a dead letter after its last attempt.
   * @param options.delay such as `"30s"`, or in milliseconds; by default from `retryDelaysMs`
   */
  retry(options?: { delay?: string | number | undefined }): Promise<void>;
  /** Moves the message to the topic `%DLQ%group` without further attempts. */
  deadLetter(cause?: string): Promise<void>;
}

export interface Surroundings {
  readonly settings: Settings;
  readonly held: Held;
  readonly report: Report;
}

/** Timers count in 32 bits. */
const MAX_DELAY_MS = 20 * 86_400_000;
const msOf = (delay: unknown) => typeof delay === "string" ? parseDuration(delay) : delay;
const DELAY: Kind = {
  description: 'a time such as "30s" or a number of milliseconds, at most 20 days',
  fits(delay) {
    const ms = msOf(delay);
    return typeof ms === "number" && ms >= 0 && ms <= MAX_DELAY_MS;
  },
};
const decoder = new TextDecoder();

/** Makes a dead letter of a message that the application must not get. */
export function withhold(lease: Lease, around: Surroundings, problem: string): void {
  around.report(`the message ${lease.message.messageId} becomes a dead letter`, new Error(problem));
  void new Delivery(lease, around).deadLetter(problem);
}

export class Delivery implements Message {
  readonly topic: string;
  readonly messageId: string;
  readonly tags: string | undefined;
  readonly properties: ReadonlyMap<string, string>;
  readonly body: Uint8Array;
  readonly bornTimestampMs: number;
  readonly attempt: number;
  readonly #lease: Lease;
  readonly #around: Surroundings;
  #settled: Promise<void> | undefined;

  /** @param body unpacked, if the application gets the message */
  constructor(lease: Lease, around: Surroundings, body = lease.message.body) {
    const { messageId, tags, properties, bornTimestampMs } = lease.message;
    this.topic = lease.source.subscription.topic;
    this.messageId = messageId;
    this.tags = tags;
    this.properties = properties;
    this.body = body;
    this.bornTimestampMs = bornTimestampMs;
    this.attempt = lease.attempt;
    this.#lease = lease;
    this.#around = around;
  }

  get keys(): string[] {
    return this.properties.get(Property.KEYS)?.split(" ").filter((key) => key !== "") ?? [];
  }

  get messageGroup(): string | undefined {
    return this.properties.get(Property.SHARDING_KEY);
  }

  get traceContext(): Record<string, string> {
    return Object.fromEntries([...this.properties].filter(([name]) => TRACE_PROPERTIES.includes(name)));
  }

  get signal(): AbortSignal {
    return this.#lease.signal;
  }

  text(): string {
    return decoder.decode(this.body);
  }

  json<T>(): T {
    return JSON.parse(this.text());
  }

  ack(): Promise<void> {
    return this.#settle("acknowledge", () => this.#end(this.#lease.ack()));
  }

  retry(options: { delay?: string | number | undefined } = {}): Promise<void> {
    checkOptions("retry", options, { delay: DELAY }, "reject");
    const usualMs = this.#lease.delayFrom(this.#around.settings.retryDelaysMs);
    return this.#settle("retry", () => this.#retry(Math.ceil(Number(msOf(options.delay) ?? usualMs))));
  }

  deadLetter(cause?: string): Promise<void> {
    return this.#settle("dead-letter", () => this.#end(this.#lease.deadLetter(cause)));
  }

  async #retry(delayMs: number): Promise<void> {
    const lease = this.#lease;
    const { settings, held } = this.#around;
    const cause = await lease.causeIfFailed();
    if (cause !== undefined) return await this.#end(lease.deadLetter(cause));
    if (!settings.orderly || lease.isSettledAlone) {
      held.releaseLater(lease);
      return await this.#end(lease.giveBack(delayMs, true));
    }
    // Apache would repeat all that follows it. So it stays here, in front of the later messages of its message group.
    lease.attempt++;
    lease.handedMs = undefined;
    lease.isDecided = false;
    held.wake();
    setTimeout(() => held.offer(lease), delayMs).unref();
  }

  async #end(request: Promise<void>): Promise<void> {
    this.#lease.isEnding = true;
    await request;
    this.#around.held.finish(this.#lease);
  }

  #settle(verb: string, decide: () => Promise<void>): Promise<void> {
    if (this.#settled !== undefined) return this.#settled;
    const lease = this.#lease;
    lease.isDecided = true;
    this.#settled = lease.loss === undefined ? decide() : Promise.reject(lease.loss);
    this.#settled.catch((error) => {
      this.#around.held.lose(lease, `the broker did not confirm the request to ${verb} it`);
      this.#around.report(`cannot ${verb} the message ${this.messageId}`, error);
    });
    return this.#settled;
  }
}
