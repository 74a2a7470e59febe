// SPDX-License-Identifier: Apache-2.0
/** Jobs whose cost must not grow with the masters, filters and retained messages of an MQTT cluster. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import type { IncomingRequest } from "../../harness/memory_connection.ts";
import type { MemoryFiles } from "../../harness/memory_files.ts";
import { until } from "../../harness/until.ts";
import { numbered } from "../../unit/mqtt/client.ts";
import { World } from "../../unit/mqtt/world.ts";
import type { Job } from "./jobs.ts";
import type { Site } from "./site.ts";

const MESSAGES = 1000;
const IN_FLIGHT = 20;
const PER_PACKET = 100;

/** Masters that reach each other without sockets or a name server. */
class Masters {
  readonly #site: Site;
  readonly #worlds = new Map<string, World>();

  constructor(site: Site) {
    this.#site = site;
  }

  async add(name: string): Promise<World> {
    const { files, clock, directory, counts } = this.#site;
    const world = new World([
      `brokerName=${name}`,
      `storePathRootDir=${join(directory, name)}`,
      "mappedFileSizeCommitLog=16777216",
      "mqttMaxSubscriptions=1000000",
    ]);
    Object.assign(world, { clock, files: files as MemoryFiles });
    await world.start();
    this.#worlds.set(name, world);
    this.#site.onClose(() => this.remove(name));
    const { clusterName: cluster } = world.operations.settings();
    const rowOf = (brokerName: string) => ({ cluster, brokerName, brokerAddrs: new Map([[0, brokerName]]) });
    const clusterInfo = () => {
      const names = [...this.#worlds.keys()];
      const brokerAddrTable = new Map(names.map((one) => [one, rowOf(one)]));
      return Promise.resolve({ brokerAddrTable, clusterAddrTable: new Map([[cluster, names]]) });
    };
    const request = async (address: string, question: IncomingRequest) => {
      await setImmediate();
      const answer = await this.#worlds.get(address)!.ask(question);
      counts.encodedBytes += (answer.body as Uint8Array | undefined)?.length ?? 0;
      return answer;
    };
    Object.assign(world.operations, { clusterInfo });
    Object.assign(world.operations.mqttMaster.client, { request });
    return world;
  }

  async remove(name: string): Promise<void> {
    const world = this.#worlds.get(name);
    this.#worlds.delete(name);
    await world?.stop();
  }
}

/** Publishes for a subscriber on the same master, while no other master has one. */
async function localPublishes(site: Site, otherCount: number, filterCount: number) {
  const masters = new Masters(site);
  const home = await masters.add("home");
  const [publisher, subscriber] = [await home.connect("publisher"), await home.connect("subscriber")];
  await subscriber.subscribe("t/device/status");
  for (const name of numbered(otherCount, "other")) {
    const client = await (await masters.add(name)).connect(name);
    const filters = numbered(filterCount, `t/${name}/command/`);
    while (filters.length > 0) {
      const subscriptions = filters.splice(0, PER_PACKET).map((topic) => ({ topic, qos: 1 as const }));
      client.send({ cmd: "subscribe", messageId: 1, subscriptions });
      await client.next("suback");
    }
    await client.subscribe("t/+/command");
  }
  const publishAll = async (count: number) => {
    for (let sentCount = 0; sentCount < count; sentCount += IN_FLIGHT) {
      for (let index = 0; index < IN_FLIGHT; index++) publisher.sendPublish("t/device/status", "on");
      while (publisher.packets.length < IN_FLIGHT || subscriber.messages.length < IN_FLIGHT) {
        await setImmediate();
      }
      publisher.packets.length = subscriber.messages.length = 0;
    }
    return count;
  };
  await publishAll(IN_FLIGHT * 5);
  return () => publishAll(MESSAGES);
}

export const MQTT_JOBS: readonly Job[] = [
  {
    name: "mqtt-masters",
    rounds: 10,
    operation: "publish over MQTT for a subscriber on the same master",
    unit: "other masters",
    size: 10,
    shortSize: 10,
    prepare: (site, size) => localPublishes(site, size, 1),
  },
  {
    name: "mqtt-filters",
    rounds: 10,
    operation: "publish over MQTT past the filters of another master",
    unit: "filters",
    size: 100_000,
    shortSize: 2000,
    prepare: (site, size) => localPublishes(site, 1, size),
  },
  {
    name: "mqtt-join",
    rounds: 1,
    operation: "add an MQTT master with a subscriber, per retained message",
    unit: "retained messages",
    size: 300_000,
    shortSize: 3000,
    async prepare(site, size) {
      const masters = new Masters(site);
      const home = await masters.add("home");
      const publisher = await home.connect("publisher");
      for (const topic of numbered(size, "t/")) {
        publisher.sendPublish(topic, "x".repeat(64), { retain: true });
        if (publisher.socket.writableLength > 1 << 16) await setImmediate();
      }
      await until(() => publisher.packets.length === size, Infinity);
      return async (round) => {
        // A master that started at the same time would be read from the start of its log.
        site.clock.advance(1);
        const { store } = home.operations;
        const endOffset = store.maxPhysicalOffset;
        const subscriber = await (await masters.add(`joiner${round}`)).connect("subscriber");
        subscriber.send({ cmd: "subscribe", messageId: 1, subscriptions: [{ topic: "t/#", qos: 0 }] });
        await until(() => subscriber.messages.length >= size, Infinity);
        assert.ok(
          store.maxPhysicalOffset - endOffset < 10_000,
          "the first master has written its messages again",
        );
        await masters.remove(`joiner${round}`);
        return size;
      };
    },
  },
];
