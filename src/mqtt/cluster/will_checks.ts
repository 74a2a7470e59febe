// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps the will of an abandoned connection from marking a client offline that has moved to another master, as clients
 * do while theirs is frozen or cut off. A will is published only after the other masters have been asked for a later
 * session. If one stays silent, the will is published as unverified, and each master checks it when it copies it.
 * Its own master's subscribers and RocketMQ's consumers have got it by then, so a client that it wrongs is disconnected,
 * and announces itself again.
 */
import { Buffer } from "node:buffer";
import { getLogger } from "@logtape/logtape";
import { printable } from "../../base/text/printable.ts";
import { PropertyText } from "../../protocol/message/properties.ts";
import { isBornAtStore } from "../../protocol/message/record.ts";
import { MqttProperty } from "../../protocol/message/reserved_properties.ts";
import { mapRecords, requireFrame } from "../../protocol/message/records.ts";
import type { Broker } from "../broker_view.ts";
import type { WillRow } from "../sessions/changes.ts";
import type { Session } from "../sessions/session.ts";
import { CONNECTED_TIME_PROPERTY, type WillTiming } from "../sessions/wills.ts";
import { MqttError } from "../wire/reasons.ts";
import type { Peer } from "./peer.ts";
import type { OwnedKey } from "./questions.ts";

const logger = getLogger(["rmq", "mqtt"]);

const WILLS_PER_QUESTION = 1000;

export interface WillChecksContext extends Pick<Broker, "clock" | "settings"> {
  readonly peers: { readonly isAlone: boolean; readonly all: readonly Peer[] };
  readonly owners: {
    compareWithAll(keys: readonly OwnedKey[]): Promise<Peer[]>;
    isAwaited(peer: Peer): boolean;
  };
  readonly sessions: {
    readonly table: ReadonlyMap<string, Session>;
    onWillChecked(session: Session, timing: WillTiming): void;
  };
  /** No connection of an earlier run began after this time. */
  readonly subscribedSinceMs: number;
}

interface DueWill {
  readonly session: Session;
  readonly will: WillRow;
  /** When its check began, by the monotonic clock. */
  readonly addedMs: number;
}

interface UnverifiedWill {
  readonly offset: number;
  readonly storedMs: number;
  readonly clientId: string;
  /** When the connection began whose will it is. */
  readonly connectedMs: number;
}

export class WillChecks {
  readonly #context: WillChecksContext;
  /** The wills that wait for their check, oldest first. */
  readonly #due = new Map<Session, DueWill>();
  #isChecking = false;
  #isStopped = false;

  constructor(context: WillChecksContext) {
    this.#context = context;
  }

  /** Takes a will that is due, and calls `onWillChecked` later. @returns false if there is no master to ask */
  defers(session: Session, will: WillRow): boolean {
    const { peers, clock } = this.#context;
    if (peers.isAlone) return false;
    if (this.#due.get(session)?.will !== will) {
      this.#due.delete(session);
      this.#due.set(session, { session, will, addedMs: clock.monotonicMs() });
    }
    queueMicrotask(() => void this.check());
    return true;
  }

  /** Checks the due wills. Also call it periodically, for those that wait for a silent master. */
  async check(): Promise<void> {
    if (this.#isChecking) return;
    this.#isChecking = true;
    try {
      for (let batch = this.#nextBatch(); batch.length > 0; batch = this.#nextBatch()) {
        await this.#checkBatch(batch);
      }
    } finally {
      this.#isChecking = false;
    }
  }

  /** The journal has the unchecked wills, for the next start. */
  stop(): void {
    this.#isStopped = true;
  }

  #nextBatch(): DueWill[] {
    if (this.#isStopped || this.#due.size === 0) return [];
    const silent = this.#context.peers.all.filter(({ isDown, hasPort }) => isDown && hasPort);
    return this.#due.values().take(WILLS_PER_QUESTION).filter((due) => !this.#mustWait(due, silent))
      .toArray();
  }

  /** A master that has stopped has no clients, so no will waits for it. */
  #mustWait({ addedMs }: DueWill, silent: readonly Peer[]): boolean {
    const { clock, settings, owners } = this.#context;
    return silent.some((peer) => !peer.hasStopped && owners.isAwaited(peer)) &&
      clock.monotonicMs() - addedMs < settings().mqttMasterWaitSeconds * 1000;
  }

  async #checkBatch(batch: readonly DueWill[]): Promise<void> {
    const { clock, owners, sessions, subscribedSinceMs } = this.#context;
    const askedMs = clock.nowMs();
    const keys = batch.filter((due) => this.#isCurrent(due)).map(({ session }): OwnedKey =>
      `session ${session.clientId}`
    );
    const silent = (await owners.compareWithAll(keys)).filter(({ hasPort }) => hasPort);
    for (const due of batch) {
      const { session } = due;
      if (this.#isStopped || this.#due.get(session) !== due || this.#mustWait(due, silent)) continue;
      this.#due.delete(session);
      const unverifiedConnectedMs = silent.length === 0
        ? undefined
        : session.connectedMs ?? subscribedSinceMs;
      const asOfMs = unverifiedConnectedMs ?? askedMs;
      if (this.#isCurrent(due)) sessions.onWillChecked(session, { asOfMs, unverifiedConnectedMs });
    }
  }

  #isCurrent({ session, will }: DueWill): boolean {
    return session.will === will && this.#context.sessions.table.get(session.clientId) === session;
  }

  /** The log offsets of the unverified wills among another master's records whose clients have connected again. */
  async outdatedAmong(records: Uint8Array, origin: Peer): Promise<Set<number>> {
    const { peers, sessions } = this.#context;
    const wills = unverifiedWillsIn(records);
    if (wills.length === 0) return new Set();
    for (const will of wills) this.#disconnectIfWronged(will, origin);
    const clientIds = wills.map(({ clientId }) => clientId);
    const others = peers.all.filter((peer) => peer !== origin && peer.mayHavePort && !peer.isDown);
    const answers = await Promise.all(
      others.map((peer) => peer.ask("connected", { clientIds }).catch(() => [])),
    );
    answers.push(clientIds.map((clientId) => sessions.table.get(clientId)?.connectedMs ?? null));
    const outdated = wills.filter(({ connectedMs }, at) =>
      answers.some((timesMs) => (timesMs[at] ?? 0) > connectedMs)
    );
    return new Set(outdated.map(({ offset }) => offset));
  }

  /** As at a stop of the broker, the client gets time to return before its own will is published. */
  #disconnectIfWronged({ clientId, connectedMs, storedMs }: UnverifiedWill, origin: Peer): void {
    const client = this.#context.sessions.table.get(clientId)?.client;
    if (client === undefined || client.connectedMs <= connectedMs || client.connectedMs > storedMs) return;
    logger.info("MQTT client {clientId} must connect again: {master} has published its former will", {
      clientId: printable(clientId),
      master: origin.name,
    });
    client.close(new MqttError("shutting_down", `${origin.name} has published its former will`));
  }
}

function unverifiedWillsIn(records: Uint8Array): UnverifiedWill[] {
  const wills: UnverifiedWill[] = [];
  if (!Buffer.from(records.buffer, records.byteOffset, records.length).includes(CONNECTED_TIME_PROPERTY)) {
    return wills;
  }
  mapRecords([records], (bytes, at) => {
    const frame = requireFrame(bytes, at);
    // A producer can set the properties too.
    if (!isBornAtStore(bytes, frame)) return;
    const { physicalOffset: offset, storeTimestampMs: storedMs, propertiesAt, propertiesBytes } = frame;
    const properties = new PropertyText(bytes.toString("utf8", propertiesAt, propertiesAt + propertiesBytes));
    const clientId = properties.get(MqttProperty.CLIENT_ID);
    const connectedMs = Number(properties.get(CONNECTED_TIME_PROPERTY));
    if (clientId !== undefined && connectedMs > 0) wills.push({ offset, storedMs, clientId, connectedMs });
  });
  return wills;
}
