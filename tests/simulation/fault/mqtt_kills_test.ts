// SPDX-License-Identifier: Apache-2.0
/** Real broker processes are killed while mqtt.js publishes. Whatever was acknowledged reaches the kept sessions. */
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import process from "node:process";
import mqtt, { type MqttClient } from "mqtt";
import { notAllInterop, testUnless } from "../../harness/skips.ts";
import { until } from "../../harness/until.ts";
import type { Child } from "../../harness/processes/child.ts";
import { freePort } from "../../harness/processes/ports.ts";
import {
  type BrokerSite,
  newBrokerSite,
  startBroker,
  startNameServer,
  Workspace,
} from "../../harness/processes/servers.ts";

const KILL_COUNT = process.env.RMQ_LONG ? 20 : 2;
const MESSAGES_PER_LIFE = 800;
const WINDOW = 32;

/** Clients that reconnect by themselves, to whichever port is open. */
class Fleet {
  readonly acknowledged = new Set<string>();
  readonly online = new Set<string>();
  readonly #ports: readonly number[];
  readonly #clients: MqttClient[] = [];
  #sentCount = 0;
  #isPublishing = true;

  constructor(ports: readonly number[]) {
    this.#ports = ports;
  }

  connect(clientId: string, got?: Set<string>): MqttClient {
    const servers = this.#ports.map((port) => ({ host: "127.0.0.1", port }));
    const client = mqtt.connect({ servers, clientId, clean: false, resubscribe: false, reconnectPeriod: 50 });
    this.#clients.push(client);
    return client.on("error", () => {}).on("message", (_, body) => got?.add(String(body)));
  }

  async start(): Promise<void> {
    const away = this.connect("away");
    await away.subscribeAsync("t/#", { qos: 1 });
    await away.publishAsync("state", "retained", { qos: 1, retain: true });
    await away.endAsync();
    await this.connect("online", this.online).subscribeAsync("t/+", { qos: 1 });
    const publisher = this.connect("publisher");
    const publish = () => {
      const body = String(this.#sentCount++);
      publisher.publish(`t/${this.#sentCount % 5}`, body, { qos: 1 }, (error) => {
        if (!error) this.acknowledged.add(body);
        if (!error && this.#isPublishing) publish();
      });
    };
    for (let count = 0; count < WINDOW; count++) publish();
  }

  progress(): Promise<void> {
    const goal = this.acknowledged.size + MESSAGES_PER_LIFE;
    return until(() => this.acknowledged.size >= goal, 180_000);
  }

  async check(): Promise<void> {
    this.#isPublishing = false;
    await until(() => this.acknowledged.size === this.#sentCount);
    const backlog = new Set<string>();
    const back = this.connect("away", backlog);
    await until(() => back.connected);
    await back.subscribeAsync("state", { qos: 1 });
    const missing = (got: Set<string>) => [...this.acknowledged].filter((body) => !got.has(body));
    await until(() => backlog.size > this.#sentCount && this.online.size >= this.#sentCount).catch(() => {});
    assert.deepEqual([missing(backlog), missing(this.online), backlog.has("retained")], [[], [], true]);
  }

  stop(): void {
    for (const client of this.#clients) client.end(true);
  }
}

type Site = (properties: Record<string, string | number>) => Promise<BrokerSite>;

function killTest(
  name: string,
  portCount: number,
  run: (world: {
    fleet: Fleet;
    ports: number[];
    site: Site;
    start(site: BrokerSite): Promise<Child>;
  }) => Promise<void>,
): void {
  testUnless(notAllInterop)(
    name,
    { timeout: 600_000 },
    async () => {
      const workspace = await Workspace.create();
      const local = { bindAddress: "127.0.0.1" };
      const nameServer = await startNameServer("rmq", workspace, local);
      const children = [nameServer.child];
      const ports = await Promise.all(Array.from({ length: portCount }, () => freePort()));
      const fleet = new Fleet(ports);
      const set = { name: "broker-a", cluster: "c", namesrv: nameServer.address };
      try {
        await run({
          fleet,
          ports,
          site: (properties) => newBrokerSite(workspace, { ...set, properties: { ...local, ...properties } }),
          start: async (site) => children[children.push(await startBroker("rmq", site, workspace)) - 1],
        });
        await fleet.progress();
        await fleet.check();
      } finally {
        fleet.stop();
        await Promise.all(children.map((child) => child.kill()));
        await workspace.remove();
      }
    },
  );
}

killTest("a broker is killed under load", 1, async ({ fleet, ports, site, start }) => {
  const only = await site({ mqttPort: ports[0] });
  let broker = await start(only);
  await fleet.start();
  for (let count = 0; count < KILL_COUNT; count++) {
    await fleet.progress();
    await broker.kill();
    broker = await start(only);
  }
});

killTest(
  "a master is lost with its disk, and its slave is promoted",
  2,
  async ({ fleet, ports, site, start }) => {
    const first = await site({ mqttPort: ports[0], brokerRole: "SYNC_MASTER" });
    const second = await site({ mqttPort: ports[1], brokerRole: "SLAVE", brokerId: 1 });
    const [master, slave] = [await start(first), await start(second)];
    await fleet.start();
    await fleet.progress();
    await master.kill();
    await rm(first.storePath, { recursive: true });
    await slave.kill();
    await start({ ...second, properties: { ...second.properties, brokerRole: "ASYNC_MASTER", brokerId: 0 } });
  },
);
