// SPDX-License-Identifier: Apache-2.0
/** What a generated cluster does with new topics, and while broker-a, the home of its catalog, is stopped. */
import assert from "node:assert/strict";
import { PROTOCOLS } from "../contract/protocols/clients.ts";
import { Pair } from "../contract/protocols/contract.ts";
import { type World, worldOf } from "../contract/protocols/world.ts";
import { onProduction } from "../../harness/production.ts";
import { eventually } from "../../harness/until.ts";
import { CONTRACT_SETTINGS } from "./contract.ts";
import { SETS, Shop } from "./shop.ts";

/** The team's clients, connected to broker-b. */
async function withClients(shop: Shop, topicPrefix: string, use: (world: World) => Promise<void>) {
  const { production, team } = shop;
  const master = await production.master("broker-b");
  const ports = {
    grpc: await production.master("broker-b", "grpcPort"),
    mqtt: await production.master("broker-b", "mqttPort"),
    amqp: await production.master("broker-b", "amqpPort"),
    proxy: production.proxy.grpc,
  };
  const cleanUps: (() => unknown)[] = [];
  const world = worldOf({
    connection: team.connection,
    adminConnection: production.admin.connection,
    rmq: production.admin.rmq,
    topicPrefix,
    master,
    addressOf: (port) => ports[port],
    secondMaster: () => Promise.resolve(master),
  }, (cleanUp) => void cleanUps.unshift(cleanUp));
  try {
    await use(world);
  } finally {
    for (const cleanUp of cleanUps) await cleanUp();
  }
}

const run = ({ production }: Shop, line: string) => production.admin.rmq.run(line.split(" "));
const json = ({ production }: Shop, line: string) => production.admin.rmq.json(...line.split(" "));

async function changeCounter(shop: Shop): Promise<number> {
  return Math.max(...(await json(shop, "catalog status")).servers.map(({ change }) => change));
}

onProduction({ ...CONTRACT_SETTINGS, prepare: Shop.empty }, (test) => {
  for (const protocol of PROTOCOLS) {
    test(`a first send by ${protocol.name} creates the topic on both sets in one change`, (shop) =>
      withClients(shop, "shop-new-", async (world) => {
        const pair = new Pair(world, protocol, protocol);
        const before = await changeCounter(shop);
        await pair.send({ body: "first" });
        const { brokers } = await json(shop, `topic route ${pair.topic}`);
        assert.deepEqual(brokers.map(({ broker }) => broker), SETS);
        assert.equal(brokers[0].writeQueues, brokers[1].writeQueues);
        assert.equal(await changeCounter(shop), before + 1);
        assert.equal((await json(shop, `topic stats ${pair.topic}`)).messages, 1);
      }));
  }

  test("with the home stopped, and across a failover, every protocol sends and receives", async (shop) => {
    const { production } = shop;
    for (const { name } of PROTOCOLS) await shop.admin(`topic create shop-old-${name}-${name} --queues 1`);
    await shop.admin("group create shop-billing");
    await production.stopSet("broker-a");
    const former = await production.master("broker-b");
    await production.stopMember(former);
    await eventually(async () => (await run(shop, "message send shop-old-MQTT-MQTT x")).status === 0);
    await withClients(shop, "shop-old-", async (world) => {
      for (const protocol of PROTOCOLS) {
        const pair = new Pair(world, protocol, protocol);
        await pair.listen();
        await pair.send({ body: "second" });
        await pair.receive("second");
      }
    });
  });

  test("with the home stopped, a change of the catalog fails, names the home and does nothing", async (shop) => {
    const before = await changeCounter(shop);
    for (
      const line of [
        "user create clerk",
        "user delete shop --yes",
        "acl deny shop --send shop-old-MQTT-MQTT",
        "quota set --user shop --connections 1",
        "topic create shop-late",
        "topic update shop-old-MQTT-MQTT --retention 30d",
        "topic delete shop-old-MQTT-MQTT --yes",
        "group create shop-late",
        "group delete shop-billing --yes",
      ]
    ) {
      const { status, out, err } = await run(shop, line);
      assert.deepEqual([status, out], [1, ""], line);
      assert.match(err, /broker-a, the home of the catalog/, line);
      assert.doesNotMatch(err, /copies the change/, line);
    }
    await withClients(shop, "shop-late-", async (world) => {
      const mqtt = PROTOCOLS.find(({ name }) => name === "MQTT")!;
      assert.equal(await new Pair(world, mqtt, mqtt).isAccepted({ body: "x" }), false);
    });
    assert.equal(await changeCounter(shop), before);
    assert.doesNotMatch((await run(shop, "topic list")).out, /shop-late/);
    await shop.team.rmq.ok("message", "send", "shop-old-MQTT-MQTT", "still");
  });

  test("with the home stopped, a set's own settings change, and doctor tells", async (shop) => {
    await shop.admin("topic update shop-old-MQTT-MQTT --queues 2 --broker broker-b");
    await shop.admin("offset reset shop-billing shop-old-MQTT-MQTT --to earliest --broker broker-b --yes");
    const { out } = await run(shop, "doctor");
    assert.match(out, /broker-b.*does not follow the catalog.*broker-a/);
    assert.match((await run(shop, "doctor --probe")).out, /^ok +probe broker-b +gRPC/m);
  });

  test("once the home is back, changes reach every server", async (shop) => {
    await shop.production.heal();
    await shop.admin("user delete shop --yes");
    const { servers } = await json(shop, "catalog status");
    assert.deepEqual(new Set(servers.map(({ state }) => state)), new Set(["current"]));
    assert.equal((await shop.team.rmq.run(["topic", "list"])).status, 1);
  });
});
