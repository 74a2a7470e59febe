// SPDX-License-Identifier: Apache-2.0
/** Transactions whose producer can't reach its database, as an operator meets them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Producer } from "../../../src/client/producer.ts";
import { eventually } from "../../harness/until.ts";
import { fault, problems } from "./catalogue.ts";
import { Site } from "./site.ts";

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

test("a recreated topic does not inherit abandoned transactions", () =>
  Site.with(async (site) => {
    await site.broker("broker-a", ...HASTY);
    await abandon(site, 1);
    await site.rmq.ok("topic", "delete", "orders", "--yes");
    await site.topic("orders");
    assert.match(await site.rmq.ok("message", "abandoned", "orders"), /has no abandoned/);
  }));
