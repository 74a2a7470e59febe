// SPDX-License-Identifier: Apache-2.0
/**
 * A session or a share lives on one master, its owner, unless `moves/` takes it to another. There is no directory: a master asks
 * all others before it creates one. If an absent master turns out to have it too, one of the two gives it up.
 */
import { getLogger } from "@logtape/logtape";
import { eachSliced } from "../../base/loop/slices.ts";
import { printable } from "../../base/text/printable.ts";
import type { Broker } from "../broker_view.ts";
import type { Share } from "../delivery/subscription.ts";
import { encodeHashes, hashOf } from "../hashes.ts";
import type { Restoration } from "../sessions/restoration.ts";
import type { Session } from "../sessions/session.ts";
import type { Sessions } from "../sessions/sessions.ts";
import { MqttError } from "../wire/reasons.ts";
import { isStandIn } from "./membership.ts";
import type { Peer } from "./peer.ts";
import type { Peers } from "./peers.ts";
import type { ProvisionalSessions } from "./provisional_sessions.ts";
import type { OwnedKey, Ownership, RankedKey } from "./questions.ts";
import type { ShareMoves } from "./share_moves.ts";

const logger = getLogger(["rmq", "mqtt"]);

const HELD_PER_QUESTION = 1000;
/** Added to the rank of a connected session, which goes before any that is offline. */
const CONNECTED_RANK = 2 ** 50;

export interface SessionOwnersContext extends Pick<Broker, "settings" | "clock"> {
  readonly peers: Peers;
  readonly sessions: Sessions;
  readonly restoration: Restoration;
  readonly shares: ReadonlyMap<string, Share>;
  readonly shareMoves: ShareMoves;
  readonly departures: { yieldTo(master: string, session: Session): void };
  readonly provisionalSessions: ProvisionalSessions;
}

/** Neither `owner` nor `awaited` is set if the session or share is here, or may be created here. */
export interface SearchResult {
  /** The master that has it, or is about to create it. */
  readonly owner?: Peer | undefined;
  /** The names of the masters that have not answered, or could not be asked. */
  readonly absent?: readonly string[];
  /** One of those that is still waited for. */
  readonly awaited?: Peer | undefined;
}

export class SessionOwners {
  readonly #context: SessionOwnersContext;
  /** The searches in progress. One is contested if a master that goes first has searched meanwhile. */
  readonly #searches = new Map<OwnedKey, Set<{ isContested: boolean }>>();

  constructor(context: SessionOwnersContext) {
    this.#context = context;
  }

  /** @throws MqttError if a session can't be read */
  isHere(key: OwnedKey): boolean {
    return this.#rankedKeyOf(key) !== undefined || this.#isMoving(key);
  }

  /** During a move both masters claim a key, so that no third one creates it, and neither compares it. */
  #isMoving(key: OwnedKey): boolean {
    if (key.startsWith("share")) return Boolean(this.#context.shares.get(nameOf(key))?.moving.size);
    const move = this.#sessionOf(nameOf(key))?.move;
    return move === "leaving" || move === "arriving";
  }

  /** @param use is called at once with the result, before another master can ask */
  async find(key: OwnedKey, use: (found: SearchResult) => void): Promise<void> {
    const { peers } = this.#context;
    const search = { isContested: false };
    const searches = this.#searches.get(key) ?? new Set();
    this.#searches.set(key, searches.add(search));
    try {
      if (key.startsWith("session") && this.isHere(key)) {
        await this.compareWithAll([key]);
        if (this.isHere(key)) return use({});
      }
      await peers.catchUp();
      for (;;) {
        const asked = peers.all.filter(({ mayHavePort }) => mayHavePort).sort((a, b) =>
          a.name < b.name ? -1 : 1
        );
        search.isContested = false;
        const ownerships = await Promise.all(asked.map((peer) => peer.find(key)));
        if (this.isHere(key)) return use({});
        if (ownerships.includes("has")) return use({ owner: asked[ownerships.indexOf("has")] });
        const owner = asked[ownerships.indexOf("seeks")];
        if (owner === undefined && search.isContested) continue;
        const absent = asked.filter((_, index) => ownerships[index] === undefined);
        // A session that began since a master became absent is unknown here. No client waits for that chance.
        const awaited = absent.find((peer) =>
          this.isAwaited(peer) && (key.startsWith("share") || peer.clients.mayHave(nameOf(key)))
        );
        const answered = asked.filter((peer) => !absent.includes(peer));
        const unmet = peers.unmet.filter((name) => !answered.some((peer) => peer.name === name));
        return use({ owner, absent: [...new Set([...absent.map(({ name }) => name), ...unmet])], awaited });
      }
    } finally {
      searches.delete(search);
      if (searches.size === 0) this.#searches.delete(key);
    }
  }

  /** Whether a master has been absent for less than `mqttMasterWaitSeconds`. */
  isAwaited({ absentSinceMs = Infinity }: Peer): boolean {
    const { clock, settings } = this.#context;
    return clock.monotonicMs() - absentSinceMs < settings().mqttMasterWaitSeconds * 1000;
  }

  /** Another master has these keys, or is looking for them. */
  onNamedBy(master: string, keys: readonly OwnedKey[]): void {
    const peer = this.#context.peers.named(master);
    for (const key of keys) if (key.startsWith("session")) peer?.clients.note(nameOf(key));
  }

  /** Lists the sessions that are here, or that a search in progress may create here. */
  async clientHashes(): Promise<string> {
    const { clock, sessions } = this.#context;
    const hashes = [...this.#searches.keys()].map((key) => hashOf(nameOf(key)));
    await eachSliced(clock, sessions.table.keys(), (clientId) => void hashes.push(hashOf(clientId)));
    return encodeHashes(hashes);
  }

  /** When two masters search at once, the one with the lower name goes first. */
  ownershipOf(key: OwnedKey, asker: string): Ownership {
    if (this.isHere(key)) return "has";
    const searches = this.#searches.get(key);
    if (searches === undefined) return "none";
    if (this.#goesBefore(asker)) return "seeks";
    for (const search of searches) search.isContested = true;
    return "none";
  }

  #goesBefore(master: string): boolean {
    return this.#context.settings().brokerName < master;
  }

  /** Compares everything with a master that was absent. */
  onReached(peer: Peer): Promise<void> {
    return this.#compareWith(peer, this.#keys());
  }

  /** Compares a share that another master may have too. An absent master is compared when it returns. */
  compareShare(text: string): void {
    void this.compareWithAll([`share ${text}`]);
  }

  /** Gives up the keys that another master keeps. Never rejects. @returns the masters that have not answered */
  async compareWithAll(keys: readonly OwnedKey[]): Promise<Peer[]> {
    const asked = this.#context.peers.all.filter(({ mayHavePort }) => mayHavePort);
    const answers = await Promise.all(asked.map(async (peer) => {
      const settling = peer.isDown ? undefined : this.#settleProvisional(peer, keys);
      if (settling && !await settling.then(() => true, () => false)) return undefined;
      const lostKeys = await peer.askIfPresent("compare", { held: this.#heldAmong(keys) });
      for (const key of lostKeys ?? []) this.#giveUp(key, peer.name);
      return lostKeys;
    }));
    return asked.filter((_, index) => answers[index] === undefined);
  }

  async #compareWith(peer: Peer, allKeys: Iterator<OwnedKey>): Promise<void> {
    for (;;) {
      const keys: OwnedKey[] = [];
      for (let next = allKeys.next(); !next.done; next = allKeys.next()) {
        if (keys.push(next.value) === HELD_PER_QUESTION) break;
      }
      if (keys.length === 0) return;
      await this.#settleProvisional(peer, keys);
      for (const key of await peer.ask("compare", { held: this.#heldAmong(keys) })) {
        this.#giveUp(key, peer.name);
      }
    }
  }

  #heldAmong(keys: readonly OwnedKey[]): RankedKey[] {
    return keys.map((key) => this.#rankedKeyOf(key)).filter((one) => one !== undefined);
  }

  #settleProvisional(peer: Peer, keys: readonly OwnedKey[]): Promise<void> | undefined {
    const sessions = keys.filter((key) => key.startsWith("session")).map((key) =>
      this.#sessionOf(nameOf(key))
    );
    return this.#context.provisionalSessions.settle(peer, sessions.filter((one) => one !== undefined));
  }

  /** @returns what the other master must give up */
  async compare(others: readonly RankedKey[], master: string): Promise<OwnedKey[]> {
    const peer = this.#context.peers.named(master);
    if (peer !== undefined) await this.#settleProvisional(peer, others.map(([key]) => key));
    return others.filter(([key, otherRank, otherUser, otherConnectedMs]) => {
      const [, rank, user, connectedMs] = this.#rankedKeyOf(key) ?? [];
      // No user ends the session of another.
      if (rank === undefined || user !== otherUser) return false;
      // A provisional session is compared once this master has reached the other one.
      const session = key.startsWith("session") ? this.#sessionOf(nameOf(key)) : undefined;
      if (session?.absentOwners?.includes(master) || (peer === undefined && session?.mayHaveOlder)) {
        return false;
      }
      // A connection that its client has abandoned may still seem open.
      const lead = connectedMs && otherConnectedMs ? connectedMs - otherConnectedMs : rank - otherRank;
      const staysHere = lead === 0 ? this.#goesBefore(master) : lead > 0;
      if (!staysHere) this.#giveUp(key, master);
      return staysHere;
    }).map(([key]) => key);
  }

  /** Ends the session that stands for a member of a share. */
  dismiss(clientId: string): void {
    const session = isStandIn(clientId) ? this.#sessionOf(clientId) : undefined;
    if (session !== undefined) this.#discard(session, "the member has left the share here");
  }

  #giveUp(key: OwnedKey, master: string): void {
    const { shares, shareMoves, departures } = this.#context;
    const name = nameOf(key);
    if (this.#rankedKeyOf(key) === undefined) return;
    const share = key.startsWith("share") ? shares.get(name) : undefined;
    // A stalled share asks again and again.
    if (share === undefined || shareMoves.rankOf(share) === 0) {
      logger.info("MQTT: {master} has the {key} too, and keeps it", { master, key: printable(key) });
    }
    if (share !== undefined) return shareMoves.begin(share, master);
    const session = this.#sessionOf(name)!;
    const why = `the client id has a later session on ${master}`;
    const mayHaveBacklog = session.isKept &&
      (session.subscriptions.size > 0 || session.memberships !== undefined);
    if (!mayHaveBacklog) return this.#discard(session, why);
    disconnect(session, why);
    departures.yieldTo(master, session);
  }

  #discard(session: Session, why: string): void {
    const { sessions } = this.#context;
    disconnect(session, why);
    if (sessions.table.get(session.clientId) === session) sessions.end(session);
  }

  *#keys(): Generator<OwnedKey> {
    const { sessions, shares } = this.#context;
    for (const text of shares.keys()) yield `share ${text}`;
    for (const clientId of sessions.table.keys()) if (!isStandIn(clientId)) yield `session ${clientId}`;
  }

  #rankedKeyOf(key: OwnedKey): RankedKey | undefined {
    const { shares, shareMoves, clock } = this.#context;
    if (key.startsWith("share")) {
      const share = shares.get(nameOf(key));
      return share === undefined || shareMoves.has(share) || this.#isMoving(key)
        ? undefined
        : [key, shareMoves.rankOf(share), null, null];
    }
    const session = this.#sessionOf(nameOf(key));
    if (session === undefined || session.move !== undefined) return undefined;
    const { client, wasInterrupted, offlineSinceMs, expiresAtMs, will, username = null, connectedMs = null } =
      session;
    if (client !== undefined) return [key, CONNECTED_RANK + client.connectedMs, username, connectedMs];
    if (will === undefined && expiresAtMs <= clock.nowMs()) return undefined;
    // A restart has reset the time of an interrupted session.
    return [key, wasInterrupted ? 0 : offlineSinceMs ?? 0, username, connectedMs];
  }

  #sessionOf(clientId: string): Session | undefined {
    const { restoration, sessions } = this.#context;
    restoration.restore(clientId);
    return sessions.table.get(clientId);
  }
}

/** Drops the will, because the client has only moved. */
function disconnect(session: Session, why: string): void {
  session.will = undefined;
  session.client?.close(new MqttError("session_taken_over", why));
}

function nameOf(key: OwnedKey): string {
  return key.slice(key.indexOf(" ") + 1);
}
