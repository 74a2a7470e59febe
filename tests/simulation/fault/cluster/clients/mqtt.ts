// SPDX-License-Identifier: Apache-2.0
/** An MQTT 5 client with QoS 1. Whenever its connection ends or falls silent, it tries a random broker. */
import { Buffer } from "node:buffer";
import { generate, type IConnectPacket, type Packet, parser } from "mqtt-packet";
import { pick } from "../feature.ts";
import type { Socket } from "../runtime/network.ts";
import type { Process } from "../runtime/process.ts";
import { type BrokerMachine, ROOT } from "../servers.ts";
import type { World } from "../world.ts";

export const MQTT_PORT = 1883;
const VERSION = { protocolVersion: 5 } as const;
const KEEP_ALIVE_SECONDS = 4;
const SILENCE_MS = 7000;
const KEPT_SECONDS = 30 * 86_400;

export interface MqttOptions {
  readonly isKept?: boolean;
  readonly filter?: string;
  readonly will?: IConnectPacket["will"];
  /** The only broker that it tries. */
  readonly broker?: BrokerMachine;
  /** Called for each connection, once it has the subscription. */
  onReady?(client: MqttClient): void;
  /** Called when such a connection ends. */
  onEnd?(): void;
  onMessage?(payload: string, topic: string): void;
}

export class MqttClient {
  process: Process | undefined;
  /** Counts the connections that became ready. */
  connectionCount = 0;
  isReady = false;
  #socket: Socket | undefined;
  #isSubscribed = false;
  #lastPacketId = 0;
  readonly #unanswered = new Map<number, (isAccepted: boolean) => void>();

  constructor(readonly world: World, readonly name: string, readonly options: MqttOptions = {}) {
    this.start();
  }

  start(): void {
    if (this.process !== undefined) return;
    this.process = this.world.spawn(this.name, (process) => this.#connect(process));
    this.process.onDeath = () => {
      this.process = undefined;
      this.#onClosed();
    };
  }

  /** @param onAnswer also called if the connection ends first */
  publish(topic: string, payload: string, retain: boolean, onAnswer: (isAccepted: boolean) => void): void {
    if (!this.isReady) return onAnswer(false);
    const messageId = ++this.#lastPacketId;
    this.#unanswered.set(messageId, onAnswer);
    this.#send({ cmd: "publish", topic, payload, qos: 1, dup: false, retain, messageId });
  }

  #connect(process: Process): void {
    const { isKept = false, will, broker = pick(process.random, this.world.servers.brokers) } = this.options;
    const socket = this.#socket = process.network.connect(process, broker.ip, MQTT_PORT, false);
    const packets = parser(VERSION).on("packet", (packet) => this.#onPacket(packet, broker.name));
    let heardMs = process.monotonicMs();
    const pings = process.every(KEEP_ALIVE_SECONDS * 500, () => {
      if (process.monotonicMs() - heardMs > SILENCE_MS) socket.destroy();
      else if (this.isReady) this.#send({ cmd: "pingreq" });
    });
    socket.on("error", () => {}).on("data", (bytes: Buffer) => {
      heardMs = process.monotonicMs();
      packets.parse(bytes);
    });
    socket.on("connect", () =>
      this.#send({
        cmd: "connect",
        ...VERSION,
        clientId: this.name,
        clean: !isKept,
        keepalive: KEEP_ALIVE_SECONDS,
        properties: { sessionExpiryInterval: isKept ? KEPT_SECONDS : 0, receiveMaximum: 4 },
        ...will && { will },
        ...this.world.has("access control") && { username: "team", password: Buffer.from(ROOT.secretKey) },
      }));
    socket.on("close", () => {
      if (process.isDead) return;
      pings.cancel();
      if (this.isReady) this.world.tell(`${this.name} loses its connection`);
      this.#onClosed();
      process.after(process.random.between(50, 700), () => this.#connect(process));
    });
  }

  #onPacket(packet: Packet, broker: string): void {
    const { filter, onMessage } = this.options;
    if (packet.cmd === "connack") {
      if (packet.reasonCode) this.#socket!.destroy();
      else if (filter === undefined || packet.sessionPresent && this.#isSubscribed) this.#onReady(broker);
      else this.#subscribe(filter);
    } else if (packet.cmd === "suback") {
      this.#isSubscribed = packet.granted[0] === 1;
      if (this.#isSubscribed) this.#onReady(broker);
      else this.#socket!.destroy();
    } else if (packet.cmd === "puback") {
      this.#unanswered.get(packet.messageId!)!((packet.reasonCode ?? 0) < 0x80);
      this.#unanswered.delete(packet.messageId!);
    } else if (packet.cmd === "publish") {
      onMessage?.(packet.payload.toString(), packet.topic);
      if (packet.qos > 0) this.#send({ cmd: "puback", messageId: packet.messageId!, reasonCode: 0 });
    }
  }

  #subscribe(topic: string): void {
    this.#isSubscribed = false;
    this.#send({ cmd: "subscribe", messageId: ++this.#lastPacketId, subscriptions: [{ topic, qos: 1 }] });
  }

  #onReady(broker: string): void {
    this.isReady = true;
    this.connectionCount++;
    if (!this.world.isHealing) this.world.tell(`${this.name} is connected to ${broker}`);
    this.options.onReady?.(this);
  }

  #onClosed(): void {
    if (this.isReady) this.options.onEnd?.();
    this.isReady = false;
    for (const onAnswer of this.#unanswered.values()) onAnswer(false);
    this.#unanswered.clear();
  }

  #send(packet: Packet): void {
    this.#socket!.write(generate(packet, VERSION));
  }
}
