// SPDX-License-Identifier: Apache-2.0
/**
 * Tells every controller that this member is alive. Controllers take the end of the connection for its death,
 * so heartbeats have a client of their own: a request that times out closes its connection.
 */
import { getLogger } from "@logtape/logtape";
import { betweenSlices } from "../../base/between_slices.ts";
import type { Clock, Timer } from "../../base/clock.ts";
import { sendNow } from "../../base/turn.ts";
import { heartbeatRequest } from "../../client/controller_api.ts";
import type { MemberHeartbeat } from "../../protocol/headers/controller.ts";
import type { Connection } from "../../remoting/connection.ts";

const logger = getLogger(["rmq", "member"]);

const BEATS_PER_TIMEOUT = 6;
const MAX_INTERVAL_MS = 1000;
/** Unacknowledged heartbeats beyond this mean that the controller is gone. */
const MAX_UNSENT_BYTES = 64 << 10;
/** Lets Apache's controller process a heartbeat before the end of its connection. */
const VANISH_MS = 200;

export interface HeartbeatClient {
  connection(address: string): Promise<Connection>;
  close(): void;
}

export interface HeartbeatsOptions {
  clock: Clock;
  addresses: readonly string[];
  timeoutMs: number;
  client: HeartbeatClient;
  heartbeat: () => MemberHeartbeat;
}

export class Heartbeats {
  readonly #options: HeartbeatsOptions;
  readonly #intervalMs: number;
  /** Undefined while connecting. */
  readonly #connections = new Map<string, Connection | undefined>();
  #running: { timer: Timer; readonly urgent: Timer } | undefined;
  #vanishing: Timer | undefined;
  #dueMs = 0;
  #isStopped = false;

  constructor(options: HeartbeatsOptions) {
    this.#options = options;
    this.#intervalMs = Math.min(MAX_INTERVAL_MS, options.timeoutMs / BEATS_PER_TIMEOUT);
  }

  start(): void {
    this.#vanishing?.cancel();
    this.#vanishing = undefined;
    if (this.#running !== undefined || this.#isStopped) return;
    const { clock } = this.#options;
    // With thousands of busy connections, one turn of the event loop can outlast the timeout.
    const urgent = betweenSlices(() => {
      if (clock.monotonicMs() >= this.#dueMs + this.#intervalMs / 2) this.#beat();
    });
    this.#running = { timer: clock.after(this.#intervalMs, this.#onTimer), urgent };
    this.#beat();
  }

  /** Closes the connections, so that controllers count this member as dead at once. */
  pause(): void {
    if (this.#running === undefined || this.#vanishing !== undefined) return;
    this.#running.timer.cancel();
    this.#running.urgent.cancel();
    this.#running = undefined;
    for (const connection of [...this.#connections.values()]) connection?.close();
  }

  /** Appears and dies. Nothing else makes Apache's controller end the epoch of a master that is still there. */
  vanish(): void {
    this.start();
    this.#vanishing = this.#options.clock.after(VANISH_MS, () => {
      this.#vanishing = undefined;
      this.pause();
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#vanishing?.cancel();
    this.#vanishing = undefined;
    this.pause();
    this.#options.client.close();
  }

  readonly #onTimer = (): void => {
    this.#running!.timer = this.#options.clock.after(this.#intervalMs, this.#onTimer);
    this.#beat();
  };

  #beat(): void {
    const { clock, addresses, heartbeat } = this.#options;
    this.#dueMs = clock.monotonicMs() + this.#intervalMs;
    const request = heartbeatRequest(heartbeat());
    for (const address of addresses) {
      const connection = this.#connections.get(address);
      if (!this.#connections.has(address)) void this.#connect(address);
      else if (connection !== undefined && connection.unsentBytes > MAX_UNSENT_BYTES) connection.close();
      else connection?.notify(request);
    }
    sendNow();
  }

  async #connect(address: string): Promise<void> {
    this.#connections.set(address, undefined);
    try {
      const connection = await this.#options.client.connection(address);
      this.#connections.set(address, connection);
      connection.onClose(() => this.#connections.delete(address));
      if (this.#running === undefined) connection.close();
      else connection.notify(heartbeatRequest(this.#options.heartbeat()));
    } catch (error) {
      this.#connections.delete(address);
      logger.debug("no heartbeat to controller {address}: {error}", { address, error });
    }
  }
}
