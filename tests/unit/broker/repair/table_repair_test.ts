// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { type BrokerSet, type Member, newBrokerSet, positionAt } from "../../../harness/broker_set.ts";
import { eventually } from "../../../harness/until.ts";

const PATIENT = { timeout: 120_000 };

async function withPair(run: (set: BrokerSet) => Promise<void>): Promise<void> {
  const set = await newBrokerSet();
  try {
    await set.master.start();
    await set.master.makeGroup("g");
    for (const body of "abc") await set.send(set.master, "T", { body });
    const fields = { consumerGroup: "g", topic: "T", queueId: "0", commitOffset: "2" };
    await set.master.api.body(RequestCode.UPDATE_CONSUMER_OFFSET, fields);
    await set.slave.start();
    await set.caughtUp();
    await eventually(async () => await positionAt(set.slave, "T", "g") === 2);
    await run(set);
  } finally {
    await set.stop();
  }
}

async function stopAndDamage(member: Member, ...tables: string[]): Promise<void> {
  await member.stop();
  for (const name of tables.flatMap((table) => [`${table}.json`, `${table}.json.bak`])) {
    writeFileSync(join(member.store, "config", name), "{rot");
  }
}

async function assertWhole(member: Member): Promise<void> {
  assert.ok((await member.api.topics()).topics.has("T"));
  assert.ok((await member.api.groups()).groups.has("g"));
  assert.equal(await positionAt(member, "T", "g"), 2);
}

test(
  "a master and a slave fetch their unreadable tables from each other",
  PATIENT,
  () =>
    withPair(async ({ master, slave }) => {
      for (const member of [master, slave]) {
        await stopAndDamage(member, "topics", "subscriptionGroup", "consumerOffset");
        await member.start();
        await assertWhole(member);
      }
    }),
);

test(
  "a master that has lost its config directory fetches its tables",
  PATIENT,
  () =>
    withPair(async ({ master }) => {
      await master.stop();
      rmSync(join(master.store, "config"), { recursive: true });
      await master.start();
      await assertWhole(master);
    }),
);

test(
  "without a master, a table is fetched only when every member answers",
  PATIENT,
  () =>
    withPair(async (set) => {
      const added = await set.member("added", "brokerRole=SLAVE", "brokerId=2");
      await added.start();
      await set.slave.stop();
      await stopAndDamage(set.master, "topics");
      await assert.rejects(set.master.start(), /topics.json: it can't be read/);
      assert.equal(readFileSync(join(set.master.store, "config", "topics.json"), "utf8"), "{rot");
      await set.slave.start();
      await set.master.start();
      await assertWhole(set.master);
    }),
);

test("offsets are not taken from a slave with another log", PATIENT, () =>
  withPair(async (set) => {
    await set.slave.stop();
    await set.send(set.master, "T", { body: "here" });
    await stopAndDamage(set.master, "consumerOffset");
    await set.slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
    await set.send(set.slave, "T", { body: "away" });
    await set.slave.stop();
    await set.slave.start();
    await assert.rejects(set.master.start(), /consumerOffset.json: it can't be read/);
  }));

test("only the tables that slaves copy can be fetched", PATIENT, () =>
  withPair(async ({ master }) => {
    for (const name of ["users.json", "../checkpoint"]) {
      await assert.rejects(master.api.body(RequestCode.GET_TABLE_FILE, { name }), /must be one of/);
    }
  }));
