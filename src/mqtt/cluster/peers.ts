// SPDX-License-Identifier: Apache-2.0
/**
 * The other masters of the cluster. The name servers list them, and the journal remembers those that are absent. Each
 * master with MQTT clients reads the logs of all others, and copies what its subscriptions match.
 */
import { atMost } from "../../base/loop/at_most.ts";
import { refused } from "../../protocol/response_error.ts";
import type { Filter } from "../delivery/filters.ts";
import type { Change, PeerRow } from "../sessions/changes.ts";
import { afterLastCopy } from "./copies.ts";
import { Peer, type PeerContext } from "./peer.ts";
import { type LogPosition, MAX_ASKING_MASTERS } from "./questions.ts";

const MASTER_ID = 0;
const LIST_SECONDS = 5;
/** How long a client waits for the name servers, and again for a master that is far ahead or silent. */
const CATCH_UP_MS = 2000;

export class Peers {
  readonly #context: PeerContext;
  readonly #peers = new Map<string, Peer>();
  #state: "restoring" | "following" | "stopped" = "restoring";
  #listing: Promise<void> | undefined;
  /** Set while a listing may add a master that has clients already. */
  #expectsNews = false;
  #secondsUntilListing = 0;
  #lastAbsenceMs = -Infinity;
  /** When a master was last forgotten. */
  #forgottenMs = 0;
  #listedWithoutMaster: string[] = [];

  constructor(context: PeerContext, rows: Iterable<PeerRow>) {
    this.#context = context;
    if (!context.settings().mqttCluster) return;
    // After a crash or a restore, the others may have retained messages that were set here, and are lost here.
    const mayLack = !context.store.directory.wasStoppedCleanly;
    for (const saved of rows) {
      const row = { ...afterLastCopy(context, saved), ...mayLack && { hasMoreRetained: true as const } };
      this.#peers.set(row.name, new Peer(context, row.name, row));
    }
    context.store.onLoss((fromOffset) => this.#peers.forEach(({ copier }) => copier.onLoss(fromOffset)));
    this.#list(true);
  }

  /** Whether the cluster has no other master, so that clients wait for none. */
  get isAlone(): boolean {
    return this.#peers.size === 0 && !this.#expectsNews;
  }

  get all(): Peer[] {
    return [...this.#peers.values()];
  }

  /** The sets that others know, and that this master has never read: they were absent since it has joined. */
  get unmet(): string[] {
    const names = new Set([...this.#listedWithoutMaster, ...this.all.flatMap(({ masters }) => masters)]);
    names.delete(this.#context.settings().brokerName);
    return [...names].filter((name) => this.#peers.get(name)?.copier.row === undefined);
  }

  /** Call it once all filters are known. */
  start(): void {
    if (this.#state !== "restoring") return;
    this.#state = "following";
    for (const peer of this.all) {
      if (peer.address !== undefined) void peer.follow();
      else void Promise.resolve(this.#listing).then(() => peer.follow());
    }
  }

  stop(): void {
    this.#state = "stopped";
    for (const peer of this.all) {
      peer.stop();
      peer.copier.saveIfMoved();
    }
  }

  /** Resolves once the messages that the cluster has acknowledged so far are here, or that takes too long. */
  catchUp(): Promise<void> {
    return this.#waitForEach((peer) => peer.catchUp());
  }

  /** Like `catchUp`, also for the retained messages of a master that is read for the first time. */
  catchUpWithRetained(): Promise<void> {
    return this.#waitForEach((peer) => peer.catchUp()?.then(() => peer.fetchingRetained));
  }

  async #waitForEach(work: (peer: Peer) => Promise<void> | undefined): Promise<void> {
    const { clock } = this.#context;
    if (this.#expectsNews) await atMost(clock, CATCH_UP_MS, this.#listing!);
    await atMost(clock, CATCH_UP_MS, Promise.all(this.all.map(work)));
  }

  /** Asks the name servers for new masters. */
  async refresh(): Promise<void> {
    this.#list(true);
    await this.#listing;
  }

  /**
   * The absent masters that may still have messages for the subscribers here.
   * @param sets all sets of the cluster. If they are unknown, a master counts as removed after a long absence
   */
  missing(sets: readonly string[] | undefined): string[] {
    return this.all.filter(({ name, isDown, isLongAbsent, copier }) =>
      isDown && copier.row !== undefined && (sets?.includes(name) ?? !isLongAbsent)
    ).map(({ name }) => name);
  }

  /** Like `catchUp`, without a time limit. @param sets see `missing` @throws Error if messages are not copied */
  async requireAllCopied(sets: readonly string[] | undefined): Promise<void> {
    const { store, settings } = this.#context;
    if (this.#expectsNews) await this.#listing;
    const missedBefore = this.missing(sets);
    await Promise.all(this.all.map((peer) => peer.catchUp()));
    const [missed] = [...missedBefore, ...this.missing(sets)];
    if (missed !== undefined) {
      throw new Error(`${settings().brokerName} can't read the messages of ${missed}`);
    }
    if (this.#state === "stopped") throw new Error(`${settings().brokerName} is stopping`);
    if (store.refusal !== undefined) throw new Error(store.refusal.message);
  }

  named(name: string): Peer | undefined {
    return this.#peers.get(name);
  }

  onSubscribed({ text, namedTopic }: Filter): void {
    this.#context.ownFilters.onAdded(text);
    for (const peer of this.#peers.values()) peer.onSubscribed(namedTopic);
  }

  /** Whether a master that has an MQTT port has been absent within the last `durationMs`. */
  hasMissedAny(durationMs: number): boolean {
    return this.#isAnyAbsent || this.#context.clock.monotonicMs() - this.#lastAbsenceMs < durationMs;
  }

  get #isAnyAbsent(): boolean {
    return this.all.some(({ hasPort, absentSinceMs }) => hasPort && absentSinceMs !== undefined);
  }

  onAskedBy(name: string): void {
    const peer = this.#peers.get(name);
    if (peer === undefined) this.#list(true);
    else peer.onAsked();
  }

  /** If the absent master returns, it is read from this position or before. @throws ResponseError */
  rewind(name: string, position: LogPosition): void {
    const isValid = typeof name === "string" && name !== this.#context.settings().brokerName &&
      Number.isSafeInteger(position?.offset);
    if (!isValid) throw refused("invalid position");
    if (this.#peers.size >= MAX_ASKING_MASTERS) throw refused("the cluster has too many masters");
    const peer = this.#peers.get(name) ?? this.#add(name, undefined);
    // All subscribers here would get again what it has stored while it was cut off from the asking master.
    const movesBack = (peer.copier.row?.offset ?? 0) > position.offset;
    if (movesBack && !peer.isLongAbsent) throw refused(`${name} has been reached within the last hour`);
    peer.copier.rewind(name, position);
  }

  /** Whether a master that has messages of this topic does not allow to read them. */
  forbids(topic: string): boolean {
    for (const { copier } of this.#peers.values()) if (copier.row?.unreadable.includes(topic)) return true;
    return false;
  }

  onSecond(): void {
    if (this.#isAnyAbsent) this.#lastAbsenceMs = this.#context.clock.monotonicMs();
    const isAwaited = this.all.some(({ isDown }) => isDown);
    if (--this.#secondsUntilListing <= 0 || isAwaited) this.#list(false);
  }

  /** The positions in the other masters' logs, for a snapshot. */
  *changes(): Generator<Change> {
    for (const { name, copier } of this.#peers.values()) if (copier.row) yield ["peer", name, copier.row];
  }

  #list(expectsNews: boolean): void {
    if (this.#state === "stopped" || !this.#context.settings().mqttCluster) return;
    this.#expectsNews ||= expectsNews;
    this.#listing ??= this.#update().catch(() => {
      // The broker reports the absence of its name servers.
    }).finally(() => {
      this.#listing = undefined;
      this.#expectsNews = false;
    });
  }

  async #update(): Promise<void> {
    const { clusterInfo, settings, clock, journal } = this.#context;
    const { brokerAddrTable, clusterAddrTable } = await clusterInfo();
    if (this.#state === "stopped") return;
    this.#secondsUntilListing = LIST_SECONDS;
    const { clusterName, brokerName, fileReservedHours } = settings();
    const names = new Set(clusterAddrTable.get(clusterName));
    this.#listedWithoutMaster = [];
    for (const name of names) {
      const address = brokerAddrTable.get(name)?.brokerAddrs.get(MASTER_ID);
      if (address === undefined) this.#listedWithoutMaster.push(name);
      else if (name !== brokerName) this.#onListed(name, address);
    }
    for (const peer of this.all) {
      const absentMs = clock.monotonicMs() - (peer.absentSinceMs ?? Infinity);
      if (names.has(peer.name) || absentMs < fileReservedHours * 3_600_000) continue;
      peer.stop();
      this.#peers.delete(peer.name);
      this.#forgottenMs = clock.nowMs();
      journal.write(["peer", peer.name, null]);
    }
  }

  #onListed(name: string, address: string): void {
    const known = this.#peers.get(name);
    if (known === undefined) this.#add(name, address);
    else if (known.address !== address) known.moveTo(address);
  }

  #add(name: string, address: string | undefined): Peer {
    const peer = new Peer(this.#context, name, undefined, this.#forgottenMs);
    if (address !== undefined) peer.moveTo(address);
    this.#peers.set(name, peer);
    if (this.#state === "following") void peer.follow();
    return peer;
  }
}
