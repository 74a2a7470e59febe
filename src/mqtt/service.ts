// SPDX-License-Identifier: Apache-2.0
/** The connections of the MQTT server, their limits, and its clock. */
import type { Socket } from "node:net";
import { getLogger } from "@logtape/logtape";
import { atMost } from "../base/loop/at_most.ts";
import type { Timer } from "../base/loop/clock.ts";
import type { Accepted } from "../base/tls/acceptor.ts";
import type { Connected } from "../remoting/connected.ts";
import { hostAddress } from "../remoting/host_address.ts";
import type { Broker } from "./broker_view.ts";
import { type ConnectionHost, MqttConnection } from "./connection.ts";
import type { Counts } from "./counts.ts";
import { State } from "./state.ts";
import { MqttError } from "./wire/reasons.ts";

const logger = getLogger(["rmq", "mqtt"]);

const TICK_MS = 250;
const TICKS_PER_SECOND = 1000 / TICK_MS;
/** Beyond this total for clients that are not connected yet, each may hold only `SMALL_HOLD_BYTES`. */
const MAX_STRANGERS_BYTES = 16_777_216;
const SMALL_HOLD_BYTES = 16 << 10;
/** How long unanswered messages may delay a stop. */
const DRAIN_MS = 2000;
/** A fenced master then sends its clients away, to look for the new one. A shorter fence is not worth that. */
const FENCED_SECONDS = 3;

export class Service implements ConnectionHost {
  readonly state: State;
  readonly #connections = new Set<MqttConnection>();
  readonly #timer: Timer;
  #tickCount = 0;
  /** The CONNECTs in the current second. */
  #connectCount = 0;
  #strangersBytes = 0;
  #fencedSeconds = 0;

  /** @throws I/O errors */
  static async open(broker: Broker, counts: Counts): Promise<Service> {
    return new Service(await State.restore(broker, counts));
  }

  private constructor(state: State) {
    this.state = state;
    this.#timer = state.clock.every(TICK_MS, () => this.#onTick());
  }

  serve(socket: Socket, { remote, isSecure, first }: Accepted): void {
    const connection = new MqttConnection(this, socket, hostAddress(remote.host, remote.port), isSecure);
    this.#connections.add(connection);
    if (first.length > 0) connection.onData(first);
  }

  *connected(): Generator<Connected> {
    for (const connection of this.#connections) yield connection.listed();
  }

  admit(isTakeover: boolean): void {
    const { settings, counts } = this.state;
    const { mqttMaxConnections, mqttMaxConnectsPerSecond } = settings();
    if (this.#replacement !== undefined) throw new MqttError("server_unavailable", this.#replacement);
    const count = counts.connections[3] + counts.connections[4] + counts.connections[5];
    if (count >= mqttMaxConnections && !isTakeover) {
      throw new MqttError(
        "quota_exceeded",
        `${mqttMaxConnections} clients are connected already (mqttMaxConnections)`,
      );
    }
    if (++this.#connectCount > mqttMaxConnectsPerSecond) {
      const problem = `${mqttMaxConnectsPerSecond} clients may connect per second (mqttMaxConnectsPerSecond)`;
      throw new MqttError("connection_rate_exceeded", problem);
    }
  }

  holdBeforeConnect(moreBytes: number, totalBytes: number): void {
    this.#strangersBytes += moreBytes;
    if (moreBytes > 0 && totalBytes > SMALL_HOLD_BYTES && this.#strangersBytes > MAX_STRANGERS_BYTES) {
      throw new MqttError("server_busy", "the incomplete CONNECT packets of all clients use too much memory");
    }
  }

  onClosed(connection: MqttConnection): void {
    this.#connections.delete(connection);
  }

  /** Answers what is stored, and saves the positions. The sessions stay as they are, and no will is published. */
  async close(): Promise<void> {
    const { clock, confirmations } = this.state;
    const confirmed = () =>
      new Promise<void>((resolve) =>
        confirmations.add({ isWanted: false, confirm: resolve, fail: () => resolve() })
      );
    this.#timer.cancel();
    for (const connection of this.#connections) connection.stop();
    if ([...this.#connections].some(({ isAnswered }) => !isAnswered)) {
      await atMost(clock, DRAIN_MS, confirmed());
    }
    this.#closeAll("the broker is stopping");
    await this.state.close();
  }

  /** Set while another broker may have taken this one's place. */
  get #replacement(): string | undefined {
    const { refusal } = this.state.store;
    return refusal?.reason === "REPLACED" ? refusal.message : undefined;
  }

  #closeAll(why: string): void {
    for (const connection of this.#connections) connection.close(new MqttError("shutting_down", why));
  }

  #onTick(): void {
    this.state.onTick();
    if (++this.#tickCount % TICKS_PER_SECOND !== 0) return;
    this.#connectCount = 0;
    const nowMs = this.state.clock.monotonicMs();
    for (const connection of this.#connections) connection.checkTime(nowMs);
    this.#fencedSeconds = this.#replacement === undefined ? 0 : this.#fencedSeconds + 1;
    if (
      this.#replacement !== undefined && this.#fencedSeconds >= FENCED_SECONDS && this.#connections.size > 0
    ) {
      logger.warn("closing all MQTT connections: {problem}", { problem: this.#replacement });
      this.#closeAll(this.#replacement);
    }
    this.state.onSecond();
  }
}
