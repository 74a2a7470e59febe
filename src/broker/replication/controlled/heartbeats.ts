// SPDX-License-Identifier: Apache-2.0
/**
 * Tells every controller that this member is alive. Controllers take the end of the connection for its death,
 * so heartbeats have a client of their own: a request that times out closes its connection.
 */
import { getLogger } from "@logtape/logtape";
import { urgentTasks } from "../../../base/loop/urgent_tasks.ts";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { alignedDelayMs } from "../../../base/loop/periodic_tasks.ts";
import { sendNow } from "../../../base/loop/turn.ts";
import { heartbeatRequest } from "../../../requests/controller_api.ts";
import type { MemberHeartbeat } from "../../../protocol/headers/controller.ts";
import type { OutgoingRequest } from "../../../remoting/command.ts";
import type { Connection } from "../../../remoting/connection.ts";

const logger = getLogger(["rmq", "member"]);

const BEATS_PER_TIMEOUT = 6;
const MAX_INTERVAL_MS = 1000;
/** This many heartbeats after an answer ask for none: each answer wakes the broker. */
const ONE_WAY_BEATS = 2;
/** Far beyond the replacement of a silent connection, since a timeout would close it. */
const ANSWER_TIMEOUT_MS = 600_000;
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
  newClient: () => HeartbeatClient;
  heartbeat: () => MemberHeartbeat;
}

export class Heartbeats {
  readonly #options: HeartbeatsOptions;
  readonly #intervalMs: number;
  readonly #links: Link[];
  #running: { timer: Timer; readonly urgent: Timer } | undefined;
  #vanishing: Timer | undefined;
  #dueMs = 0;
  #isStopped = false;

  constructor(options: HeartbeatsOptions) {
    this.#options = options;
    this.#intervalMs = Math.min(MAX_INTERVAL_MS, options.timeoutMs / BEATS_PER_TIMEOUT);
    this.#links = options.addresses.map((address) => new Link(address, options));
  }

  start(): void {
    this.#vanishing?.cancel();
    this.#vanishing = undefined;
    if (this.#running !== undefined || this.#isStopped) return;
    const { clock } = this.#options;
    // With thousands of busy connections, one turn of the event loop can outlast the timeout.
    const urgent = urgentTasks.add(() => {
      if (clock.monotonicMs() >= this.#dueMs + this.#intervalMs / 2) this.#beat();
    });
    this.#running = { timer: this.#nextTimer(), urgent };
    this.#beat();
  }

  /** Closes the connections, so that controllers count this member as dead at once. */
  pause(): void {
    if (this.#running === undefined || this.#vanishing !== undefined) return;
    this.#running.timer.cancel();
    this.#running.urgent.cancel();
    this.#running = undefined;
    for (const link of this.#links) link.close();
  }

  /** Appears and dies. Nothing else makes Apache's controller end the epoch of a master that is still there. */
  vanish(): void {
    if (this.#isStopped) return;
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
  }

  #nextTimer(): Timer {
    const { clock } = this.#options;
    return clock.after(alignedDelayMs(clock, this.#intervalMs), this.#onTimer);
  }

  readonly #onTimer = (): void => {
    this.#running!.timer = this.#nextTimer();
    for (const link of this.#links) link.countInterval();
    this.#beat();
  };

  #beat(): void {
    const { clock, heartbeat } = this.#options;
    this.#dueMs = clock.monotonicMs() + this.#intervalMs;
    const request = heartbeatRequest(heartbeat());
    for (const link of this.#links) link.send(request);
    sendNow();
  }
}

interface OpenLink {
  readonly connection: Connection;
  /** The intervals since the last answer. */
  silentIntervals: number;
  isAsking: boolean;
}

/**
 * The connection to one controller. After a partition, TCP would back off for as long again, so a connection
 * without answers is replaced. The old one is closed last, in case the controller was only slow.
 */
class Link {
  readonly #address: string;
  readonly #options: HeartbeatsOptions;
  #open: OpenLink | undefined;
  #replaced: Connection | undefined;
  #connecting: HeartbeatClient | undefined;

  constructor(address: string, options: HeartbeatsOptions) {
    this.#address = address;
    this.#options = options;
  }

  countInterval(): void {
    if (this.#open !== undefined) this.#open.silentIntervals++;
  }

  /** One heartbeat at a time asks for an answer. */
  send(request: OutgoingRequest): void {
    const open = this.#open;
    const isSilent = (open?.silentIntervals ?? 0) > BEATS_PER_TIMEOUT;
    if ((open === undefined || isSilent) && this.#connecting === undefined) void this.#connect();
    if (open === undefined) return;
    if (open.isAsking || open.silentIntervals <= ONE_WAY_BEATS) open.connection.notify(request);
    else ask(open, request).catch(() => {});
  }

  close(): void {
    this.#connecting?.close();
    this.#connecting = undefined;
    this.#open?.connection.close();
    this.#closeReplaced();
  }

  #closeReplaced(): void {
    this.#replaced?.close();
    this.#replaced = undefined;
  }

  async #connect(): Promise<void> {
    const client = this.#options.newClient();
    this.#connecting = client;
    try {
      const connection = await client.connection(this.#address);
      if (this.#connecting !== client) return connection.close();
      if (this.#replaced === undefined) this.#replaced = this.#open?.connection;
      else this.#open?.connection.close();
      const open = { connection, silentIntervals: 0, isAsking: false };
      this.#open = open;
      this.#connecting = undefined;
      connection.onClose(() => {
        if (this.#open === open) this.#open = undefined;
      });
      await ask(open, heartbeatRequest(this.#options.heartbeat()));
      this.#closeReplaced();
    } catch (error) {
      if (this.#connecting === client) this.#connecting = undefined;
      logger.debug("no heartbeat to controller {address}: {error}", { address: this.#address, error });
    }
  }
}

async function ask(open: OpenLink, request: OutgoingRequest): Promise<void> {
  open.isAsking = true;
  await open.connection.request(request, ANSWER_TIMEOUT_MS);
  open.isAsking = false;
  open.silentIntervals = 0;
}
