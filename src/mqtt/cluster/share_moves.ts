// SPDX-License-Identifier: Apache-2.0
/**
 * Merges a share into the one that another master has too. Its kept members get stand-ins there, so that the other
 * share collects for them while they are offline. It ends once it has delivered what was stored before that.
 */
import { messageOf } from "../../base/message_of.ts";
import type { Broker } from "../broker_view.ts";
import type { Confirmations } from "../confirmations.ts";
import type { Counts } from "../counts.ts";
import type { Backlog } from "../delivery/backlog.ts";
import { type Share, type Subscription, subscriptionOptions } from "../delivery/subscription.ts";
import { firstUnfinished } from "../delivery/unread.ts";
import type { Restoration } from "../sessions/restoration.ts";
import type { Sessions } from "../sessions/sessions.ts";
import { MqttError } from "../wire/reasons.ts";
import { isStandIn, MIN_STAND_IN_SECONDS, standInIdOf } from "./membership.ts";
import type { Peer } from "./peer.ts";
import type { Peers } from "./peers.ts";
import type { LogPosition, StandInRequest } from "./questions.ts";

const MEMBERS_PER_QUESTION = 1000;
const MAX_STALLED_SECONDS = 3;

export interface ShareMovesContext extends Pick<Broker, "settings" | "clock" | "store"> {
  readonly peers: Peers;
  readonly sessions: Sessions;
  readonly restoration: Restoration;
  readonly confirmations: Confirmations;
  readonly counts: Counts;
  readonly owners: { dismiss(clientId: string): void; compareShare(text: string): void };
  readonly router: { readonly offset: number };
  readonly backlog: Backlog;
  readonly shares: ReadonlyMap<string, Share>;
}

interface Move {
  /** The name of the master that keeps the share. */
  readonly to: string;
  /** The share must deliver the log up to this offset. Undefined until the others' messages are copied. */
  endOffset: number | undefined;
  readonly enrolled: WeakSet<Subscription>;
  /** How long the share has had a backlog and no connected member. */
  stalledSeconds: number;
  isBusy: boolean;
}

export class ShareMoves {
  readonly #context: ShareMovesContext;
  readonly #moves = new Map<Share, Move>();
  /** The shares whose move has stalled. */
  readonly #stalled = new Set<Share>();

  constructor(context: ShareMovesContext) {
    this.#context = context;
  }

  has(share: Share): boolean {
    return this.#moves.has(share);
  }

  begin(share: Share, to: string): void {
    this.#moves.set(share, {
      to,
      endOffset: undefined,
      enrolled: new WeakSet(),
      stalledSeconds: 0,
      isBusy: false,
    });
  }

  /** The share with the higher rank stays. */
  rankOf(share: Share): number {
    return Number(this.#stalled.has(share) && !share.isConnected);
  }

  onSecond(): void {
    for (const share of this.#stalled) {
      if (share.isConnected || share.members.size === 0) this.#stalled.delete(share);
    }
    for (const [share, move] of this.#moves) if (!move.isBusy) void this.#advance(share, move);
  }

  async #advance(share: Share, move: Move): Promise<void> {
    const peer = this.#context.peers.named(move.to);
    // The shares are compared again when that master is listed.
    if (peer === undefined || share.members.size === 0 || share.moving.size > 0) {
      return void this.#moves.delete(share);
    }
    move.isBusy = true;
    try {
      if (move.endOffset === undefined) await this.#catchUp(move, peer);
      const hasDelivered = await this.#hasDelivered(share, move);
      if (this.#moves.get(share) !== move || share.moving.size > 0) return;
      if (!hasDelivered) return this.#noteBacklog(share, move);
      const kept = [...share.members].filter((one) => one.keptAs !== undefined && !move.enrolled.has(one));
      if (kept.length === 0) this.#finish(share);
      else if (!peer.isDown) await this.#handOver(move, peer, kept);
    } catch {
      // The share goes on delivering here, and the next second repeats the step.
    } finally {
      move.isBusy = false;
    }
  }

  /** The other share lacks the messages from before its start, so this one must copy them all, or leave it a position. */
  async #catchUp(move: Move, peer: Peer): Promise<void> {
    const { peers, store, counts } = this.#context;
    await Promise.all(peers.all.map((one) => one.catchUp()));
    const absent = peers.all.filter(({ isDown, copier }) => isDown && copier.row !== undefined);
    const lacksAny = peer.isDown || absent.some(({ isLongAbsent }) => !isLongAbsent);
    if (lacksAny || store.refusal !== undefined) throw new Error("the messages are not copied");
    for (const { name, copier } of absent) {
      const { runMs, offset, mark } = copier.row!;
      await peer.ask("rewind", { name, position: { runMs, offset, mark } }).catch((error) => {
        const problem = new MqttError("server_unavailable", messageOf(error));
        counts.refuse(`a share does not merge into that of ${peer.name} while ${name} is absent`, problem);
        throw problem;
      });
    }
    move.endOffset = store.maxPhysicalOffset;
  }

  async #hasDelivered({ feed, inherited }: Share, { endOffset = Infinity }: Move): Promise<boolean> {
    const { router, backlog } = this.#context;
    return inherited.size === 0 && router.offset >= endOffset &&
      (await firstUnfinished(backlog, feed) ?? Infinity) >= endOffset;
  }

  /** Members on other masters join the share that stays, so a backlog that no member takes reverses the move. */
  #noteBacklog(share: Share, move: Move): void {
    move.stalledSeconds = share.isConnected ? 0 : move.stalledSeconds + 1;
    if (move.stalledSeconds < MAX_STALLED_SECONDS) return;
    this.#moves.delete(share);
    this.#stalled.add(share);
    this.#context.owners.compareShare(share.text);
  }

  async #handOver(move: Move, peer: Peer, members: Subscription[]): Promise<void> {
    const enrolments = members.map((member) => this.#enrolmentOf(member));
    while (enrolments.length > 0) {
      await peer.ask("enrol", { members: enrolments.splice(0, MEMBERS_PER_QUESTION) });
    }
    await this.#catchUp(move, peer);
    for (const member of members) move.enrolled.add(member);
  }

  #enrolmentOf({ clientId, text, options: { qos } }: Subscription): StandInRequest {
    const { sessions, settings, clock } = this.#context;
    const { username, expirySeconds, expiresAtMs } = sessions.table.get(clientId)!;
    const secondsLeft = Math.ceil((expiresAtMs - clock.nowMs()) / 1000);
    return {
      clientId: isStandIn(clientId) ? clientId : standInIdOf(settings().brokerName, clientId, text),
      username,
      expirySeconds: Math.max(Math.min(expirySeconds, secondsLeft), MIN_STAND_IN_SECONDS),
      text,
      qos,
    };
  }

  #finish(share: Share): void {
    const { sessions, owners } = this.#context;
    this.#moves.delete(share);
    for (const { clientId, text, options } of [...share.members]) {
      if (isStandIn(clientId)) owners.dismiss(clientId);
      else sessions.moveAway(sessions.table.get(clientId)!, text, options);
    }
  }

  /** Creates offline stand-ins for the members of a share that moves here. Resolves once they are durable. */
  async enrol(members: readonly StandInRequest[]): Promise<void> {
    const { counts } = this.#context;
    for (const member of members) {
      try {
        this.#enrol(member);
      } catch (error) {
        if (!(error instanceof MqttError) || error.reason === "server_unavailable") throw error;
        counts.refuse(`${member.text} collects nothing for ${member.clientId}`, error);
      }
    }
    await this.#untilDurable();
  }

  /** Takes over what an absent master owes to a share that moves here. Resolves once that is durable. */
  async rewind(name: string, position: LogPosition): Promise<void> {
    this.#context.peers.rewind(name, position);
    await this.#untilDurable();
  }

  #untilDurable(): Promise<void> {
    const { confirmations } = this.#context;
    return new Promise((confirm, fail) => confirmations.add({ isWanted: true, confirm, fail }));
  }

  #enrol({ clientId, username, expirySeconds, text, qos }: StandInRequest): void {
    const { sessions, restoration, shares, owners } = this.#context;
    restoration.restore(clientId);
    const share = shares.get(text);
    // Both masters have given way, because a rank has changed between their questions.
    if (share !== undefined && this.#moves.delete(share)) owners.compareShare(text);
    if (!isStandIn(clientId) || sessions.table.has(clientId)) return;
    const request = { clientId, username, isCleanStart: true, keepAliveSeconds: 0 };
    const { session } = sessions.open({ ...request, sessionExpirySeconds: expirySeconds }, undefined);
    sessions.subscribe(session, text, subscriptionOptions(qos, 0, false, false));
    sessions.detach(session);
    if (share === undefined) owners.compareShare(text);
  }
}
