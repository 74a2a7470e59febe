// SPDX-License-Identifier: Apache-2.0
/** A short form of `deno task test:failover`. The partitions run with RMQ_INTEROP=all, as in CI on Bun. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { AdminApi } from "../../../src/client/admin_api.ts";
import { Consumer } from "../../../src/client/consumer.ts";
import { Producer } from "../../../src/client/producer.ts";
import { Rmq } from "../../unit/cli/admin/rmq.ts";
import { notAllInterop } from "../../harness/skips.ts";
import { Child } from "../../harness/processes/child.ts";
import { type BrokerSite, newBrokerSite, startBroker } from "../../harness/processes/servers.ts";
import { etcdTest } from "./etcd.ts";
import { PROCESS_FAULTS, suffer } from "./faults.ts";
import { assertSafe, Load } from "./load.ts";
import { networkMissing } from "./network.ts";
import { BROKER_FILES, SET, Site, TOPIC } from "./site.ts";
import { RUNTIME } from "../../harness/runtime.ts";

etcdTest(
  "nothing acknowledged is lost when the master is killed, or dies after the controllers and its slave",
  () =>
    Site.with({ brokers: ["rmq", "rmq"], size: 1 }, async (site) => {
      const load = new Load(site, { senders: 1, pauseMs: 20 });
      await suffer(site, load, PROCESS_FAULTS["kill -9 of the master"]);
      await suffer(site, load, PROCESS_FAULTS["controllers, slaves and master die in turn"]);
      assertSafe(await load.verdict());
    }),
);

etcdTest("three machines: one freezes, is cut off, or only sends", async () => {
  const campaign = fileURLToPath(new URL("campaign.ts", import.meta.url));
  const [program, ...args] = [
    ...RUNTIME,
    campaign,
    "--rounds=0",
    "--only=machine (freezes|is cut off|sends but)",
  ];
  const child = new Child(program, args, { name: "campaign" });
  assert.equal(await child.ended, "exit code 0", child.tail());
  assert.equal(child.tail().match(/without service/g)?.length, 3, child.tail());
}, notAllInterop ?? networkMissing());

/** Runs a master and a slave, sends them one message and stops them. */
async function formerPair(site: Site): Promise<BrokerSite[]> {
  const places = [];
  const children = [];
  for (const [brokerId, brokerRole] of ["SYNC_MASTER", "SLAVE"].entries()) {
    const properties = { ...BROKER_FILES, brokerId, brokerRole, bindAddress: "127.0.0.1" };
    const where = { name: SET.brokerName, cluster: SET.clusterName, namesrv: site.namesrvAddr };
    places.push(await newBrokerSite(site.workspace, { ...where, properties }));
    children.push(await startBroker("rmq", places[brokerId], site.workspace));
  }
  await new AdminApi(places[0].address, site.client).createTopic(TOPIC, 1);
  await send(site, "in a pair");
  for (const child of children.reverse()) await child.stop();
  return places;
}

async function send(site: Site, body: string): Promise<void> {
  const producer = new Producer({ nameServers: site.namesrvAddr, group: "shop" });
  await site.until(body, async () => (await producer.send({ topic: TOPIC, body })).status === "SEND_OK")
    .finally(() => producer.stop());
}

etcdTest("a pair becomes a set as docs/deploy/pairs.md says, and a consumer follows its master", async () => {
  let pair: BrokerSite[];
  const brokerProperties = async (index: number, site: Site) => {
    const { storePathRootDir, storePathCommitLog, brokerRole, brokerId } =
      (pair ??= await formerPair(site))[index].properties;
    return { storePathRootDir, storePathCommitLog, brokerRole, brokerId };
  };
  await Site.with({ brokers: ["rmq", "rmq"], size: 1, brokerProperties }, async (site) => {
    const rmq = new Rmq(site.namesrvAddr);
    const bodies = new Set<string>();
    const consumer = new Consumer({
      nameServers: site.namesrvAddr,
      group: "billing",
      subscriptions: { [TOPIC]: "*" },
      from: "first",
      onMessages: (messages) => messages.forEach(({ body }) => bodies.add(new TextDecoder().decode(body))),
    });
    await consumer.start();
    try {
      await send(site, "in a set");
      await site.until("both messages", () => bodies.has("in a pair") && bodies.has("in a set"));
      await site.until("the election", () => rmq.ok("broker", "elect", SET.brokerName, "2"));
      await site.inSync();
      await send(site, "after the election");
      await site.until("the third message", () => bodies.has("after the election"));
    } finally {
      await consumer.stop();
    }
  });
}, notAllInterop);
