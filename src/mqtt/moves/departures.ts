// SPDX-License-Identifier: Apache-2.0
/**
 * Decides which sessions leave this master: all of them before its set is removed, and any whose client has a later
 * session on another master.
 */
import { getLogger } from "@logtape/logtape";
import { serially } from "../../base/loop/serially.ts";
import { messageOf } from "../../base/message_of.ts";
import type { MqttMoveStatus } from "../../protocol/bodies/mqtt_sessions.ts";
import { isStandIn } from "../cluster/membership.ts";
import type { Peer } from "../cluster/peer.ts";
import { type OwnedKey, UNKNOWN_QUESTION } from "../cluster/questions.ts";
import type { Share } from "../delivery/subscription.ts";
import type { Session } from "../sessions/session.ts";
import { MqttError } from "../wire/reasons.ts";
import { handOver } from "./handover.ts";
import { catchUp, type MoveContext, untilRouted } from "./steps.ts";

const logger = getLogger(["rmq", "mqtt"]);

/** Sessions and subscriptions together. The sessions of a batch share one copy of a message. */
const BATCH_SIZE = 1000;
const COMPARE_SECONDS = 2;

export interface DeparturesContext extends MoveContext {
  readonly shares: ReadonlyMap<string, Share>;
  readonly owners: { compareWithAll(keys: readonly OwnedKey[]): Promise<unknown> };
}

export class Departures {
  /** While it is set, this master serves no new connection itself. It still relays to others. */
  isLeaving = false;
  readonly #context: DeparturesContext;
  readonly #serially = serially();
  /** By the name of the master that has the later sessions. */
  readonly #yielding = new Map<string, Set<Session>>();
  /** After a failed move, another master may have these too. */
  readonly #doubtful = new Set<OwnedKey>();
  #secondCount = 0;
  #isRunning = false;
  #movedCount = 0;
  #problem: string | null = null;

  constructor(context: DeparturesContext) {
    this.#context = context;
  }

  get status(): MqttMoveStatus {
    const remainingCount = this.#context.sessions.table.size;
    return {
      isRunning: this.#isRunning,
      movedCount: this.#movedCount,
      remainingCount,
      problem: this.#problem,
    };
  }

  /** Why a client can't open its session here now. */
  obstacleFor(clientId: string): string | undefined {
    if (this.isLeaving) return "this master gives its sessions away until `rmq broker resume`";
    return this.#context.sessions.table.get(clientId)?.move && "its session is moving between masters";
  }

  /** Starts to move all sessions. @param sets see `Peers.requireAllCopied` */
  leave(takers: readonly string[], sets: readonly string[]): void {
    this.isLeaving = true;
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#movedCount = 0;
    this.#problem = null;
    this.#moveAll(takers, sets).then(() => {
      logger.info("moved {count} MQTT sessions to {takers}", {
        count: this.#movedCount,
        takers: takers.join(", "),
      });
    }, (error) => {
      this.isLeaving = false;
      this.#problem = messageOf(error);
      logger.warn("the remaining MQTT sessions stay here: {problem}", { problem: this.#problem });
    }).finally(() => {
      this.#isRunning = false;
    });
  }

  async #moveAll(names: readonly string[], sets: readonly string[]): Promise<void> {
    const { peers, sessions } = this.#context;
    await peers.refresh();
    await catchUp(this.#context, sets);
    const takers = peers.all.filter(({ name, hasPort }) => hasPort && names.includes(name));
    if (takers.length === 0) {
      throw new Error("it reaches no other master that serves MQTT (mqttClusterEnable)");
    }
    for (let count = 0; sessions.table.size > 0; count++) {
      if (!this.isLeaving || this.#context.isClosed) throw new Error("the broker was resumed or stopped");
      await this.#serially(() => this.#moveBatch(takers[count % takers.length], sets));
    }
    await untilRouted(this.#context);
  }

  async #moveBatch(taker: Peer, sets: readonly string[]): Promise<void> {
    const { sessions, shares, owners } = this.#context;
    const [share] = shares.values();
    const chosen = share === undefined ? batchOf(sessions.table.values()) : this.#standInsOf(share);
    if (share === undefined) await owners.compareWithAll(chosen.flatMap(keysOf));
    const batch = chosen.filter((session) => session.move === undefined && this.#isCurrent(session));
    if (chosen.some(({ move }) => move === "arriving")) {
      throw new Error("another master moves sessions to it");
    }
    for (const session of batch) this.#release(session);
    for (const session of batch) sessions.beginMove(session, "leaving");
    try {
      if (batch.length > 0) await handOver(this.#context, taker, batch, sets);
      this.#movedCount += batch.filter(({ clientId }) => !isStandIn(clientId)).length;
    } catch (cause) {
      this.#keep(batch);
      throw new Error(`the move to ${taker.name} has failed: ${messageOf(cause)}`, { cause });
    }
  }

  /** A share moves as a whole, so its members here become members from afar first. */
  #standInsOf({ members }: Share): Session[] {
    const sessionsOf = () =>
      Array.from(members, ({ clientId }) => this.#context.sessions.table.get(clientId)!);
    for (const session of sessionsOf()) this.#release(session);
    return sessionsOf();
  }

  /** Disconnects the client as a restart would, so that it has time to return before its will is published. */
  #release(session: Session): void {
    session.client?.close(new MqttError("shutting_down", "its session moves to another master"));
    this.#context.sessions.leaveSharesToStandIns(session);
  }

  /** Merges an offline session into the later one that its client has on another master. */
  yieldTo(master: string, session: Session): void {
    this.#release(session);
    this.#context.sessions.beginMove(session, "yielding");
    const waiting = this.#yielding.get(master);
    if (waiting !== undefined) return void waiting.add(session);
    this.#yielding.set(master, new Set([session]));
    void this.#serially(() => this.#yieldAll(master));
  }

  async #yieldAll(master: string): Promise<void> {
    const { peers, sessions, counts, restored } = this.#context;
    await restored;
    const waiting = this.#yielding.get(master)!;
    while (waiting.size > 0 && !this.#context.isClosed) {
      const batch = batchOf(waiting);
      try {
        const taker = peers.named(master);
        if (taker === undefined) throw new Error("no name server lists it");
        const current = batch.filter((session) => this.#isCurrent(session));
        if (current.length > 0) await handOver(this.#context, taker, current, undefined);
        for (const session of batch) waiting.delete(session);
      } catch (error) {
        const problem = new MqttError("server_unavailable", messageOf(error));
        counts.refuse(`${waiting.size} sessions are not merged into the later ones on ${master}`, problem);
        // A master of 0.3.0 or earlier never takes them.
        if (problem.message === UNKNOWN_QUESTION) waiting.forEach((session) => sessions.discard(session));
        else this.#keep(waiting);
        waiting.clear();
      }
    }
    this.#yielding.delete(master);
  }

  #isCurrent(session: Session): boolean {
    return this.#context.sessions.table.get(session.clientId) === session;
  }

  #keep(sessions: Iterable<Session>): void {
    for (const session of sessions) {
      session.setMove(undefined);
      for (const key of keysOf(session)) this.#doubtful.add(key);
    }
  }

  onSecond(): void {
    const { peers, owners } = this.#context;
    if (this.#doubtful.size === 0 || ++this.#secondCount % COMPARE_SECONDS !== 0) return;
    if (peers.missing(undefined).length > 0) return;
    const keys = this.#doubtful.values().take(BATCH_SIZE).toArray();
    for (const key of keys) this.#doubtful.delete(key);
    void owners.compareWithAll(keys);
  }
}

function batchOf(sessions: Iterable<Session>): Session[] {
  const batch: Session[] = [];
  let size = 0;
  for (const session of sessions) {
    batch.push(session);
    size += 1 + session.subscriptions.size;
    if (size >= BATCH_SIZE) break;
  }
  return batch;
}

/** Masters compare a stand-in's share, not its session. */
function keysOf({ clientId, subscriptions }: Session): OwnedKey[] {
  return isStandIn(clientId)
    ? Array.from(subscriptions.values(), ({ text }): OwnedKey => `share ${text}`)
    : [`session ${clientId}`];
}
