// SPDX-License-Identifier: Apache-2.0
/** A broker with a real MQTT port, on an in-memory disk and a manual clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type RunningBroker, startBroker } from "../../../src/broker/broker.ts";
import type { Operations } from "../../../src/broker/operations.ts";
import { mqttServers } from "../../../src/cli/server/mqtt.ts";
import type { MqttSessionList } from "../../../src/protocol/bodies/mqtt_sessions.ts";
import { Perm } from "../../../src/protocol/bodies/topic_config.ts";
import type { MessageRecord } from "../../../src/protocol/message/record.ts";
import { decodeRecords } from "../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import type { Dispatch } from "../../../src/remoting/dispatch.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { memoryBrokerConfig, NO_SLAVES } from "../../harness/memory_broker.ts";
import { type IncomingRequest, MemoryConnection } from "../../harness/memory_connection.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { type Sending, sendRequest } from "../../harness/requests.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { eventually, turns, until } from "../../harness/until.ts";
import { Client, type ConnectOptions } from "./client.ts";

export class World {
  clock = new ManualClock();
  files = new MemoryFiles({ nowMs: () => this.clock.nowMs() });
  operations!: Operations;
  #broker!: RunningBroker;
  #dispatch!: Dispatch;
  readonly #clients: Client[] = [];

  constructor(public pairs: readonly string[]) {}

  async start(): Promise<void> {
    const { settings, live, blackList } = memoryBrokerConfig(["mqttPort=0", "listenPort=0", ...this.pairs]);
    this.#broker = await startBroker({
      settings: () => settings,
      config: live,
      configBlackList: blackList,
      files: this.files,
      clock: this.clock,
      listen: ({ dispatch }) => {
        this.#dispatch = dispatch;
        return Promise.resolve({ port: 10911, close: () => Promise.resolve() });
      },
      replicationNetwork: NO_SLAVES,
      servers: [async (operations) => void (this.operations = operations), ...mqttServers(settings)],
    });
  }

  async stop(): Promise<void> {
    let hasEnded = false;
    const stopping = this.#broker.stop().finally(() => hasEnded = true).catch((error) => {
      if (!this.files.isDead) throw error;
    });
    // On a dead disk the store never finishes closing.
    for (let count = 0; !hasEnded && (count < 400 || !this.files.isDead); count++) {
      await turns(1);
      this.clock.advance(10);
    }
    const clients = this.#clients.splice(0);
    if (!this.files.isDead) {
      await until(() => clients.every(({ socket, isClosed }) => isClosed || socket.isPaused()));
    }
    for (const { socket } of clients) socket.destroy();
    if (hasEnded) await stopping;
  }

  /** Stops cleanly, is killed, or loses power with this seed. Then starts again. */
  async restart(how: "stop" | "kill" | number): Promise<void> {
    const next = how === "stop"
      ? this.files
      : how === "kill"
      ? this.files.kill()
      : this.files.crash(new SeededRandom(how));
    await this.stop();
    this.files = next;
    this.clock = new ManualClock(this.clock.nowMs());
    await this.start();
  }

  /** Lets time pass in steps, between which the broker finishes its work. */
  async pass(ms: number, stepMs = 250): Promise<void> {
    for (; ms > 0; ms -= stepMs) {
      this.clock.advance(Math.min(ms, stepMs));
      await turns(6);
    }
  }

  /** A connection that has sent nothing. */
  open(version = 5): Client {
    const client = Client.to(this.#broker.protocols.get("mqtt")!.address, version);
    this.#clients.push(client);
    return client;
  }

  async connect(clientId: string, options?: ConnectOptions, version = 5): Promise<Client> {
    const client = await this.open(version).connect(clientId, options);
    assert.equal(client.code, 0);
    return client;
  }

  /** Breaks a connection without a DISCONNECT, and waits until the broker has noticed. */
  async drop(client: Client): Promise<void> {
    const count = this.metric("connections");
    client.socket.destroy();
    await eventually(async () => this.metric("connections") < count);
  }

  ask(request: IncomingRequest) {
    return new MemoryConnection().ask(this.#dispatch, request);
  }

  /** Creates or changes a topic with one queue. */
  async putTopic(topic: string, perm = Perm.READ | Perm.WRITE): Promise<void> {
    const fields = {
      topic,
      defaultTopic: "TBW102",
      readQueueNums: "1",
      writeQueueNums: "1",
      perm: String(perm),
      topicFilterType: "SINGLE_TAG",
      order: "false",
    };
    const response = await this.ask({ code: RequestCode.UPDATE_AND_CREATE_TOPIC, fields });
    assert.equal(response?.code, 0, response?.remark);
  }

  async deleteTopic(topic: string): Promise<void> {
    const response = await this.ask({ code: RequestCode.DELETE_TOPIC_IN_BROKER, fields: { topic } });
    assert.equal(response?.code, 0, response?.remark);
  }

  /** Sends as a RocketMQ producer. */
  async send(sending: Sending): Promise<void> {
    const response = await this.ask(sendRequest(sending));
    assert.equal(response?.code, 0, response?.remark);
  }

  /** The messages in all queues of a topic, in log order. */
  async stored(topic: string): Promise<MessageRecord[]> {
    const { store } = this.operations;
    const records: MessageRecord[] = [];
    for (const queueId of store.queueIdsOf(topic)) {
      for (let at = store.minOffset(topic, queueId); at < store.maxOffset(topic, queueId);) {
        const result = await store.getMessages(topic, queueId, at, { maxCount: 32 });
        records.push(...decodeRecords(result.records));
        at = result.nextBeginOffset;
      }
    }
    return records.sort((a, b) => a.physicalOffset - b.physicalOffset);
  }

  async sessions(): Promise<MqttSessionList["sessions"]> {
    const list = await this.operations.protocols.get("mqtt")!.administer!(
      RequestCode.LIST_MQTT_SESSIONS,
      null,
    );
    return (list as MqttSessionList).sessions;
  }

  /** The sum of the samples of `rmq_mqtt_NAME`, or of those with a label value. */
  metric(name: string, label?: string): number {
    const family = this.operations.protocols.get("mqtt")!.families.find((one) =>
      one.name === `rmq_mqtt_${name}`
    )!;
    return [...family.samples()].filter(({ labels }) =>
      label === undefined || Object.values(labels).includes(label)
    )
      .reduce((sum, { value }) => sum + value, 0);
  }
}

export function mqttTest(name: string, pairs: readonly string[], run: (world: World) => Promise<void>): void {
  test(name, { timeout: 120_000 }, async () => {
    const world = new World(pairs);
    await world.start();
    try {
      await run(world);
    } finally {
      await world.stop();
    }
  });
}
