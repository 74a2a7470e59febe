// SPDX-License-Identifier: Apache-2.0
/** Backups from every member of a set, and of brokers that do not run. */
import assert from "node:assert/strict";
import { cpSync, existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { run } from "../../../../src/cli/run.ts";
import { withSet } from "../../broker/replication/controlled/set_steps.ts";
import { contentsOf, facts, fails, grow, withDirectories } from "./backup_steps.ts";

test("the members of a set write one history, across a failover and a restore", () =>
  withDirectories(async (_, backups, target) => {
    await withSet({}, async ({ members: [one, two], ...steps }) => {
      await steps.startAll();
      await steps.send(one, "first");
      const both = await Promise.all([one, two].map(({ member }) => facts("backup", member.store, backups)));
      assert.equal(both[0].logEnd, both[1].logEnd);

      // A copy of a running member's store is what its death would leave.
      const killed = `${target}-killed`;
      cpSync(one.member.store, killed, { recursive: true, preserveTimestamps: true });
      await fails(/did not stop properly/, "backup", killed, backups);
      await one.member.stop();
      await steps.settled(2, [2]);
      assert.equal((await facts("backup", one.member.store, backups)).broker, "stopped");
      await steps.send(two, "second");
      assert.ok((await facts("backup", two.member.store, backups)).epoch > both[0].epoch);
      await fails(
        /is behind the latest backup.*it is at epoch/,
        "backup",
        one.member.store,
        backups,
        "--keep",
        "0s",
      );
      await fails(/is behind the latest backup/, "backup", killed, backups, "--offline");
      await facts("restore", backups, target);
      assert.deepEqual(await contentsOf(target, { commitLogFileBytes: 1 << 20 }), ["first", "second"]);

      await one.start();
      await steps.settled(2, [1, 2]);
      await facts("backup", one.member.store, backups);
    })();
    await withSet({}, async ({ members: [one, two], ...steps }) => {
      const { backups: [first] } = await facts("backups", backups);
      await facts("restore", backups, one.member.store, "--backup", first.id);
      await steps.startAll();
      for (const { member } of [one, two]) await facts("backup", member.store, backups);
    })();
  }));

test("a backup waits for messages that the set has not confirmed", () =>
  withDirectories((_, backups) =>
    withSet({}, async ({ members: [one, two], ...steps }) => {
      await steps.startAll();
      await steps.send(one, "confirmed");
      one.cutController();
      two.cutLog();
      assert.notEqual((await steps.send(one, "unconfirmed")).code, 0);
      let text = "";
      const print = (more: string) => void (text += more);
      const stopRequested = new Promise<void>((resolve) => setTimeout(resolve, 1500));
      await run(["store", "backup", one.member.store, backups], { print, complain: print, stopRequested });
      assert.match(text, /stopped; run the same command/);
      assert.deepEqual((await facts("backups", backups)).backups, []);
    })()
  ));

test("a dead broker's last messages are backed up once, and a lagging copy never", () =>
  withDirectories(async (store, backups, copy) => {
    await grow(store, 2);
    await facts("backup", store, backups);
    cpSync(store, copy, { recursive: true });
    await grow(store, 2);
    writeFileSync(join(store, "abort"), "1");
    assert.equal((await facts("backup", store, backups)).broker, "dead");
    await fails(/did not stop properly.*--offline/, "backup", store, backups);
    await facts("backup", store, backups, "--offline");
    await fails(/its log lacks messages of that backup/, "backup", copy, backups);
    await facts("backup", copy, backups, "--force");
  }));

test("the backup of a member that was master more than once serves under new controllers", () =>
  withDirectories(async (_, backups) => {
    await withSet({}, async ({ members: [one], ...steps }) => {
      await steps.startAll();
      for (const id of [2, 1, 2, 1]) {
        await steps.elect(id);
        await steps.settled(id, [1, 2]);
      }
      await steps.send(one, "kept");
      await facts("backup", one.member.store, backups);
    })();
    await withSet({}, async ({ members: [one], ...steps }) => {
      await facts("restore", backups, one.member.store);
      assert.ok(!existsSync(join(one.member.store, "rmq", "member.json.bak")));
      await steps.startAll();
      assert.deepEqual(await steps.bodiesAt(one), ["kept"]);
    })();
  }));
