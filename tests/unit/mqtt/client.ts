// SPDX-License-Identifier: Apache-2.0
/** An MQTT client that does only what a test tells it to, packet by packet. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { connect } from "node:net";
import type { Duplex } from "node:stream";
import codec, {
  type IConnackPacket,
  type IConnectPacket,
  type IPublishPacket,
  type ISubscription,
  type Packet,
} from "mqtt-packet";
import { until } from "../../harness/until.ts";

type Of<C extends Packet["cmd"]> = Extract<Packet, { cmd: C }>;
export type ConnectOptions = Partial<IConnectPacket> & { acknowledges?: boolean };
export type PublishOptions = Partial<IPublishPacket>;

/** An MQTT 5 session that outlives its connection by an hour. */
export const KEPT = { clean: false, properties: { sessionExpiryInterval: 3600 } };

export class Client {
  /** Everything received but messages, until `next` takes it. */
  readonly packets: Packet[] = [];
  readonly messages: IPublishPacket[] = [];
  connack!: IConnackPacket;
  isClosed = false;
  /** Whether messages and PUBRELs are answered at once. */
  acknowledges = true;
  #lastId = 0;

  constructor(readonly socket: Duplex, readonly version = 5) {
    const parser = codec.parser({ protocolVersion: version }).on("packet", (packet) => {
      if (packet.cmd === "pubrel" && this.acknowledges) {
        return this.send({ cmd: "pubcomp", messageId: packet.messageId! });
      }
      if (packet.cmd !== "publish") return void this.packets.push(packet);
      this.messages.push(packet);
      if (this.acknowledges && packet.qos > 0) this.acknowledge(packet);
    });
    socket.on("data", (chunk) => parser.parse(chunk)).on("error", () => {}).on(
      "close",
      () => this.isClosed = true,
    );
  }

  static to(address: string, version = 5): Client {
    return new Client(
      connect({ host: "127.0.0.1", port: Number(address.split(":")[1]), noDelay: true }),
      version,
    );
  }

  get payloads(): string[] {
    return this.messages.map(({ payload }) => String(payload));
  }

  send(packet: Packet): void {
    this.socket.write(codec.generate(packet, { protocolVersion: this.version }));
  }

  sendConnect(clientId: string, { acknowledges = true, ...options }: ConnectOptions = {}): void {
    this.acknowledges = acknowledges;
    const protocolVersion = this.version as 3 | 4 | 5;
    const protocolId = protocolVersion === 3 ? "MQIsdp" : "MQTT";
    this.send({ cmd: "connect", protocolId, protocolVersion, clientId, clean: true, ...options });
  }

  /** Waits for the CONNACK, whatever its code. */
  async connect(clientId: string, options?: ConnectOptions): Promise<this> {
    this.sendConnect(clientId, options);
    this.connack = await this.next("connack");
    return this;
  }

  get code(): number | undefined {
    return this.connack.reasonCode ?? this.connack.returnCode;
  }

  /** The next packet that is not a message, which must be of this kind. */
  async next<C extends Packet["cmd"]>(cmd: C): Promise<Of<C>> {
    await until(() => this.packets.length > 0 || this.isClosed);
    const packet = this.packets.shift();
    assert.equal(packet?.cmd, cmd, JSON.stringify(packet));
    return packet as Of<C>;
  }

  /** @returns the granted QoS or the reason code */
  async subscribe(
    topic: string,
    options: Partial<ISubscription> = {},
    subscriptionIdentifier?: number,
  ): Promise<number> {
    const properties = subscriptionIdentifier === undefined ? {} : { subscriptionIdentifier };
    this.send({
      cmd: "subscribe",
      messageId: this.#nextId(),
      subscriptions: [{ topic, qos: 1, ...options }],
      properties,
    });
    return (await this.next("suback")).granted[0] as number;
  }

  async unsubscribe(topic: string): Promise<number> {
    this.send({ cmd: "unsubscribe", messageId: this.#nextId(), unsubscriptions: [topic] });
    return (await this.next("unsuback")).granted?.[0];
  }

  /** @returns the packet id */
  sendPublish(topic: string, payload: string | Buffer, options: PublishOptions = {}): number {
    const packet = {
      topic,
      payload,
      qos: 1,
      dup: false,
      retain: false,
      messageId: this.#nextId(),
      ...options,
    } as const;
    this.send({ ...packet, cmd: "publish" });
    return packet.messageId;
  }

  /** With QoS 1. @returns the reason code */
  async publish(topic: string, payload: string | Buffer, options?: PublishOptions): Promise<number> {
    this.sendPublish(topic, payload, options);
    return (await this.next("puback")).reasonCode ?? 0;
  }

  /** With QoS 2. */
  async publishOnce(topic: string, payload: string, options?: PublishOptions): Promise<void> {
    const messageId = this.sendPublish(topic, payload, { ...options, qos: 2 });
    await this.next("pubrec");
    this.send({ cmd: "pubrel", messageId });
    await this.next("pubcomp");
  }

  /** Publishes without waiting in between. */
  async publishAll(topic: string, payloads: readonly string[]): Promise<void> {
    const ids = payloads.map((payload) => this.sendPublish(topic, payload));
    await until(() => this.packets.length >= ids.length || this.isClosed);
    const acks = this.packets.splice(0) as Of<"puback">[];
    assert.deepEqual(acks.map(({ messageId, reasonCode }) => reasonCode ? -reasonCode : messageId), ids);
  }

  acknowledge({ messageId, qos }: IPublishPacket): void {
    this.send({ cmd: qos === 2 ? "pubrec" : "puback", messageId: messageId! });
  }

  /** Waits for this many messages in all. @returns all payloads */
  async received(count: number): Promise<string[]> {
    await until(() => this.messages.length >= count || this.isClosed);
    return this.payloads;
  }

  /** Once it resolves, the broker has handled the earlier packets, and what it sent before has arrived. */
  async ping(): Promise<void> {
    for (let round = 0; round < 2; round++) {
      this.send({ cmd: "pingreq" });
      await this.next("pingresp");
    }
  }

  async disconnect(fields: Partial<Of<"disconnect">> = {}): Promise<void> {
    this.send({ cmd: "disconnect", ...fields });
    await this.closed();
  }

  /** Waits until the broker closes the connection. @returns the reason code of its DISCONNECT */
  async closed(): Promise<number | undefined> {
    await until(() => this.isClosed);
    return this.packets.find((packet) => packet.cmd === "disconnect")?.reasonCode;
  }

  #nextId(): number {
    return this.#lastId = this.#lastId % 0xffff + 1;
  }
}

export function numbered(count: number, prefix = ""): string[] {
  return Array.from({ length: count }, (_, index) => prefix + index);
}

export function will(
  topic: string,
  payload: string,
  more: Partial<NonNullable<IConnectPacket["will"]>> = {},
) {
  return { will: { topic, payload: Buffer.from(payload), qos: 1, retain: false, ...more } } as const;
}
