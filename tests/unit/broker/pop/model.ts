// SPDX-License-Identifier: Apache-2.0
/**
 * The reference model of one group's delivery state: a plain array that is scanned naively. Several responses are
 * legal at any time, so the model judges the broker's instead of predicting it.
 */
import assert from "node:assert/strict";

export type Order = "NONE" | "QUEUE" | "KEY";

export interface Sent {
  readonly body: string;
  readonly queueId: number;
  readonly key: string;
  /** Infinity without a time to live. */
  readonly expiryMs: number;
}

/** One delivery of a message. It stays the message's last until the next. */
export interface Delivery {
  readonly attempt: number;
  readonly receiver: string;
  readonly isAlone: boolean;
  deadlineMs: number;
  end: "silence" | "report" | "release";
}

interface Entry extends Sent {
  state: "open" | "finished" | "dead";
  /** The attempts that have counted before `delivery`. */
  count: number;
  /** The attempt before `delivery` ended in silence, after half of them. */
  wasSuspect: boolean;
  delivery: Delivery | undefined;
  /** It was acknowledged behind an open message of its queue. */
  mayReturn: boolean;
}

export interface Pop {
  readonly receiver: string;
  readonly maxCount: number;
  readonly isOneKey: boolean;
  readonly leaseMs: number;
}

export interface Rules {
  readonly order: Order;
  readonly maxAttempts: number;
  /** The consumers fetch ahead, and a server renews their leases. */
  readonly isRenewed: boolean;
}

export class Model {
  readonly #rules: Rules;
  readonly #entries: Entry[] = [];
  #nowMs = 0;

  constructor(rules: Rules) {
    this.#rules = rules;
  }

  /** The bodies of the messages that must still come or be acknowledged. */
  get open(): string[] {
    return this.#entries.filter((entry) => this.#isOpen(entry)).map(({ body }) => body);
  }

  /** The broker counts these as lag until a read has found them gone. */
  get expiredCount(): number {
    return this.#entries.filter((entry) => entry.state === "open" && !this.#isOpen(entry)).length;
  }

  get dead(): string[] {
    return this.#entries.filter(({ state }) => state === "dead").map(({ body }) => body);
  }

  send(sent: Sent): void {
    this.#entries.push({ ...sent, ...UNTOUCHED });
  }

  /** An operator moves the group to the start of all queues. */
  rewind(): void {
    for (const entry of this.#entries) Object.assign(entry, UNTOUCHED);
  }

  /** A broker that starts has forgotten which acks came early. */
  restart(): void {
    for (const entry of this.#entries) entry.mayReturn = false;
  }

  passTo(nowMs: number): void {
    this.#nowMs = nowMs;
    for (const entry of this.#entries) {
      const { state, delivery, expiryMs } = entry;
      if (state !== "open" || delivery === undefined || delivery.deadlineMs > nowMs) continue;
      const isBlamed = (delivery.isAlone ? delivery.end !== "release" : delivery.end === "report") &&
        delivery.deadlineMs < expiryMs;
      if (isBlamed && delivery.attempt === this.#rules.maxAttempts) entry.state = "dead";
    }
  }

  /** Whether the receipt of the delivery still counts. */
  isHeld(body: string, delivery: Delivery): boolean {
    const entry = this.#find(body);
    return entry.delivery === delivery && this.#isLeased(entry);
  }

  ack(body: string): void {
    const entry = this.#find(body);
    entry.state = "finished";
    const isFirst =
      this.#entries.find((one) =>
        one.queueId === entry.queueId && (one === entry || one.state === "open")
      ) === entry;
    entry.mayReturn = this.#rules.order === "QUEUE" && !isFirst;
  }

  /** @param got the bodies and attempts of a response @returns their deliveries */
  judge(pop: Pop, got: readonly (readonly [body: string, attempt: number])[]): Delivery[] {
    const entries = got.map(([body]) => this.#find(body));
    if (got.length === 0) {
      // Unordered retries share a queue, in which a suspect holds up those behind it.
      const mayWait = ({ delivery }: Entry) =>
        this.#rules.order === "NONE" && delivery !== undefined && this.#isOnTrial(pop.receiver);
      const free = this.#entries.filter((entry) => this.#isNext(entry, pop.receiver) && !mayWait(entry));
      assert.deepEqual(free.map(({ body }) => body), [], "the response is empty although these are free");
    }
    assert.ok(got.length <= pop.maxCount && new Set(entries).size === got.length);
    this.#reopenEarlyAcks(entries);
    const lines = Map.groupBy(entries, (entry) => this.#lineNameOf(entry));
    assert.ok(!pop.isOneKey || lines.size <= 1, "the response has several keys");
    for (const [first, ...later] of lines.values()) {
      assert.ok(this.#isNext(first, pop.receiver), `${first.body} is not the next of a free line`);
      assert.deepEqual(
        later,
        this.#lineOf(first).slice(1, 1 + later.length),
        `the order after ${first.body}`,
      );
      if (this.#rules.order !== "KEY" || first.delivery === undefined) continue;
      assert.deepEqual(later, [], `the retry of ${first.body} comes with later messages`);
      // The messages behind a failed one count nothing.
      for (const follower of this.#lineOf(first).slice(1)) follower.delivery = undefined;
    }
    return entries.map((entry, index) => {
      const { attempt, count, isSuspect } = this.#nextAttemptOf(entry);
      assert.equal(got[index][1], attempt, `the attempt of ${entry.body}`);
      assert.ok(!isSuspect || got.length === 1, `the suspect ${entry.body} has company`);
      const isAlone = isSuspect || (got.length === 1 && !this.#rules.isRenewed);
      entry.count = count;
      entry.wasSuspect = isSuspect;
      entry.delivery = {
        attempt,
        receiver: pop.receiver,
        isAlone,
        deadlineMs: this.#nowMs + pop.leaseMs,
        end: "silence",
      };
      return entry.delivery;
    });
  }

  #nextAttemptOf({ count, wasSuspect, delivery }: Entry) {
    const { maxAttempts, order } = this.#rules;
    const isSilent = delivery?.end === "silence" && delivery.attempt >= maxAttempts / 2;
    // The copy of an unordered message keeps its mark through a release.
    const isSuspect = isSilent || (delivery?.end === "release" && wasSuspect && order === "NONE");
    const counted = delivery === undefined ? count : delivery.attempt - Number(delivery.end === "release");
    const attempt = Math.min(counted + 1, maxAttempts);
    return { attempt, count: attempt - 1, isSuspect };
  }

  /** A response of a queue begins with its first open message, and repeats what was acknowledged behind that. */
  #reopenEarlyAcks(delivered: readonly Entry[]): void {
    for (const queueId of new Set(delivered.map(({ queueId }) => queueId))) {
      let isBehindOpen = false;
      for (const entry of this.#entries.filter((one) => one.queueId === queueId)) {
        if (entry.mayReturn && isBehindOpen) {
          entry.state = "open";
          entry.delivery!.deadlineMs = 0;
        }
        entry.mayReturn = false;
        isBehindOpen ||= entry.state === "open";
      }
    }
  }

  #isNext(entry: Entry, receiver: string): boolean {
    const line = this.#lineOf(entry);
    if (line[0] !== entry || line.some((one) => this.#isLeased(one))) return false;
    return !this.#nextAttemptOf(entry).isSuspect || !this.#isOnTrial(receiver);
  }

  /** Whether a consumer that fetches ahead holds a suspect. */
  #isOnTrial(receiver: string): boolean {
    return this.#rules.isRenewed && this.#entries.some((entry) => {
      const { wasSuspect, delivery } = entry;
      return this.#isLeased(entry) && wasSuspect && delivery!.receiver === receiver &&
        delivery!.end === "silence";
    });
  }

  #lineOf(entry: Entry): Entry[] {
    return this.#entries.filter((one) =>
      this.#isOpen(one) && this.#lineNameOf(one) === this.#lineNameOf(entry)
    );
  }

  #lineNameOf({ body, queueId, key }: Entry): string {
    return { NONE: body, QUEUE: `${queueId}`, KEY: `${queueId} ${key}` }[this.#rules.order];
  }

  #isOpen({ state, expiryMs }: Entry): boolean {
    return state === "open" && expiryMs > this.#nowMs;
  }

  #isLeased(entry: Entry): boolean {
    return this.#isOpen(entry) && (entry.delivery?.deadlineMs ?? 0) > this.#nowMs;
  }

  #find(body: string): Entry {
    return this.#entries.find((entry) => entry.body === body)!;
  }
}

const UNTOUCHED = {
  state: "open",
  count: 0,
  wasSuspect: false,
  delivery: undefined,
  mayReturn: false,
} as const;
