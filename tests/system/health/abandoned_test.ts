// SPDX-License-Identifier: Apache-2.0
/** Transactions whose producer can't reach its database, as an operator meets them. */
import assert from "node:assert/strict";
import { readdirSync, utimesSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Producer } from "../../../src/client/producer.ts";
import { testUnless } from "../../harness/skips.ts";
import { eventually, until } from "../../harness/until.ts";
import { twoSites } from "../../unit/mirror/sites.ts";
import { etcdMissing } from "../failover/etcd.ts";
import { fault, problems } from "./catalogue.ts";
import { LOG_FILE_BYTES, Site, type SiteBroker } from "./site.ts";

const HASTY = ["transactionCheckMax=2", "transactionCheckInterval=50", "transactionTimeOut=0"];

/** @returns the ids of the abandoned messages, and a switch that makes the producer commit */
async function abandon(site: Site, count: number) {
  const database = { isUp: false };
  const decide = () => database.isUp ? "COMMIT" as const : "UNKNOWN" as const;
  const producer = new Producer({ ...site.connection, group: "shop", decide });
  producer.on("error", () => {});
  site.defer(() => producer.stop());
  await site.topic("orders");
  const send = () => producer.sendInTransaction({ topic: "orders", body: "x" }, decide);
  const ids = (await Promise.all(Array.from({ length: count }, send))).map(({ result }) => result.messageId);
  await untilCounts(site, 0, count);
  return { ids, database };
}

function untilCounts(site: Site, deliveredCount: number, abandonedCount: number): Promise<void> {
  return eventually(async () => {
    const { messages, abandoned } = await site.rmq.json("topic", "stats", "orders");
    return messages === deliveredCount && abandoned === abandonedCount;
  });
}

fault("a producer's database is away through all transaction checks", {
  codes: ["transactionsAbandoned"],
  cause: /orders:? has 5 abandoned transactions/,
  remedy: /`rmq message decide orders --all --check`/,
  alert: "RmqTransactionsAbandoned",
}, async (site, isHealthy) => {
  await site.broker("broker-a", ...HASTY);
  await isHealthy();
  await abandon(site, 5);
});

test("an operator commits one abandoned transaction, drops one, and has the others checked again", () =>
  Site.with(async (site) => {
    await site.broker("broker-a", ...HASTY);
    const { ids, database } = await abandon(site, 300);
    const decide = async (...words: string[]) => {
      const { out, err } = await site.rmq.run(["message", "decide", "orders", ...words]);
      return out + err;
    };
    assert.match(await decide("--all"), /give one of --check/);
    assert.match(await decide("--drop"), /select transactions by ID/);
    assert.match(await decide("--all", "--drop"), /Drop 300 abandoned transactions of orders\? .*--yes/);
    assert.match(await decide("--all", "--drop", "--dry-run"), /Would drop 300/);
    assert.match(await decide(ids[0], "NONE", "--drop", "--yes"), /orders has no abandoned transaction NONE/);
    assert.match(await decide(ids[0], "--commit", "--yes"), /Committed 1 of 1/);
    assert.match(await decide(ids[299], "--drop", "--yes"), /Dropped 1 of 1/);
    assert.match(await site.rmq.ok("message", "get", ids[299]), /Rolled back .* by an operator/);
    assert.equal(
      (await site.rmq.json("message", "abandoned", "orders", "--limit", "999")).messages.length,
      298,
    );
    database.isUp = true;
    assert.match(await decide("--all", "--check"), /Reopened 298 of 298/);
    await untilCounts(site, 299, 0);
    await problems(site);
  }));

const CLEANS_SOON = [
  ...["cleanResourceInterval=20", "deleteCommitLogFilesInterval=0", "flushDiskType=SYNC_FLUSH"],
  ...["flushIntervalConsumeQueue=20", "flushConsumeQueueThoroughInterval=20"],
  `deleteWhen=${Array.from({ length: 24 }, (_, hour) => String(hour).padStart(2, "0")).join(";")}`,
];

/** Fills the current log file, and waits until the brokers have deleted it. */
async function deleteLog(site: Site, brokers: readonly SiteBroker[], cause: "age" | "space"): Promise<void> {
  const filesOf = ({ store }: SiteBroker) =>
    readdirSync(join(store, "commitlog")).map((name) => join(store, "commitlog", name));
  await site.topic(cause, 3, "x".repeat(LOG_FILE_BYTES * 0.4));
  const oldest = brokers.map((broker) => filesOf(broker).sort()[0]);
  if (cause === "age") { for (const file of oldest) utimesSync(file, 1, 1); }
  else for (const { disk } of brokers) disk.usedPercent = 96;
  await until(() => brokers.flatMap(filesOf).every((file) => !oldest.includes(file)));
  for (const { disk } of brokers) disk.usedPercent = 10;
  await problems(site, "transactionsAbandoned");
}

test("abandoned transactions outlive an expired log file and a full disk", () =>
  Site.with(async (site) => {
    const broker = await site.broker("broker-a", ...HASTY, ...CLEANS_SOON);
    const { ids } = await abandon(site, 300);
    await site.rmq.ok("message", "decide", "orders", ids[1], "--drop", "--yes");
    await deleteLog(site, [broker], "age");
    await deleteLog(site, [broker], "space");
    await broker.start();
    const { decided } = await site.rmq.json("message", "decide", "orders", "--all", "--commit", "--yes");
    assert.deepEqual(decided.sort(), ids.toSpliced(1, 1).sort());
    await untilCounts(site, 299, 0);
  }));

testUnless(etcdMissing)(
  "abandoned transactions outlive their log file and a failover",
  { timeout: 240_000 },
  () =>
    Site.with(async (site) => {
      const { members } = await site.controlledSet(2, ...HASTY, ...CLEANS_SOON);
      const { ids } = await abandon(site, 3);
      await deleteLog(site, members, "age");
      await site.rmq.ok("message", "decide", "orders", ids[0], "--commit", "--yes");
      await site.rmq.ok("message", "decide", "orders", ids[1], "--drop", "--yes");
      await members[0].stop();
      await site.inSync(1);
      await untilCounts(site, 1, 1);
      const { decided } = await site.rmq.json("message", "decide", "orders", "--all", "--commit", "--yes");
      assert.deepEqual(decided, [ids[2]]);
      await untilCounts(site, 2, 0);
    }),
);

test("a cutover counts the abandoned transactions that it leaves behind", async () => {
  await using sites = await twoSites({ eastPairs: HASTY });
  const { east, mirrors } = sites;
  await using producer = new Producer({
    nameServers: east.nameServers,
    group: "payers",
    decide: () => "UNKNOWN",
  });
  await producer.sendInTransaction({ topic: "orders", body: "x" }, () => "UNKNOWN");
  await eventually(async () => (await east.rmq.json("topic", "show", "orders")).abandoned === 1);
  mirrors.run("orders");
  await mirrors.caughtUp();
  assert.equal((await mirrors.json("cutover", ["--yes"])).openTransactionCount, 1);
});

test("a recreated topic does not inherit abandoned transactions", () =>
  Site.with(async (site) => {
    await site.broker("broker-a", ...HASTY);
    await abandon(site, 1);
    await site.rmq.ok("topic", "delete", "orders", "--yes");
    await site.topic("orders");
    assert.match(await site.rmq.ok("message", "abandoned", "orders"), /has no abandoned/);
  }));
