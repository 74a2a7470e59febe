// SPDX-License-Identifier: Apache-2.0
/**
 * The reference model. It imports nothing, and is told only what applications and operators see. Its main rule: for
 * each reader, every acknowledged message ends as consumed, dead-lettered, expired by a rule that the user set, or
 * dropped by an operator who was told so beforehand.
 */

export interface Violation {
  readonly rule: string;
  readonly text: string;
  /** What happened to the message that breaks the rule. */
  readonly history?: readonly string[];
}

export interface Place {
  readonly broker: string;
  readonly queueId: number;
  readonly offset: number;
}

export interface Sending {
  readonly topic: string;
  readonly key?: string | undefined;
  readonly delayMs?: number | undefined;
  readonly ttlMs?: number | undefined;
  /** It must not be delivered unless it is acknowledged first. */
  readonly isTransactional?: boolean;
  /** Its way into the topic is at least once. */
  readonly mayBeStoredTwice?: boolean;
  /** Only the topic's dedup window keeps it from being stored twice. */
  readonly isSentRepeatedly?: boolean;
}

/** A group, a member of a broadcasting group, or an MQTT subscription. */
export interface Reading {
  readonly topic: string;
  /** Otherwise it is owed only what is sent from now on. */
  readonly startsAtFirst?: boolean;
  readonly isOrdered?: boolean;
  /** If a set does not take a failed message back, the client sends its retry to any set. */
  readonly movesRetries?: boolean;
}

/** What an operator was told that a command would drop. */
export interface Preview {
  readonly ranges: readonly (Omit<Place, "offset"> & { readonly from: number; readonly to: number })[];
  /** Messages outside the ranges, such as those that wait for a retry. */
  readonly otherCount: number;
}

interface Message extends Sending {
  readonly id: number;
  readonly sentMs: number;
  readonly history: [reader: string | undefined, line: string][];
  acknowledgedMs?: number;
  place?: Place | undefined;
  /** It is later than a backup that was restored. */
  isGivenUp?: boolean;
}

class Reader {
  /** It is owed the messages from `firstId` to before `endId`. */
  endId = Infinity;
  /** It must not get messages from this id on. */
  forbiddenFromId = Infinity;
  /** Messages before this id may come again. */
  repeatsBeforeId = 0;
  readonly delivered = new Set<number>();
  readonly consumed = new Set<number>();
  /** Their retries may have been on a set that was restored. */
  readonly givenUp = new Set<number>();
  readonly confirmedMs = new Map<number, number>();
  deadLetters = new Set<number>();
  readonly everDead = new Set<number>();
  readonly drops: (Preview & { beforeId: number })[] = [];
  /** Each is legal only if the earlier message turns out to have been put aside. */
  overtakings: [earlier: Message, later: Message][] = [];

  constructor(readonly name: string, readonly reading: Reading, public firstId: number) {}
}

const TIMER_PRECISION_MS = 1000;

export class Model {
  violation: Violation | undefined;
  /** How far the clocks of servers may be wrong. */
  skewMs = 0;
  /** How long a fault can hold a response back in its broker. */
  maxStallMs = 0;
  #dedupFromId = 0;
  readonly #messages: Message[] = [];
  readonly #readers = new Map<string, Reader>();
  readonly #retentionsMs = new Map<string, number>();
  readonly #nowMs: () => number;
  readonly #stamp: () => string;

  constructor(nowMs: () => number, stamp: () => string) {
    this.#nowMs = nowMs;
    this.#stamp = stamp;
  }

  get counts(): Record<string, number> {
    const sum = (count: (reader: Reader) => number) =>
      this.#readers.values().reduce((total, reader) => total + count(reader), 0);
    return {
      acknowledged: this.#messages.filter(({ acknowledgedMs }) => acknowledgedMs !== undefined).length,
      consumed: sum(({ consumed }) => consumed.size),
      deadLetters: sum(({ everDead }) => everDead.size),
    };
  }

  /** Every event of every message. */
  get history(): string[] {
    return this.#messages.flatMap(({ history }) => history.map(([, line]) => line));
  }

  fail(rule: string, text: string): void {
    this.violation ??= { rule, text };
  }

  // Producers

  /** @returns the id of the message */
  sent(sending: Sending): number {
    const id = this.#messages.length;
    this.#messages.push({ ...sending, id, sentMs: this.#nowMs(), history: [] });
    this.note(
      id,
      `is sent to ${sending.topic}${sending.key === undefined ? "" : ` with key ${sending.key}`}`,
    );
    return id;
  }

  acknowledged(id: number, place?: Place): void {
    Object.assign(this.#messages[id], { acknowledgedMs: this.#nowMs(), place });
    this.note(id, `is acknowledged${place ? ` at ${place.broker}/${place.queueId} ${place.offset}` : ""}`);
  }

  /** One connection has sent these to one queue, in this order, and has all the answers that it will get. */
  pipelined(ids: readonly number[]): void {
    const stored = ids.map((id) => this.#messages[id]).filter(({ place }) => place !== undefined);
    const at = stored.findIndex(({ place }, index) =>
      index > 0 && place!.offset <= stored[index - 1].place!.offset
    );
    if (at > 0) this.fail("pipeline", `#${stored[at].id} is stored before #${stored[at - 1].id}`);
  }

  note(id: number, text: string, reader?: string): void {
    this.#messages[id].history.push([reader, `${this.#stamp()} #${id} ${text}`]);
  }

  // Consumers

  subscribed(name: string, reading: Reading): void {
    this.#readers.set(name, new Reader(name, reading, reading.startsAtFirst ? 0 : this.#messages.length));
  }

  /** The reader is owed nothing any more, as after the end of a clean session. */
  unsubscribed(name: string): void {
    this.#reader(name).endId = 0;
  }

  /** A consumer has read the message from a response that a broker wrote at `servedMs`. */
  served(name: string, id: number, servedMs: number): void {
    const reader = this.#reader(name);
    const message = this.#messages[id];
    if (message?.topic !== reader.reading.topic) {
      return this.fail("stray", `${name} gets #${id}, not its own`);
    }
    this.note(id, `reaches ${name}`, name);
    const forbid = (isBroken: boolean | undefined, rule: string, text: string) =>
      isBroken && this.#failAt(reader, [message], rule, `${name} gets #${id} ${text}`);
    const { sentMs, acknowledgedMs = Infinity, delayMs = 0, ttlMs = Infinity } = message;
    const slackMs = TIMER_PRECISION_MS + 2 * this.skewMs;
    const mayRepeat = this.mayBeStoredTwice(id) || id < reader.repeatsBeforeId;
    const isFinal = servedMs > (reader.confirmedMs.get(id) ?? Infinity);
    const isExpired = servedMs > acknowledgedMs + ttlMs + slackMs + this.maxStallMs;
    forbid(id >= reader.forbiddenFromId, "stranger", "without the right to read it");
    forbid(isFinal && !mayRepeat, "repeated", "after its ack was confirmed");
    forbid(message.isTransactional && acknowledgedMs === Infinity, "uncommitted", "without a commit");
    forbid(servedMs < sentMs + delayMs - slackMs, "early", "before its time");
    forbid(isExpired && !mayRepeat, "late", "after its expiry");
  }

  /** A handler is called. */
  delivered(name: string, id: number): void {
    const reader = this.#reader(name);
    const message = this.#messages[id];
    reader.delivered.add(id);
    if (!reader.reading.isOrdered) return;
    for (const earlier of this.#messages) {
      if (precedes(earlier, message) && !reader.consumed.has(earlier.id)) {
        reader.overtakings.push([earlier, message]);
      }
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
    if (!confirmedMs.has(id)) confirmedMs.set(id, this.#nowMs());
    this.note(id, `has a confirmed ack of ${name}`, name);
  }

  // Operators

  /** The shortest retention that a topic ever had excuses a message. */
  retains(topic: string, ms: number): void {
    this.#retentionsMs.set(topic, Math.min(ms, this.#retentionsMs.get(topic) ?? Infinity));
  }

  /** @param waiting the letters that are listed as dead @param settled those that were resent */
  listedDeadLetters(name: string, waiting: readonly number[], settled: readonly number[]): void {
    const reader = this.#reader(name);
    for (const id of waiting.filter((id) => !reader.deadLetters.has(id))) {
      this.note(id, "is a dead letter", name);
    }
    reader.deadLetters = new Set(waiting);
    for (const id of [...waiting, ...settled]) reader.everDead.add(id);
  }

  /** A command begins that may deliver messages again. @returns a function to call once it has surely ended */
  mayRepeat(name: string): () => void {
    const reader = this.#reader(name);
    const wasOpen = reader.repeatsBeforeId === Infinity;
    reader.repeatsBeforeId = Infinity;
    return () => void (wasOpen || (reader.repeatsBeforeId = this.#messages.length));
  }

  /** The dedup window may forget all that is sent. @returns a function to call once it remembers again */
  emptiesDedupWindow(): () => void {
    this.#dedupFromId = Infinity;
    return () => void (this.#dedupFromId = this.#messages.length);
  }

  dropped(name: string, preview: Preview): void {
    this.#reader(name).drops.push({ ...preview, beforeId: this.#messages.length });
  }

  /** An operator has agreed to drop all that was sent so far. */
  droppedAll(name: string): void {
    this.#reader(name).firstId = this.#messages.length;
  }

  /** A set returns to a backup that began at `backupMs`. It loses what came later, and repeats what it has. */
  restored(broker: string, backupMs: number): void {
    for (const message of this.#messages) {
      const isOfSet = (message.place?.broker ?? broker) === broker;
      if (isOfSet && (message.acknowledgedMs ?? Infinity) >= backupMs) message.isGivenUp = true;
    }
    for (const reader of this.#readers.values()) {
      reader.repeatsBeforeId = Math.max(reader.repeatsBeforeId, this.#messages.length);
      // The restore erases the dead letters of this set, so any delivered message of it may be one.
      reader.overtakings = reader.overtakings.filter(([{ id, place }]) =>
        place?.broker !== broker || !reader.delivered.has(id)
      );
      if (!reader.reading.movesRetries) continue;
      for (const id of reader.delivered) {
        if (this.#messages[id].place?.broker !== broker) reader.givenUp.add(id);
      }
    }
  }

  setRight(name: string, mayRead: boolean): void {
    this.#reader(name).forbiddenFromId = mayRead ? Infinity : this.#messages.length;
  }

  // Verdicts

  /** The acknowledged messages that the reader is still owed. */
  owed(name: string): number[] {
    const reader = this.#reader(name);
    const open = this.#messages.filter((message) =>
      message.topic === reader.reading.topic && message.acknowledgedMs !== undefined &&
      !reader.consumed.has(message.id) && !reader.deadLetters.has(message.id) &&
      !this.#isWaived(reader, message)
    );
    // Each preview covers as many of the oldest as it has counted.
    for (const { beforeId, otherCount } of reader.drops) {
      open.splice(0, Math.min(otherCount, open.filter(({ id }) => id < beforeId).length));
    }
    return open.map(({ id }) => id);
  }

  mayBeStoredTwice(id: number): boolean {
    const { mayBeStoredTwice = false, isSentRepeatedly = false } = this.#messages[id];
    return mayBeStoredTwice || (isSentRepeatedly && id < this.#dedupFromId);
  }

  /** Also those that were resent. */
  deadLettersOf(name: string): number[] {
    return [...this.#reader(name).everDead];
  }

  get isSettled(): boolean {
    return this.#readers.keys().every((name) => this.owed(name).length === 0);
  }

  /** Call it once the faults have healed, and consumers have had time. */
  judge(): void {
    for (const reader of this.#readers.values()) {
      const { name } = reader;
      const owed = this.owed(name);
      if (owed.length > 0) {
        const text = `${name} never gets ${owed.length} acknowledged messages, such as #${owed[0]}`;
        this.#failAt(reader, [this.#messages[owed[0]]], "lost", text);
      }
      for (const [earlier, later] of reader.overtakings) {
        const isCounted = reader.drops.some(({ beforeId, otherCount }) =>
          earlier.id < beforeId && otherCount > 0
        );
        // A restored set has used the offsets before such a message again.
        if (later.isGivenUp) continue;
        if (reader.everDead.has(earlier.id) || isCounted || this.#isWaived(reader, earlier)) continue;
        this.#failAt(reader, [earlier, later], "order", `${name} gets #${later.id} before #${earlier.id}`);
      }
    }
  }

  /** Whether the message has expired, lies in a dropped range, or was never owed. */
  #isWaived({ firstId, endId, drops, givenUp }: Reader, message: Message): boolean {
    const { id, sentMs, ttlMs = Infinity, place } = message;
    const lifeMs = Math.min(ttlMs, this.#retentionMs(message));
    if (id < firstId || id >= endId || message.isGivenUp || givenUp.has(id)) return true;
    if (this.#nowMs() >= sentMs + lifeMs - 2 * this.skewMs) return true;
    // The producer of a delayed or transactional message does not learn its place.
    // A recreated topic or a restored set uses the offsets of a range again.
    return drops.some(({ ranges, beforeId }) =>
      id < beforeId &&
      ranges.some(({ broker, queueId, from, to }) =>
        place === undefined
          ? from < to
          : broker === place.broker && queueId === place.queueId && from <= place.offset && place.offset < to
      )
    );
  }

  #retentionMs({ topic }: Message): number {
    return this.#retentionsMs.get(topic) ?? Infinity;
  }

  #reader(name: string): Reader {
    const reader = this.#readers.get(name);
    if (reader === undefined) throw new Error(`${name} has not subscribed`);
    return reader;
  }

  #failAt({ name }: Reader, messages: readonly Message[], rule: string, text: string): void {
    const lines = messages.flatMap(({ history }) => history).filter(([reader = name]) => reader === name);
    this.violation ??= { rule, text, history: lines.map(([, line]) => line) };
  }
}

function precedes({ key, place }: Message, later: Message): boolean {
  return key !== undefined && key === later.key && place !== undefined &&
    place.broker === later.place?.broker &&
    place.queueId === later.place.queueId && place.offset < later.place.offset;
}
