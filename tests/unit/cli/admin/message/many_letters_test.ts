// SPDX-License-Identifier: Apache-2.0
/** The `dlq` commands on a queue of several pages. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { PagedLetters } from "../../../../../src/admin/messages/letter_selection.ts";
import { Producer } from "../../../../../src/client/mod.ts";
import { startOnCall } from "../on_call.ts";

const BODY = "x".repeat(500_000);

test("letters are resent and dropped page by page, and only those that were confirmed", async () => {
  await using cleanup = new AsyncDisposableStack();
  const world = cleanup.adopt(await startOnCall("maxMessageSize=600000"), (opened) => opened.stop());
  const { rmq, cluster } = world;
  const producer = cleanup.adopt(
    new Producer({ nameServers: rmq.nameServers, group: "p" }),
    (one) => one.stop(),
  );
  await world.topic("T");
  await rmq.ok("group", "create", "G");
  await rmq.ok("offset", "reset", "G", "T", "--to", "earliest", "-y");
  await rmq.ok("topic", "create", "%DLQ%G", "-q", "1");
  const die = async (count: number) => {
    const properties = { RETRY_TOPIC: "T", ORIGIN_MESSAGE_ID: `FORMER${count}` };
    for (let left = count; left > 0; left--) await producer.send({ topic: "%DLQ%G", body: BODY, properties });
  };
  await die(20);

  const selection = new PagedLetters(cluster, { group: "G" });
  const sizesOf = async (pages: AsyncIterable<readonly unknown[]>) =>
    await Array.fromAsync(pages, ({ length }) => length);
  assert.deepEqual(await sizesOf(selection.survey()), [9, 9, 2]);
  await die(1);
  assert.deepEqual(await sizesOf(selection.again()), [9, 9, 2]);

  assert.equal((await rmq.json("dlq", "show", "G", "FORMER1")).letters.length, 1);
  assert.equal((await rmq.json("dlq", "resend", "G", "--all", "--dry-run")).resent.length, 21);
  assert.match(await rmq.ok("dlq", "resend", "G", "--all", "-y"), /Resent 21 of 21 dead letters/);
  await die(12);
  assert.equal((await rmq.json("dlq", "drop", "G", "--all", "-y")).dropped.length, 12);
  assert.deepEqual(await world.counts("G"), [0, 0, 21, 0]);
});
