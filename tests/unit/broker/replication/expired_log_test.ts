// SPDX-License-Identifier: Apache-2.0
/** A slave returns after its master has deleted the part of the log that it needs. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, utimesSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { decodeBrokerHealth } from "../../../../src/protocol/bodies/broker_health.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { type BrokerSet, type Member, newBrokerSet, positionAt } from "../../../harness/broker_set.ts";
import { eventually, until } from "../../../harness/until.ts";
import { Rmq } from "../../cli/admin/rmq.ts";
import { TIMEOUT_MS, unlessReopening, withSet } from "./controlled/set_steps.ts";

const EVERY_HOUR = Array.from({ length: 24 }, (_, hour) => hour).join(";");
const pairs = [
  `deleteWhen=${EVERY_HOUR}`,
  "cleanResourceInterval=100",
  "flushConsumeQueueThoroughInterval=100",
  "cleanFileForciblyEnable=false",
];
const FIRST_FILE = join("commitlog", "0".repeat(20));

async function expireFirstFile(set: BrokerSet, master: Member): Promise<void> {
  for (let count = 0; count < 3; count++) await set.send(master, "filler", { body: "x".repeat(400_000) });
  utimesSync(join(master.store, FIRST_FILE), 0, 0);
  await eventually(async () => (await master.api.log()).minOffset > 0);
}

async function asideStoresOf(member: Member) {
  return decodeBrokerHealth(await member.api.body(RequestCode.GET_BROKER_HEALTH, {})).asideStores;
}

test(
  "a member whose log has expired copies anew under its id, and its old store expires",
  { timeout: TIMEOUT_MS },
  withSet({ pairs }, async ({ set, members: [first, second], ...steps }) => {
    await steps.startAll();
    await steps.send(first, "old");
    await first.member.makeGroup("reader");
    await first.member.api.commitOffset("reader", "T", 0, 1);
    await second.member.stop();
    await steps.settled(1, [1]);
    await expireFirstFile(set, first.member);
    await steps.send(first, "new", { topic: "U" });

    await second.start();
    await steps.settled(1, [1, 2]);
    const [{ path, mayBeOnlyCopy }] = await asideStoresOf(second.member);
    assert.equal(mayBeOnlyCopy, false);
    assert.ok(readFileSync(join(path, FIRST_FILE)).includes("old"));

    await steps.elect(2);
    await steps.settled(2, [1, 2]);
    assert.deepEqual(await steps.bodiesAt(second, "U"), ["new"]);
    assert.equal((await steps.send(second, "next")).fields?.queueOffset, "1");
    assert.equal(await positionAt(second.member, "T", "reader"), 1);

    utimesSync(join(path, FIRST_FILE), 0, 0);
    await until(() => readdirSync(join(second.member.store, "aside")).length === 0);
  }),
);

test(
  "a classic slave whose log has expired copies anew, and keeps its old store",
  { timeout: TIMEOUT_MS },
  async () => {
    const set = await newBrokerSet(...pairs);
    const { master, slave } = set;
    try {
      await master.start();
      await slave.start();
      await set.send(master, "T", { body: "old" });
      await master.makeGroup("reader");
      await master.api.commitOffset("reader", "T", 0, 1);
      await set.caughtUp();
      await eventually(async () => await positionAt(slave, "T", "reader") === 1);
      await slave.stop();
      await expireFirstFile(set, master);
      utimesSync(join(slave.store, FIRST_FILE), 0, 0);

      await slave.start();
      await set.caughtUp();
      await eventually(unlessReopening(async () => await slave.api.maxOffset("T", 0) === 1));
      assert.equal(await positionAt(slave, "T", "reader"), 1);
      const [{ path, mayBeOnlyCopy }] = await asideStoresOf(slave);
      assert.equal(mayBeOnlyCopy, true);
      const { checks } = JSON.parse((await new Rmq(set.nameServer.address).run(["doctor", "--json"])).out);
      assert.ok(checks.find(({ code }) => code === "asideStoreKept").finding.includes(path));
      assert.ok(readFileSync(join(path, FIRST_FILE)).includes("old"));
    } finally {
      await set.stop();
    }
  },
);
