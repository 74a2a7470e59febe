// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../base/loop/clock.ts";
import { Fitness, type MemberHeartbeat } from "../protocol/headers/controller.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { ResponseError } from "../protocol/response_error.ts";
import type { Connection } from "../remoting/connection.ts";
import { CONNECTION_ENDED, type Identity, type LastHeartbeat } from "./view.ts";

const logger = getLogger(["rmq", "controller"]);

/** How often `tick` must be called. */
export const TICK_MS = 500;
/** A longer time between two ticks is a stall of this controller. */
const MAX_TICK_MS = TICK_MS + 250;
/** Keeps a controller's report below etcd's request limit. */
export const MAX_BROKERS = 2048;
/** How long a lost broker counts against the controllers that still hear it. */
const LOSS_KEPT_MS = 60_000;

const MAX_ECHO_MS = 1500;
/** How long a broker that did not answer is passed over, whatever heartbeats it sends. */
const DOUBT_MS = 500;

/** Whether the peer receives and runs. Any response will do; brokers don't serve this code. */
export function echoes(connection: Connection, timeoutMs: number): Promise<boolean> {
  return connection.request({ code: RequestCode.CONTROLLER_GET_METADATA_INFO }, timeoutMs).then(
    () => true,
    () => false,
  );
}

/** A broker that this controller hears, or has lost for the reason `loss`. */
export interface BrokerPresence extends Identity {
  readonly loss?: string | undefined;
}

interface Broker {
  readonly identity: Identity;
  heartbeat: MemberHeartbeat;
  connection: Connection;
  /** A time on the clock of `awakeMs`. */
  heardMs: number;
  freshSinceMs: number;
  doubtedUntilMs: number;
  loss?: string | undefined;
}

export function keyOf({ brokerName, cluster, id, address }: Identity): string {
  return `${brokerName}\n${cluster}\n${id}\n${address}`;
}

function deadlineOf({ heardMs, heartbeat }: Broker): number {
  return heardMs + heartbeat.heartbeatTimeoutMills;
}

function hasSameEpochs(a: MemberHeartbeat, b: MemberHeartbeat): boolean {
  return a.epoch === b.epoch && a.syncStateSetEpoch === b.syncStateSetEpoch;
}

/** The brokers whose heartbeats reach this controller. */
export class Heartbeats {
  readonly #clock: Clock;
  readonly #onChange: () => void;
  readonly #brokers = new Map<string, Broker>();
  readonly #watched = new WeakSet<Connection>();
  #tickedMs: number;
  #awakeAtTickMs = 0;
  /** Runs only while a broker is about to time out. */
  #deadline: Timer | undefined;

  /** `onChange` is called when a broker is first heard, is lost, or states another epoch. */
  constructor(clock: Clock, onChange: () => void) {
    this.#clock = clock;
    this.#onChange = onChange;
    this.#tickedMs = clock.monotonicMs();
  }

  /** The time since the start, without stalls: heartbeats that wait unread in a socket are not silence. */
  get awakeMs(): number {
    return this.#awakeAtTickMs + Math.min(this.#clock.monotonicMs() - this.#tickedMs, MAX_TICK_MS);
  }

  /** @throws ResponseError if there are too many brokers */
  hear(identity: Identity, heartbeat: MemberHeartbeat, connection: Connection): void {
    const key = keyOf(identity);
    const former = this.#brokers.get(key);
    if (former === undefined && this.#brokers.size >= MAX_BROKERS) {
      throw new ResponseError(
        ResponseCode.CONTROLLER_INVALID_REQUEST,
        `a controller serves at most ${MAX_BROKERS} brokers`,
      );
    }
    // After a partition, the kernel of a killed predecessor can still deliver heartbeats, and then close.
    if (former !== undefined && former.loss === undefined && connection.id < former.connection.id) return;
    const heardMs = this.awakeMs;
    const freshSinceMs = former !== undefined && this.last(identity)?.isFresh ? former.freshSinceMs : heardMs;
    this.#brokers.set(key, {
      identity,
      heartbeat,
      connection,
      heardMs,
      freshSinceMs,
      doubtedUntilMs: former?.doubtedUntilMs ?? 0,
    });
    if (former === undefined || former.loss !== undefined) {
      logger.info("broker {id} of {brokerName} at {address} sends heartbeats", { ...identity });
      this.#onChange();
    } else if (!hasSameEpochs(former.heartbeat, heartbeat)) this.#onChange();
    if (connection.closed || !this.#watched.has(connection)) this.#watch(connection);
  }

  tick(): void {
    const nowMs = this.awakeMs;
    this.#awakeAtTickMs = nowMs;
    this.#tickedMs = this.#clock.monotonicMs();
    for (const [key, broker] of this.#brokers) {
      if (broker.loss !== undefined && nowMs > deadlineOf(broker) + LOSS_KEPT_MS) this.#brokers.delete(key);
    }
    this.#awaitDeadline();
  }

  reports(): BrokerPresence[] {
    return [...this.#brokers.values()].map(({ identity, loss }) => ({ ...identity, loss }));
  }

  /** The brokers that are heard now. */
  heard(): { identity: Identity; heartbeat: MemberHeartbeat }[] {
    return [...this.#brokers.values()].filter(({ loss }) => loss === undefined);
  }

  last(identity: Identity): LastHeartbeat | undefined {
    const broker = this.#brokers.get(keyOf(identity));
    if (broker === undefined || broker.loss !== undefined) return undefined;
    const { electionPriority: priority, heartbeatTimeoutMills } = broker.heartbeat;
    const isRecent = (timeMs: number) => this.awakeMs - timeMs < heartbeatTimeoutMills / 2;
    return {
      ...broker.heartbeat,
      priority,
      fitness: broker.heartbeat.fitness ?? Fitness.FIT,
      waitsForWholeSet: broker.heartbeat.allAckInSyncStateSet ?? false,
      isFresh: isRecent(broker.heardMs) && this.awakeMs >= broker.doubtedUntilMs,
      isSteady: !isRecent(broker.freshSinceMs),
    };
  }

  /** Whether the broker answers now. If not, it is not fresh for a while. */
  async answers(identity: Identity): Promise<boolean> {
    const asked = this.#brokers.get(keyOf(identity));
    if (asked === undefined) return false;
    if (await echoes(asked.connection, Math.min(MAX_ECHO_MS, asked.heartbeat.heartbeatTimeoutMills / 2))) {
      return true;
    }
    (this.#brokers.get(keyOf(identity)) ?? asked).doubtedUntilMs = this.awakeMs + DOUBT_MS;
    return false;
  }

  /** Call it before closing connections, which would otherwise count as deaths. */
  clear(): void {
    this.#brokers.clear();
    this.#deadline?.cancel();
  }

  /** Never loses a broker at once: after a stall, its heartbeats are read first. */
  #awaitDeadline(): void {
    if (this.#deadline !== undefined) return;
    let deadlineMs = Infinity;
    for (const broker of this.#brokers.values()) {
      if (broker.loss === undefined) deadlineMs = Math.min(deadlineMs, deadlineOf(broker));
    }
    const leftMs = deadlineMs - this.awakeMs;
    if (leftMs <= TICK_MS) this.#deadline = this.#clock.after(Math.max(1, leftMs), () => this.#loseSilent());
  }

  #loseSilent(): void {
    this.#deadline = undefined;
    const nowMs = this.awakeMs;
    for (const broker of this.#brokers.values()) {
      if (nowMs < deadlineOf(broker)) continue;
      this.#lose(broker, `silent for ${((nowMs - broker.heardMs) / 1000).toFixed(1)} s`);
    }
    this.#awaitDeadline();
  }

  #watch(connection: Connection): void {
    this.#watched.add(connection);
    connection.onClose(() => {
      for (const broker of this.#brokers.values()) {
        if (broker.connection === connection) this.#lose(broker, CONNECTION_ENDED);
      }
    });
  }

  #lose(broker: Broker, loss: string): void {
    if (broker.loss !== undefined) return;
    broker.loss = loss;
    logger.warn("lost broker {id} of {brokerName} at {address}: {loss}", { ...broker.identity, loss });
    this.#onChange();
  }
}
