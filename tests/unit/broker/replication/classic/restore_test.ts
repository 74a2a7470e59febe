// SPDX-License-Identifier: Apache-2.0
/** A real master or slave that returns with less than it had. */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { systemClock } from "../../../../../src/base/loop/system_clock.ts";
import { messagesOf } from "../../../../../src/requests/received_message.ts";
import { positionAt } from "../../../../harness/broker_set.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { logged } from "../../../../harness/logged.ts";
import { eventually } from "../../../../harness/until.ts";
import { copyTables, lostAgain, pull, send, startWithMessages, TIMEOUT_MS, withSet } from "./set_steps.ts";

/** Ends a master's wait of 30 s for a slave that stays away. */
const hastyClock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() * 30 };

test("a returning master adopts the offsets committed on its slave", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await startWithMessages(set);
    await master.makeGroup("g");
    await master.api.commitOffset("g", "T", 0, 1);
    await copyTables(set);
    await eventually(async () => await positionAt(slave, "T", "g") === 1);
    await master.stop();
    await slave.api.commitOffset("g", "T", 0, 3);
    await master.start();
    assert.equal(await positionAt(master, "T", "g"), 3);
    assert.equal(await positionAt(slave, "T", "g"), 3);
  }));

test(
  "an offset reset at the master overrides commits at the slave",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await startWithMessages(set);
      for (const group of ["g", "h"]) {
        await master.makeGroup(group);
        await master.api.commitOffset(group, "T", 0, 1);
      }
      await copyTables(set);
      await eventually(async () => await positionAt(slave, "T", "h") === 1);
      for (const group of ["g", "h"]) await slave.api.commitOffset(group, "T", 0, 3);
      const client = new RemotingClient();
      const fields = { topic: "T", group: "g", timestamp: "-1", isForce: "true", queueId: "0", offset: "0" };
      const request = { code: RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, fields };
      assert.equal((await client.request(master.address, request, 3000)).code, ResponseCode.SUCCESS);
      client.close();
      // The group receives the reset.
      assert.equal((await pull(set, master, 3)).code, ResponseCode.PULL_OFFSET_MOVED);
      await copyTables(set);
      await eventually(async () => await positionAt(master, "T", "h") === 3);
      await copyTables(set);
      assert.equal(await positionAt(master, "T", "g"), 0);
      assert.equal(await positionAt(slave, "T", "g"), 0);
    }),
);

test(
  "a master restores lost data from its slave before it serves clients",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await slave.start();
      await send(set, "T", "a", "b");
      await set.caughtUp();
      await lostAgain(set, async () => {
        await send(set, "T", "c", "d");
        await set.caughtUp();
      });
      const end = await slave.logEnd();
      await master.start();
      assert.equal(await master.logEnd(), end);
      assert.equal(await master.admin.maxOffset("T", 0), 4);
      await send(set, "T", "e");
      await set.caughtUp();
      assert.equal(await slave.admin.maxOffset("T", 0), 5);
    }),
);

test("a master that has lost its disk is restored from its slave, with topics, groups and offsets", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await master.start();
    await slave.start();
    await master.admin.createTopic("T", 2);
    await send(set, "T", "a", "b", "c");
    await master.makeGroup("g");
    await master.api.commitOffset("g", "T", 0, 2);
    await copyTables(set);
    await set.caughtUp();
    await eventually(async () => await positionAt(slave, "T", "g") === 2);
    await eventually(async () => (await slave.api.groups()).groups.has("g"));
    await master.stop();
    master.loseStore();
    const warnings = await logged(() => master.start());
    assert.match(warnings.join("\n"), /^the slave .* fetching them before serving clients$/);
    assert.equal(await master.logEnd(), await slave.logEnd());
    assert.equal(await master.admin.maxOffset("T", 0), 3);
    assert.equal((await master.api.topics()).topics.get("T")!.readQueueNums, 2);
    assert.ok((await master.api.groups()).groups.has("g"));
    assert.equal(await positionAt(master, "T", "g"), 2);
  }));

test("a master that has lost its disk is restored from a slave that has not got the oldest messages", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await master.start();
    await send(set, "T", ...Array.from({ length: 150 }, () => "x".repeat(10_000)));
    await slave.start({}, "syncFromLastFile=true");
    await set.caughtUp();
    const log = await slave.api.log();
    assert.notEqual(log.minOffset, 0);
    await master.stop();
    master.loseStore();
    await master.start();
    assert.deepEqual(await master.api.log(), log);
    await send(set, "T", "later");
    await set.caughtUp();
    assert.equal(await slave.admin.maxOffset("T", 0), 151);
  }));

test("a master that has lost its disk gets all that its slave has, also with syncFromLastFile=true", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await master.start();
    await slave.start();
    await send(set, "T", ...Array.from({ length: 150 }, () => "x".repeat(10_000)));
    await set.caughtUp();
    await master.stop();
    master.loseStore();
    await master.start({}, "syncFromLastFile=true");
    assert.deepEqual(await master.api.log(), await slave.api.log());
  }));

test(
  "fully expired queues keep their offsets at a master that has lost its disk",
  {
    timeout: TIMEOUT_MS,
  },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await slave.start();
      await send(set, "Idle", "a", "b", "c");
      await master.makeGroup("g");
      await master.api.commitOffset("g", "Idle", 0, 3);
      await send(set, "T", ...Array.from({ length: 150 }, () => "x".repeat(10_000)));
      await copyTables(set);
      await set.caughtUp();
      await eventually(async () => await positionAt(slave, "Idle", "g") === 3);
      await slave.stop();
      const anyHour = Array.from({ length: 24 }, (_, hour) => hour).join(";");
      await slave.start({}, "fileReservedTime=0", "cleanResourceInterval=100", `deleteWhen=${anyHour}`);
      await eventually(async () => (await slave.api.log()).minOffset > 0);
      await master.stop();
      master.loseStore();
      await master.start();
      assert.equal(await positionAt(master, "Idle", "g"), 3);
      await master.stop();
      await master.start();
      assert.equal(await master.admin.maxOffset("Idle", 0), 3);
      await send(set, "Idle", "d");
      const [message] = messagesOf((await set.pull(master, "g", "Idle", 3)).body!);
      assert.equal(message.queueOffset, 3);
      await set.caughtUp();
      assert.equal(await slave.admin.maxOffset("Idle", 0), 4);
    }),
);

test(
  "queues that are empty at a slave keep their offsets when it becomes the master",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await master.makeGroup("g");
      await send(set, "Idle", "a", "b", "c");
      await master.api.commitOffset("g", "Idle", 0, 3);
      await send(set, "T", ...Array.from({ length: 150 }, () => "x".repeat(10_000)));
      await slave.start({}, "syncFromLastFile=true");
      await eventually(async () => {
        await copyTables(set);
        return await slave.admin.maxOffset("Idle", 0) === 3;
      });
      assert.ok((await slave.api.log()).minOffset > 0);
      await slave.stop();
      await master.stop();
      await slave.start({}, "brokerRole=ASYNC_MASTER", "brokerId=0");
      assert.equal(await positionAt(slave, "Idle", "g"), 3);
      const answer = await set.send(slave, "Idle");
      assert.equal(answer.fields?.queueOffset, "3");
    }),
);

test(
  "an empty master does not erase the data of a slave that it did not know",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await slave.start();
      await send(set, "T", "a", "b", "c");
      await set.caughtUp();
      await eventually(async () => (await slave.api.topics()).topics.has("T"));
      const end = await slave.logEnd();
      await slave.stop();
      await master.stop();
      master.loseStore();
      await master.start({ givesUpSlaveLog: true });
      await slave.start();
      await eventually(async () => (await set.haStatus(slave)).haClientRuntimeInfo.masterAddr !== undefined);
      await eventually(async () => (await pull(set, slave)).code === ResponseCode.SYSTEM_BUSY);
      assert.equal(await slave.logEnd(), end);
      assert.ok((await slave.api.topics()).topics.has("T"));
      assert.equal((await set.haStatus(master)).haConnectionInfo.length, 0);
    }),
);

test("a slave that has lost its disk copies everything while its master takes messages", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await master.start();
    await slave.start();
    const body = "x".repeat(10_000);
    await send(set, "T", ...Array.from({ length: 150 }, () => body));
    await set.caughtUp();
    await slave.stop();
    slave.loseStore();
    const sending = send(set, "T", ...Array.from({ length: 150 }, () => body));
    await slave.start();
    await sending;
    await set.caughtUp();
    assert.equal(await slave.admin.maxOffset("T", 0), 300);
    assert.equal(await slave.admin.minOffset("T", 0), 0);
  }));

test(
  "after --give-up-slave-log, the slave neither follows nor serves, even after a restart without its master",
  {
    timeout: TIMEOUT_MS,
  },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await master.start();
      await slave.start();
      await send(set, "T", "a");
      await set.caughtUp();
      await lostAgain(set, async () => {
        await send(set, "T", "b");
        await set.caughtUp();
      });
      const end = await slave.logEnd();
      await master.start({ givesUpSlaveLog: true });
      assert.ok(await master.logEnd() < end);
      await eventually(async () => (await pull(set, slave)).code === ResponseCode.SYSTEM_BUSY);
      assert.equal(await slave.logEnd(), end);
      await master.stop();
      await slave.stop();
      await slave.start();
      assert.equal((await pull(set, slave)).code, ResponseCode.SYSTEM_BUSY);
      await slave.stop();
      slave.loseStore();
      await master.start();
      await slave.start();
      await set.caughtUp();
    }),
);

test("after an interrupted fetch, a master waits for the slave that has the log", {
  timeout: TIMEOUT_MS,
}, () =>
  withSet(async (set) => {
    const { master, slave } = set;
    await startWithMessages(set);
    const end = await slave.logEnd();
    await slave.stop();
    await master.stop();
    master.loseStore();
    // containers get new addresses, maybe each other's
    for (const address of [master.address, slave.address]) {
      mkdirSync(join(master.store, "rmq"), { recursive: true });
      writeFileSync(
        join(master.store, "rmq", "lacking.json"),
        JSON.stringify({ slave: address, endOffset: end }),
      );
      await assert.rejects(master.start({ clock: hastyClock }), /no reachable slave has that range/);
    }
    await slave.start();
    await master.start();
    assert.equal(await master.logEnd(), end);
  }));

test(
  "a master with a new disk waits for the slave that the name server remembers",
  { timeout: TIMEOUT_MS },
  () =>
    withSet(async (set) => {
      const { master, slave } = set;
      await startWithMessages(set);
      const end = await slave.logEnd();
      await slave.stop();
      await master.stop();
      master.loseStore();
      await logged(async (lines) => {
        const started = master.start();
        await eventually(async () => lines().some((line) => line.includes("waits for its slave")));
        await slave.start();
        await started;
      });
      assert.equal(await master.logEnd(), end);
    }),
);
