// SPDX-License-Identifier: Apache-2.0
/**
 * Faults of the catalogue (`tests/system/health`) that need no faulty disk or clock, side by side on the production
 * cluster: `rmq doctor`, the console and the alerts all tell, and a team is told of its own groups only.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { parse } from "yaml";
import { Consumer, type ConsumerOptions } from "../../../src/client/mod.ts";
import { Client as AmqpClient } from "../../unit/amqp/world.ts";
import { type Account, onProduction, type Production } from "../../harness/production.ts";
import { notAllInterop } from "../../harness/skips.ts";
import { eventually } from "../../harness/until.ts";
import { assertAlert, promtoolMissing, type Scrape, scrape } from "../health/alerts.ts";
import { logIn } from "./pages/browser.ts";
import { Shop } from "./shop.ts";

const HOUR_MS = 3_600_000;
/** Each faulty group's topic gets these. */
const BACKLOG = { "broker-a": 2, "broker-b": 3 };

/** By group: the code of its problem, and its alert. */
const GROUP_FAULTS = {
  "shop-hanging": ["groupStalled", "RmqGroupStalled"],
  "shop-proxied": ["groupStalled", "RmqGroupStalled"],
  "JMS_shop-jobs": ["groupStalled", "RmqGroupStalled"],
  "shop-absent": ["groupAbsent", "RmqBacklogUnattended"],
  "shop-divided": ["groupSubscriptionsDiffer", "RmqGroupMisSubscribed"],
  "shop-mistyped": ["groupTopicUnknown", "RmqGroupMisSubscribed"],
  "shop-failing": ["deadLettersGrow", "RmqDeadLetters"],
  "bank-absent": ["groupAbsent", "RmqBacklogUnattended"],
};

/** Scrapes the targets of the generated `prometheus.yml`. */
function scrapeAll({ site }: Production): Promise<Scrape> {
  const { scrape_configs: jobs } = parse(readFileSync(join(site.folder, "prometheus.yml"), "utf8"));
  const targets = jobs.flatMap(({ job_name: job, static_configs: [{ targets }] }) =>
    targets.map((instance: string) => ({ job, instance }))
  );
  return scrape(targets, 60_000);
}

/** Waits until doctor finds exactly these problems, each as `CODE` or `CODE GROUP`. */
async function problems({ rmq }: Account, wanted: readonly string[]) {
  let found = [];
  const names = () =>
    [...new Set(found.map(({ code, values }) => `${code} ${values.group ?? ""}`.trim()))].sort();
  await eventually(async () => {
    found = JSON.parse((await rmq.run(["doctor", "--json"])).out).checks.filter(({ state }) =>
      state === "problem"
    );
    return names().join() === wanted.toSorted().join();
  }).catch(() =>
    assert.deepEqual(names(), wanted.toSorted(), JSON.stringify(found.map(({ finding }) => finding)))
  );
  return found;
}

const groupProblems = (isWanted = (_group: string) => true) =>
  Object.entries(GROUP_FAULTS).filter(([group]) => isWanted(group)).map(([group, [code]]) =>
    `${code} ${group}`
  );

async function breakGroups(shop: Shop): Promise<void> {
  const { production, team: { connection, credentials: { accessKey, secretKey } } } = shop;
  const consume = async (group: string, subscriptions: object, more: Partial<ConsumerOptions> = {}) => {
    const consumer = new Consumer({
      ...connection,
      group,
      subscriptions,
      from: "first",
      onMessages() {},
      ...more,
    });
    consumer.on("error", () => {});
    production.defer(() => consumer.stop());
    await consumer.start();
  };
  for (const topic of ["shop-orders", "shop-jobs"]) await shop.admin(`topic create ${topic} --queues 1`);
  for (const group of ["shop-absent", "bank-absent", "shop-proxied"]) {
    await shop.admin(`group create ${group}`);
    await shop.admin(`offset reset ${group} shop-orders --to earliest --yes`);
  }
  const jms = new AmqpClient(await production.master("broker-a", "amqpPort"), {
    username: accessKey,
    password: secretKey,
    transport: "tls",
    ca: readFileSync(production.caFile),
  });
  production.defer(() => jms.drop());
  (await jms.receive("shop-jobs", { credit_window: 0 })).link.add_credit(100);
  for (const topic of ["shop-orders", "shop-jobs"]) await shop.send(topic, BACKLOG);

  const hanging = Promise.withResolvers<void>();
  production.defer(hanging.resolve);
  await consume("shop-hanging", { "shop-orders": "*" }, { onMessages: () => hanging.promise });
  for (const tag of ["paid", "paid || sent"]) await consume("shop-divided", { "shop-orders": tag });
  await consume("shop-mistyped", { "shop-orders": "*", "shop-refnuds": "*" });
  await shop.kill("shop-failing", "shop-orders", BACKLOG["broker-a"] + BACKLOG["broker-b"]);
  const proxied = await shop.joinProxy("shop-proxied", "shop-orders");
  await proxied.next("shop-orders", "shop-proxied", {
    batchSize: 32,
    invisibleDuration: durationFromMs(HOUR_MS),
  });
}

async function prepare(production: Production) {
  const shop = await Shop.empty(production);
  await problems(production.admin, []);
  let healthy!: Scrape;
  // A controller's metrics follow a moment after a start.
  await eventually(async () => {
    healthy = await scrapeAll(production);
    return await assertAlert(production.directory, healthy, healthy).then(() => true, () => false);
  }).catch(() => assertAlert(production.directory, healthy, healthy));
  await breakGroups(shop);

  /** Waits until the alert would fire, though none did on the healthy cluster. */
  const fires = async (alert: string) => {
    const check = async () =>
      await assertAlert(production.directory, healthy, await scrapeAll(production), alert);
    await eventually(() => check().then(() => true, () => false)).catch(check);
  };
  return { production, team: shop.team, fires };
}

onProduction(
  { brokerSettings: { groupStallTime: 1000 }, prepare, skip: notAllInterop ?? promtoolMissing },
  (test) => {
    test("the administrator sees each faulty group, with its backlog on both sets", async (world) => {
      const { production, fires } = world;
      const found = await problems(production.admin, groupProblems());
      assert.equal(found.find(({ values }) => values.group === "shop-absent").values.count, 5);
      const visitor = await logIn(production, production.admin);
      for (const group of Object.keys(GROUP_FAULTS)) await visitor.sees("/", new RegExp(group));
      for (const alert of new Set(Object.values(GROUP_FAULTS).map(([, alert]) => alert))) await fires(alert);
    });

    test("a team sees only its own faulty groups", async ({ production, team }) => {
      await problems(team, groupProblems((group) => !group.startsWith("bank")));
      const { text } = await (await logIn(production, team)).sees("/", /shop-absent has 5 messages waiting/);
      assert.doesNotMatch(text, /bank-absent/);
    });

    test("a dead slave is named", async ({ production, fires }) => {
      const master = await production.master("broker-b");
      const slave = production.members("broker-b").find((address) => address !== master)!;
      await production.stopMember(slave);
      const found = await problems(production.admin, [...groupProblems(), "brokerGone"]);
      assert.ok(found.find(({ code }) => code === "brokerGone").finding.includes(slave));
      await fires("RmqBrokerDown");
      await production.heal();
    });

    test("a dead name server is named, also by the console of another", async ({ production }) => {
      const address = production.nameServers[2];
      await production.stopNameServer(address);
      await problems(production.admin, [...groupProblems(), "nameServerUnreachable"]);
      await (await logIn(production, production.admin)).sees("/", new RegExp(address));
      await production.heal();
    });

    test("a stopped set is named to everybody, beside the faults of the other", async ({ production, team, fires }) => {
      await production.stopSet("broker-b");
      const found = await problems(production.admin, [...groupProblems(), "setWaits", "brokerGone"]);
      assert.equal(found.find(({ values }) => values.group === "shop-absent").values.count, 2);
      const { status, out } = await team.rmq.run(["doctor"]);
      assert.deepEqual([status, /^problem +broker.* broker-b/m.test(out)], [1, true], out);
      for (const account of [production.admin, team]) {
        await (await logIn(production, account)).sees("/", /broker-b/);
      }
      await fires("RmqBrokerDown");
    });
  },
);
