// SPDX-License-Identifier: Apache-2.0
/** Adds up the journal's changes. A session's row is put together only when it is needed. */
import type { Slices } from "../../base/loop/slices.ts";
import { PropertyText } from "../../protocol/message/properties.ts";
import { MqttProperty } from "../../protocol/message/reserved_properties.ts";
import type { Broker } from "../broker_view.ts";
import type { RetainedRow } from "../messages/retained.ts";
import type { Change, PeerRow, SendingRow, SessionRow, SubscriptionRow } from "./changes.ts";
import { Packs } from "./packs.ts";
import { SentRetained } from "./sent_retained.ts";

interface LoggedChange {
  readonly change: Change;
  /** The end of the change's record. */
  readonly endOffset: number;
}

/** What the journal says of a client outside the packs. A later pack supersedes what precedes it. */
interface History {
  /** Undefined if the session has ended, or was never written outside the packs. */
  readonly row: SessionRow | undefined;
  /** The log offset after the record that has set or ended `row`; -1 if there is none. */
  readonly endOffset: number;
  /** The changes after `row`. */
  changes: LoggedChange[] | undefined;
}

const TAKEN: History = { row: undefined, endOffset: Infinity, changes: undefined };

export class Replay {
  readonly packs: Packs;
  /** The retained messages and their removals, by topic. */
  readonly retained = new Map<string, RetainedRow>();
  readonly peers = new Map<string, PeerRow>();
  readonly createdTopics = new Set<string>();
  /** The furthest position of each shared subscription, whichever member it was saved with. */
  readonly sharedPositions = new Map<string, number>();
  /** The clients that may have shared subscriptions or unreleased QoS 2 messages. Their rows need no I/O. */
  readonly urgent = new Set<string>();
  /** No subscription needs the log before this offset. */
  firstPosition = Infinity;
  /** The kept sessions. Off by the few whose client ids have the same hash. */
  keptCount = 0;
  readonly #store: Broker["store"];
  readonly #histories = new Map<string, History>();

  constructor(store: Broker["store"]) {
    this.#store = store;
    this.packs = new Packs(store);
  }

  /** @param endOffset the end of their record in the log @throws Error if a change is invalid */
  apply(changes: readonly Change[], endOffset: number): void {
    for (const change of changes) this.#apply(change, endOffset);
  }

  /** Call it after the last `apply`. @throws I/O errors */
  async finish(slices: Slices): Promise<void> {
    for (const clientId of this.urgent) {
      this.#histories.set(clientId, { ...TAKEN, row: this.rowOf(clientId) });
      if (slices.isOver) await slices.pause();
    }
    this.keptCount = this.packs.sessionCount;
    this.#histories.forEach(({ row, endOffset }, clientId) => {
      if (endOffset < 0) return;
      this.keptCount += Number(row !== undefined && row.expirySeconds > 0) -
        Number(this.packs.mayHave(clientId));
    });
  }

  /** The clients that the journal names outside the packs; only valid before the first `take`. */
  get unpacked(): Iterable<string> {
    return this.#histories.keys();
  }

  /** Lists client ids, some twice and some without a row. See `Packs.clientIds`. @throws I/O errors */
  *clientIds(takesAll: boolean): Generator<string> {
    yield* [...this.#histories.keys()];
    yield* this.packs.clientIds(takesAll);
  }

  /**
   * A change of an unknown session is ignored: in a snapshot, which is written while sessions change, its whole
   * row follows. @throws I/O errors
   */
  rowOf(clientId: string): SessionRow | undefined {
    const history = this.#histories.get(clientId);
    if (history?.endOffset === Infinity) return history.row;
    // A pack that starts where the record ends follows it.
    const packed = this.packs.find(clientId, (history?.endOffset ?? 0) - 1);
    const first = packed?.row ?? history?.row;
    if (first === undefined || history?.changes === undefined) return first;
    return this.#changed(
      first,
      history.changes.filter(({ endOffset }) => endOffset > (packed?.offset ?? -1)),
    );
  }

  /** Like `rowOf`, but only once. */
  take(clientId: string): SessionRow | undefined {
    const row = this.rowOf(clientId);
    if (row !== undefined) this.#histories.set(clientId, TAKEN);
    return row;
  }

  #apply(change: Change, endOffset: number): void {
    switch (change[0]) {
      case "retain":
        return void this.retained.set(change[1][0], change[1]);
      case "peer":
        if (change[2] === null) return void this.peers.delete(change[1]);
        return void this.peers.set(change[1], change[2]);
      case "created":
        return void this.createdTopics.add(change[1]);
      case "packed":
        this.firstPosition = Math.min(this.firstPosition, change[3]);
        return this.packs.add(change);
      case "session": {
        const row = change[1];
        for (const one of row.subscriptions) this.#onPosition(row.clientId, one[0], one[1]);
        return void this.#histories.set(row.clientId, { row, endOffset, changes: undefined });
      }
      case "end":
        return void this.#histories.set(change[1], { row: undefined, endOffset, changes: undefined });
      case "subscribe":
        this.#onPosition(change[1], change[2][0], change[2][1]);
        break;
      case "position":
        this.#onPosition(change[1], change[2], change[3]);
        break;
      case "received":
        this.urgent.add(change[1]);
        break;
      case "unsubscribe":
      case "released":
      case "sending":
      case "sent":
        break;
      default:
        throw new Error(`unknown change ${JSON.stringify(change[0])}`);
    }
    let history = this.#histories.get(change[1]);
    if (history === undefined) {
      history = { row: undefined, endOffset: -1, changes: undefined };
      this.#histories.set(change[1], history);
    }
    history.changes ??= [];
    history.changes.push({ change, endOffset });
  }

  #changed(row: SessionRow, changes: readonly LoggedChange[]): SessionRow {
    const subscriptions = new Map(row.subscriptions.map((one) => [one[0], one]));
    const received = new Map(row.received);
    const sending = new Map(row.sending?.map((one) => [one[0], one]));
    const owedRetained = new Set(row.owedRetained);
    const sentRetained = new SentRetained(row.sentRetained);
    const unverified = new Map<number, { checksum: number; endOffset: number }>();
    for (const { change, endOffset } of changes) {
      if (change[0] === "subscribe") {
        subscriptions.set(change[2][0], change[2]);
        sentRetained.delete(change[2][0]);
        if (change[3]) owedRetained.add(change[2][0]);
        else owedRetained.delete(change[2][0]);
      } else if (change[0] === "unsubscribe") subscriptions.delete(change[2]);
      else if (change[0] === "sent") sending.delete(change[2]);
      else if (change[0] === "sending") {
        sending.set(change[2][0], change[2]);
        markSent(subscriptions, change[2]);
        const [, offset, , topic = "", [filter] = []] = change[2];
        if (offset === -1 && owedRetained.has(filter)) sentRetained.add(filter, topic);
      } else if (change[0] === "received") unverified.set(change[2], { checksum: change[3], endOffset });
      else if (change[0] === "released") { for (const ids of [received, unverified]) ids.delete(change[2]); }
      else if (change[0] === "position" && subscriptions.has(change[2])) {
        subscriptions.set(change[2], subscriptions.get(change[2])!.with(1, change[3]) as SubscriptionRow);
      }
    }
    for (const [packetId, { checksum, endOffset }] of unverified) {
      if (this.#hasMessage(row.clientId, packetId, endOffset)) received.set(packetId, checksum);
    }
    return {
      ...row,
      subscriptions: [...subscriptions.values()],
      owedRetained: owedRetained.size > 0 ? [...owedRetained] : undefined,
      sentRetained: sentRetained.toRows(),
      received: received.size > 0 ? [...received] : undefined,
      sending: sending.size > 0 ? [...sending.values()] : undefined,
    };
  }

  /** Whether the QoS 2 message that a "received" announces has reached the log. */
  #hasMessage(clientId: string, packetId: number, offset: number): boolean {
    const store = this.#store;
    const properties = new PropertyText(
      (store.readMessage(offset) ?? store.readMessage(store.nextLogFileOffset(offset)))?.properties,
    );
    return properties.get(MqttProperty.CLIENT_ID) === clientId &&
      properties.get(MqttProperty.PACKET_ID) === String(packetId);
  }

  #onPosition(clientId: string, filter: string, position: number): void {
    this.firstPosition = Math.min(this.firstPosition, position);
    if (!filter.startsWith("$share/")) return;
    this.sharedPositions.set(filter, Math.max(position, this.sharedPositions.get(filter) ?? 0));
    this.urgent.add(clientId);
  }
}

function markSent(subscriptions: Map<string, SubscriptionRow>, sending: SendingRow): void {
  if (sending.length === 1) return;
  const [, offset, bytes, , filters] = sending;
  for (const filter of filters) {
    const row = subscriptions.get(filter);
    const isBefore = row?.[6] !== undefined && row[6] < offset + bytes;
    if (isBefore) subscriptions.set(filter, row.with(6, offset + bytes) as SubscriptionRow);
  }
}
