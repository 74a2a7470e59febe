// SPDX-License-Identifier: Apache-2.0
/**
 * The reference model. It imports nothing of the product, and is told only what applications and operators see. Its
 * main rule: each reader consumes every acknowledged message, or has it as a dead letter after all its attempts.
 */
import { type Excuse, Excuses, type Terms, type Time } from "./excuses.ts";
import { dueMsOf, type Message, type Place, type Sending } from "./message.ts";

/** docs/internals/guarantees.md explains them. */
export type Rule =
  | "lost"
  | "attempts"
  | "stuck"
  | "order"
  | "pipeline"
  | "repeated"
  | "early"
  | "late"
  | "uncommitted"
  | "stray"
  | "stranger"
  | "retained"
  | "compaction"
  | "mirror"
  | "blame"
  | "work"
  | "lag"
  | "message find"
  | "doctor"
  | "exception";

export interface Violation {
  readonly rule: Rule;
  readonly text: string;
  /** What happened to the message that breaks the rule. */
  readonly history?: readonly string[];
}

/** A group, a member of a broadcasting group, or an MQTT subscription. */
export interface Reading {
  readonly topic: string;
  /** Otherwise it is owed only what is sent from now on. */
  readonly startsAtFirst?: boolean;
  readonly isOrdered?: boolean;
  /** Default: it has no dead letters. */
  readonly maxAttempts?: number;
}

export interface DeadLetter {
  readonly id: number;
  readonly storedMs: number;
  readonly isResent: boolean;
}

class Reader {
  /** It must not get messages from this id on. */
  forbiddenFromId = Infinity;
  /** How often each message has reached it. */
  readonly attempts = new Map<number, number>();
  readonly consumed = new Set<number>();
  /** The times of each message's confirmed acks. */
  readonly confirmedMs = new Map<number, number[]>();
  readonly deadLetters = new Set<number>();
  readonly everDead = new Set<number>();
  /** Messages that must turn out to be dead letters, each with the first that has passed it. */
  readonly overtaken = new Map<Message, Message>();

  constructor(readonly name: string, readonly reading: Reading, readonly firstId: number) {}
}

const TIMER_PRECISION_MS = 1000;

export class Model {
  violation: Violation | undefined;
  /** How far the clocks of servers may be wrong. */
  skewMs = 0;
  /** How long a fault can hold a response back in its broker. */
  maxStallMs = 0;
  readonly messages: Message[] = [];
  readonly #readers = new Map<string, Reader>();
  readonly #excuses: Excuses;
  readonly #time: Time;

  constructor(time: Time) {
    this.#time = time;
    this.#excuses = new Excuses(time);
  }

  get stamp(): string {
    return (this.#time.elapsedMs / 1000).toFixed(3).padStart(8);
  }

  /** How far a server's idea of a message's time can be from the model's. */
  get slackMs(): number {
    return TIMER_PRECISION_MS + 2 * this.skewMs;
  }

  get counts(): Record<string, number> {
    const sum = (count: (reader: Reader) => number) =>
      this.#readers.values().reduce((total, reader) => total + count(reader), 0);
    return {
      acknowledged: this.messages.filter(({ acknowledgedMs }) => acknowledgedMs !== undefined).length,
      consumed: sum(({ consumed }) => consumed.size),
      deadLetters: sum(({ everDead }) => everDead.size),
      ...this.#excuses.counts,
    };
  }

  /** Every event of every message. */
  get history(): string[] {
    return this.messages.flatMap(({ history }) => history.map(([, line]) => line));
  }

  fail(rule: Rule, text: string): void {
    this.violation ??= { rule, text };
  }

  // Producers

  /** @returns the id of the message */
  sent(sending: Sending): number {
    const id = this.messages.length;
    const { topic, key, ttlMs } = sending;
    const { wallMs: sentMs, elapsedMs: sentElapsedMs } = this.#time;
    this.messages.push({ ...sending, id, sentMs, sentElapsedMs, history: [] });
    this.note(id, `is sent to ${topic}${key === undefined ? "" : ` with key ${key}`}`);
    if (ttlMs !== undefined) {
      this.excuse({
        allows: "loss",
        decision: "time to live",
        covers: (message) => message.id === id && this.#time.wallMs >= sentMs + ttlMs - 2 * this.skewMs,
      });
    }
    return id;
  }

  acknowledged(id: number, place?: Place): void {
    Object.assign(this.messages[id], { acknowledgedMs: this.#time.wallMs, place });
    this.note(id, `is acknowledged${place ? ` at ${place.broker}/${place.queueId} ${place.offset}` : ""}`);
  }

  note(id: number, text: string, reader?: string): void {
    this.messages[id].history.push([reader, `${this.stamp} #${id} ${text}`]);
  }

  // Consumers

  subscribed(name: string, reading: Reading): void {
    this.#readers.set(name, new Reader(name, reading, reading.startsAtFirst ? 0 : this.messages.length));
  }

  /** The reader's clean session has ended. */
  unsubscribed(name: string): void {
    this.excuse({ allows: "loss", decision: "clean session", readers: [name], covers: () => true });
    this.#judge(this.#reader(name));
    this.#readers.delete(name);
  }

  /** A consumer has read the message from a response that a broker wrote at `servedMs`. */
  served(name: string, id: number, servedMs: number): void {
    const reader = this.#reader(name);
    const message = this.messages[id];
    if (message?.topic !== reader.reading.topic) {
      return this.fail("stray", `${name} gets #${id}, not its own`);
    }
    this.note(id, `reaches ${name}`, name);
    message.firstServedElapsedMs ??= this.#time.elapsedMs;
    reader.attempts.set(id, this.attemptsOf(name, id) + 1);
    const forbid = (isBroken: boolean | undefined, rule: Rule, text: string) =>
      isBroken && this.#failAt(reader, [message], rule, `${name} gets #${id} ${text}`);
    const { acknowledgedMs = Infinity, ttlMs = Infinity } = message;
    const ackCount = reader.confirmedMs.get(id)?.filter((ms) => ms < servedMs).length ?? 0;
    const isExpired = servedMs > acknowledgedMs + ttlMs + this.slackMs + this.maxStallMs;
    // A dead letter does not inherit the time to live.
    const mayBeResent = () =>
      this.#excuses.covering("repeat", name, message).some(({ terms }) => terms.decision === "resend");
    forbid(id >= reader.forbiddenFromId, "stranger", "without the right to read it");
    forbid(
      ackCount > 0 && !this.#excusesRepeat(name, message, ackCount),
      "repeated",
      "after a confirmed ack",
    );
    forbid(message.isTransactional && acknowledgedMs === Infinity, "uncommitted", "without a commit");
    forbid(servedMs < dueMsOf(message) - this.slackMs, "early", "before its time");
    forbid(isExpired && !mayBeResent(), "late", "after its expiry");
  }

  /** A handler is called. */
  delivered(name: string, id: number): void {
    const reader = this.#reader(name);
    const later = this.messages[id];
    if (!reader.reading.isOrdered || later.key === undefined) return;
    const passed = this.#missing(reader).filter((one) => one.key === later.key && one.id < id);
    const losses = this.#excuses.forLosses(name, passed);
    for (const earlier of passed) {
      const excuse = losses.get(earlier) ?? this.#excuses.covering("overtaking", name, earlier, later)[0];
      if (excuse !== undefined) excuse.use(name, earlier);
      else if (!this.mayBeDead(name, earlier)) this.#failOrder(reader, earlier, later);
      else if (!reader.overtaken.has(earlier)) reader.overtaken.set(earlier, later);
    }
  }

  /** The handler has succeeded. */
  consumed(name: string, id: number): void {
    this.#reader(name).consumed.add(id);
    this.note(id, `is consumed by ${name}`, name);
  }

  /** The broker has confirmed an ack that came in time. */
  confirmed(name: string, id: number): void {
    const { confirmedMs } = this.#reader(name);
    confirmedMs.set(id, [...confirmedMs.get(id) ?? [], this.#time.wallMs]);
    this.note(id, `has a confirmed ack of ${name}`, name);
  }

  /** A reader has found the message at two places of a mirror's target. */
  mirroredTwice(name: string, id: number): void {
    const message = this.messages[id];
    const [excuse] = this.#excuses.covering("duplicate", name, message);
    if (excuse !== undefined) excuse.use(name, message);
    else this.#failAt(this.#reader(name), [message], "mirror", `${name} has #${id} twice`);
  }

  // Operators

  /** A letter counts for those of its group's readers that have had all their attempts. */
  listedDeadLetters(names: readonly string[], letters: readonly DeadLetter[]): void {
    const readers = names.map((name) => this.#reader(name));
    for (const { deadLetters } of readers) deadLetters.clear();
    for (const { id, storedMs, isResent } of letters) {
      const message = this.messages[id];
      const owners = readers.filter(({ name }) => this.mayBeDead(name, message, storedMs + this.skewMs));
      if (owners.length === 0) {
        const text = `#${id} is a dead letter of ${names[0]} after ${this.attemptsOf(names[0], id)} attempts`;
        return this.#failAt(readers[0], [message], "attempts", text);
      }
      if (owners.every((reader) => this.#attemptsLeft(reader, id) > 0)) {
        this.#excuses.covering("early dead letter", owners[0].name, message)[0].use(owners[0].name, message);
      }
      for (const { name, deadLetters, everDead } of owners) {
        if (!everDead.has(id)) this.note(id, "is a dead letter", name);
        everDead.add(id);
        if (!isResent) deadLetters.add(id);
      }
    }
  }

  /** Dead letters of these messages may have been erased before they were listed. */
  erasedDeadLetters(isErased: (message: Message) => boolean): void {
    for (const { overtaken } of this.#readers.values()) {
      for (const message of overtaken.keys()) if (isErased(message)) overtaken.delete(message);
    }
  }

  setRight(name: string, mayRead: boolean): void {
    this.#reader(name).forbiddenFromId = mayRead ? Infinity : this.messages.length;
  }

  /** Covers only messages that have been sent. */
  excuse(terms: Terms): void {
    this.beginExcuse(terms).end();
  }

  /** Also covers the messages that are sent until the caller ends it. */
  beginExcuse(terms: Terms): Excuse {
    return this.#excuses.begin(terms);
  }

  // Verdicts

  get readers(): string[] {
    return [...this.#readers.keys()];
  }

  attemptsOf(name: string, id: number): number {
    return this.#reader(name).attempts.get(id) ?? 0;
  }

  /** Whether the message can have used up its attempts by `atMs`. */
  mayBeDead(name: string, message: Message, atMs = Infinity): boolean {
    const unseenCount = this.#excuses.covering("early dead letter", name, message)
      .filter(({ startMs }) => startMs <= atMs)
      .reduce((sum, { terms }) => sum + (terms.isOnce ? 1 : Infinity), 0);
    const leftCount = this.#attemptsLeft(this.#reader(name), message.id);
    return leftCount !== Infinity && leftCount <= unseenCount;
  }

  /** The acknowledged messages that the reader is still owed. */
  owed(name: string): number[] {
    const missing = this.#missing(this.#reader(name));
    const losses = this.#excuses.forLosses(name, missing);
    return missing.filter((message) => !losses.has(message)).map(({ id }) => id);
  }

  /** Also those that were resent. */
  deadLettersOf(name: string): number[] {
    return [...this.#reader(name).everDead];
  }

  /** The reader has had time for these messages, which it is owed. */
  neverGets(name: string, ids: readonly number[]): void {
    const text = `${name} never gets ${ids.length} acknowledged messages, such as #${ids[0]}`;
    this.#failAt(this.#reader(name), [this.messages[ids[0]]], "lost", text);
  }

  /** Call it once the faults have healed, and consumers have had time. */
  judge(): void {
    for (const reader of this.#readers.values()) this.#judge(reader);
    for (const { terms } of this.#excuses.open) {
      this.fail("exception", `the excuse "${terms.allows} by ${terms.decision}" never ends`);
    }
  }

  #judge(reader: Reader): void {
    const { name } = reader;
    const owed = this.owed(name);
    if (owed.length > 0) this.neverGets(name, owed);
    for (const [message, excuse] of this.#excuses.forLosses(name, this.#missing(reader))) {
      excuse.use(name, message);
    }
    for (const [earlier, later] of reader.overtaken) {
      if (!reader.everDead.has(earlier.id)) this.#failOrder(reader, earlier, later);
    }
  }

  #missing({ reading, firstId, consumed, deadLetters }: Reader): Message[] {
    return this.messages.filter(({ id, topic, acknowledgedMs }) =>
      id >= firstId && topic === reading.topic && acknowledgedMs !== undefined && !consumed.has(id) &&
      !deadLetters.has(id)
    );
  }

  #attemptsLeft({ name, reading }: Reader, id: number): number {
    return (reading.maxAttempts ?? Infinity) - this.attemptsOf(name, id);
  }

  /** Each ack has finished one copy. An excuse that holds once at most doubles the copies. */
  #excusesRepeat(name: string, message: Message, ackCount: number): boolean {
    const excuses = [
      ...this.#excuses.covering("duplicate", name, message),
      ...this.#excuses.covering("repeat", name, message),
    ];
    const copyCount = excuses.reduce((count, { terms }) => count * (terms.isOnce ? 2 : Infinity), 1);
    if (ackCount >= copyCount) return false;
    excuses.at(-1)!.use(name, message);
    return true;
  }

  #reader(name: string): Reader {
    const reader = this.#readers.get(name);
    if (reader === undefined) throw new Error(`${name} has not subscribed`);
    return reader;
  }

  #failOrder(reader: Reader, earlier: Message, later: Message): void {
    this.#failAt(reader, [earlier, later], "order", `${reader.name} gets #${later.id} before #${earlier.id}`);
  }

  #failAt({ name }: Reader, messages: readonly Message[], rule: Rule, text: string): void {
    const lines = messages.flatMap(({ history }) => history).filter(([reader = name]) => reader === name);
    this.violation ??= { rule, text, history: lines.map(([, line]) => line) };
  }
}
