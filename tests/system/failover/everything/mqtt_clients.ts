// SPDX-License-Identifier: Apache-2.0
/** The publishers and subscribers of MQTT: MQTT.js with kept sessions and the addresses of all members. */
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import mqtt, { type MqttClient } from "mqtt";
import { messageOf } from "../../../../src/base/message_of.ts";
import { APPLICATION, idOf, type Stage } from "./stage.ts";
import { KEY_COUNT, STREAMS } from "./streams.ts";

const RETRY_MS = 250;

export class MqttClients {
  readonly #stage: Stage;
  readonly #clients: MqttClient[] = [];
  readonly #publishers: Promise<void>[] = [];
  #isSending = true;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  /** Subscribers subscribe once, so a session that gets lost shows as lost messages. */
  async subscribe(): Promise<void> {
    for (const { topic, groups } of STREAMS) {
      for (const { name, client } of groups.filter(({ client }) => client.startsWith("mqtt "))) {
        const filter = client === "mqtt shared" ? `$share/${name}/${topic}/#` : `${topic}/#`;
        await this.#subscriber(
          name,
          filter,
          (id) => this.#stage.history.add({ type: "got", group: name, id }),
        );
      }
    }
  }

  publish(paceMs: number): void {
    for (const { topic, client } of published()) {
      this.#publishers.push(this.#publish(topic, client === "mqtt qos2" ? 2 : 1, paceMs));
    }
  }

  async stopSending(): Promise<void> {
    this.#isSending = false;
    await Promise.all(this.#publishers);
  }

  async readRetained(): Promise<void> {
    for (const { topic } of published()) {
      const ids: number[] = [];
      await this.#subscriber(`retained-${topic}`, `${topic}/#`, (id) => ids.push(id));
      await this.#stage.expect(`the retained messages of ${topic}`, () => ids.length >= KEY_COUNT);
      this.#stage.history.add({ type: "retained", topic, ids });
    }
  }

  close(): void {
    this.#isSending = false;
    for (const client of this.#clients) client.end(true);
  }

  async #subscriber(clientId: string, filter: string, onId: (id: number) => void): Promise<void> {
    const client = this.#connect(clientId).on("message", (_topic, payload) => onId(idOf(payload)));
    await this.#stage.site.until(`${clientId} to connect`, () => client.connected);
    await client.subscribeAsync(filter, { qos: 1 });
  }

  /** The client itself repeats a publish after a reconnect. An error means that the broker has rejected it. */
  async #publish(topic: string, qos: 1 | 2, paceMs: number): Promise<void> {
    const { history } = this.#stage;
    const client = this.#connect(`publisher-${topic}`);
    const isStored = (id: number) =>
      client.publishAsync(`${topic}/${id % KEY_COUNT}`, String(id), { qos, retain: true }).then(
        () => true,
        (error) => history.add({ type: "failed", client: topic, error: messageOf(error) }),
      );
    for (let id = 1; this.#isSending; id++) {
      history.add({ type: "send", topic, id });
      while (!await isStored(id)) await setTimeout(RETRY_MS);
      history.add({ type: "stored", topic, id });
      await setTimeout(paceMs);
    }
  }

  #connect(clientId: string): MqttClient {
    const { members, authorityPath } = this.#stage;
    const client = mqtt.connect({
      protocol: "mqtts",
      servers: members.map(({ ip, ports }) => ({ host: ip, port: ports.mqtt })),
      ca: readFileSync(authorityPath),
      clientId,
      username: APPLICATION.accessKey,
      password: APPLICATION.secretKey,
      protocolVersion: 5,
      clean: false,
      properties: { sessionExpiryInterval: 86_400 },
      resubscribe: false,
      keepalive: 5,
      connectTimeout: 3000,
      reconnectPeriod: RETRY_MS,
      reconnectOnConnackError: true,
    });
    this.#clients.push(client);
    // Slaves refuse connections all the time.
    return client.on("error", () => {});
  }
}

const published = () => STREAMS.filter(({ client }) => client?.startsWith("mqtt "));
