// SPDX-License-Identifier: Apache-2.0
/** `rmq store backup`, `backups` and `restore`, with brokers on real sockets and backups in a directory. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { gunzipSync, gzipSync } from "node:zlib";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { withSet as withControlledSet } from "../../broker/replication/controlled/set_steps.ts";
import { positionAt } from "../../../harness/broker_set.ts";
import { bodiesOf, draft, openStore } from "../../../harness/store.ts";
import { eventually, until } from "../../../harness/until.ts";
import {
  consume,
  contentsOf,
  facts,
  fails,
  grow,
  messagesAt,
  tool,
  withDirectories,
  withSet,
} from "./backup_steps.ts";

test("a backup taken under load restores a prefix with its topics, offsets and keys", () =>
  withSet(async (set, backups) => {
    const { master } = set;
    const sent: string[] = [];
    const send = async () => {
      const body = `${sent.length} ${"x".repeat(20_000)}`;
      await set.send(master, "T", { body, properties: { KEYS: `k${sent.length}` } });
      sent.push(body);
    };
    while (sent.length < 70) await send();
    await consume(set, "T", "G");
    let isDone = false;
    const sending = (async () => {
      while (!isDone) await send();
    })();
    await until(() => sent.length > 80);
    await facts("backup", master.store, backups).finally(() => isDone = true);
    await sending;
    await master.stop();
    master.loseStore();
    await facts("restore", backups, master.store);
    await master.start();
    const restored = await messagesAt(set, master, "T");
    assert.ok(restored.length > 80);
    assert.deepEqual(restored, sent.slice(0, restored.length));
    assert.equal(await positionAt(master, "T", "G"), 70);
    assert.equal((await master.admin.queryByKey("T", "k5")).length, 1);
    await master.stop();
    assert.equal((await tool("verify", master.store)).status, 0);
  }));

test("delayed and timed messages that were pending are delivered after a restore, and others not again", () =>
  withSet(async (set, backups) => {
    const { master } = set;
    await set.send(master, "T", { body: "early level", properties: { DELAY: "1" } });
    await set.send(master, "T", { body: "early timer", properties: { TIMER_DELAY_MS: "1000" } });
    await eventually(async () => await master.admin.maxOffset("T", 0) === 2);
    await master.stop();
    await master.start({}, "timerStopEnqueue=true", "messageDelayLevel=1s 1h");
    await set.send(master, "T", { body: "late level", properties: { DELAY: "2" } });
    await set.send(master, "T", { body: "late timer", properties: { TIMER_DELAY_MS: "1000" } });
    await facts("backup", master.store, backups);
    await master.stop();
    master.loseStore();
    await facts("restore", backups, master.store);
    await master.start();
    await eventually(async () =>
      (await messagesAt(set, master, "T")).filter((body) => body.startsWith("late")).length === 2
    );
    assert.deepEqual((await messagesAt(set, master, "T")).sort(), [
      "early level",
      "early timer",
      "late level",
      "late timer",
    ]);
  }, "messageDelayLevel=1s 1s"));

test("a restore to a moment undoes a deletion, keeps what was created before it, and skips nothing", () =>
  withSet(async (set, backups) => {
    const { master } = set;
    await master.admin.createTopic("Recreated", 1);
    for (const topic of ["T", "Recreated", "Recreated"]) await set.send(master, topic, { body: "first" });
    await consume(set, "T", "G");
    await consume(set, "Recreated", "G");
    await facts("backup", master.store, backups);
    await master.admin.deleteTopic("Recreated");
    for (const topic of ["New", "Recreated"]) await master.admin.createTopic(topic, 1);
    for (const topic of ["New", "Recreated", "T"]) await set.send(master, topic, { body: "second" });
    const momentMs = Date.now();
    await until(() => Date.now() > momentMs);
    await set.send(master, "New", { body: "too late" });
    await master.admin.deleteTopic("T");
    await consume(set, "New", "H");
    await facts("backup", master.store, backups);
    await master.stop();
    master.loseStore();
    await fails(
      /consumer offsets of an earlier time are unknown/,
      "restore",
      backups,
      master.store,
      "--to",
      "1h",
    );
    await facts("restore", backups, master.store, "--to", `@${momentMs}`);
    await master.start();
    const messages = await Promise.all(
      ["T", "New", "Recreated"].map((topic) => messagesAt(set, master, topic)),
    );
    assert.deepEqual(messages, [["first", "second"], ["second"], ["second"]]);
    const offsets = [["T", "G"], ["New", "H"], ["Recreated", "G"]].map(([topic, group]) =>
      positionAt(master, topic, group)
    );
    assert.deepEqual((await Promise.all(offsets)).map((offset) => Math.max(0, offset)), [1, 0, 0]);
    assert.equal(await positionAt(master, "New", "H"), 0);
  }));

test("a restore to a moment neither revives nor misses keys of compacted topics, and guesses no static mapping", () =>
  withSet(async (set, backups) => {
    const { master } = set;
    const queues = { readQueueNums: "1", writeQueueNums: "1", perm: "6" };
    const create = (topic: string) =>
      master.api.body(RequestCode.UPDATE_AND_CREATE_TOPIC, {
        topic,
        ...queues,
        attributes: "+cleanup.policy=COMPACTION",
      });
    const send = (topic: string) =>
      set.send(master, topic, { body: "x".repeat(5000), properties: { KEYS: "k" } });
    const backUp = async (expiredCount: number) => {
      const momentMs = Date.now();
      await master.stop();
      const log = join(master.store, "commitlog");
      for (const name of readdirSync(log).sort().slice(0, expiredCount)) rmSync(join(log, name));
      await master.start();
      await facts("backup", master.store, backups);
      return `@${momentMs}`;
    };
    for (const topic of ["Gone", "Kept"]) await create(topic).then(() => send(topic));
    await backUp(1);
    await master.admin.deleteTopic("Gone");
    await send("Kept");
    const afterDeletion = await backUp(0);
    for (let count = 0; count < 3; count++) await send("Kept");
    const afterExpiry = await backUp(4);
    await master.stop();
    writeFileSync(join(master.store, "config", "topicQueueMapping.json"), "{}");
    await master.start();
    const afterMapping = await backUp(0);
    await master.stop();
    master.loseStore();
    await fails(/compacted topics .* --backup/, "restore", backups, master.store, "--to", afterExpiry);
    await fails(/static topics .* --backup/, "restore", backups, master.store, "--to", afterMapping);
    await facts("restore", backups, master.store, "--to", afterDeletion);
    await master.start();
    await create("Gone");
    assert.deepEqual(await messagesAt(set, master, "Gone"), []);
    assert.equal((await messagesAt(set, master, "Kept")).length, 2);
  }, "mappedFileSizeCommitLog=8192"));

test("only new data is transferred, each backup restores by itself, and --keep frees the rest", () =>
  withDirectories(async (store, backups, target) => {
    const old = await grow(store, 100);
    const first = await facts("backup", store, backups);
    const recent = await grow(store, 2);
    const second = await facts("backup", store, backups);
    assert.ok(second.sentBytes < first.sentBytes / 5, `${second.sentBytes} after ${first.sentBytes}`);
    assert.deepEqual((await facts("backups", backups)).backups.map(({ id }) => id), [
      first.id,
      second.id,
    ]);
    await facts("restore", backups, `${target}1`, "--backup", first.id);
    assert.deepEqual(await contentsOf(`${target}1`), old);

    for (const name of readdirSync(join(store, "commitlog")).sort().slice(0, 10)) {
      rmSync(join(store, "commitlog", name));
    }
    const chunkCount = readdirSync(join(backups, "chunks")).length;
    assert.deepEqual((await facts("backup", store, backups, "--keep", "0s")).deleted, [first.id, second.id]);
    assert.ok(readdirSync(join(backups, "chunks")).length <= chunkCount - 10);
    await facts("restore", backups, target);
    const kept = await contentsOf(target);
    assert.deepEqual(kept, [...old, ...recent].slice(70));
  }));

test("a queue whose messages have all expired keeps its next offset", () =>
  withDirectories(async (path, backups, target) => {
    const given = { queueKinds: () => (topic: string) => topic === "Batches" };
    let store = await openStore(path, given);
    for (let count = 0; count < 7; count++) store.append(draft("Idle", "x"));
    store.appendInnerBatch(draft("Batches", "x", { sysFlag: 0x80 }), 9);
    await store.close();
    await grow(path, 20, given);
    rmSync(join(path, "commitlog", "0".repeat(20)));
    await facts("backup", path, backups);
    const momentMs = Date.now();
    await until(() => Date.now() > momentMs);
    store = await openStore(path, given);
    store.append(draft("Idle", "after the moment"));
    await store.close();
    await facts("backup", path, backups);
    await facts("restore", backups, `${target}-latest`);
    store = await openStore(`${target}-latest`, given);
    assert.deepEqual(await bodiesOf(store, "Idle", 0, 7).finally(() => store.close()), ["after the moment"]);
    await facts("restore", backups, target, "--to", `@${momentMs}`);
    store = await openStore(target, given);
    const bounds = ["Idle", "Batches", "T"].map((
      topic,
    ) => [store.minOffset(topic, 0), store.maxOffset(topic, 0)]);
    await store.close();
    assert.deepEqual(bounds, [[7, 7], [9, 9], [7, 20]]);
  }));

test("a log of large files in several directories is restored into other directories", () =>
  withDirectories(async (store, backups, target) => {
    const placed = (root: string, ...names: string[]) => {
      const writable = names.map((name) => `${root}-${name}`);
      return {
        commitLogDirectory: writable[0],
        logSpread: { writable, readOnly: [] },
        commitLogFileBytes: 9 << 20,
        maxMessageBytes: 1 << 20,
      };
    };
    const sent = await grow(store, 25, placed(store, "a", "b"), 300_000);
    await facts("backup", store, backups);
    await facts("restore", backups, target, "--commitlog", `${target}-c,${target}-d`);
    assert.deepEqual([readdirSync(`${target}-c`).length, readdirSync(`${target}-d`).length], [1, 1]);
    assert.ok((await contentsOf(target, placed(target, "c", "d"))).join() === sent.join());
  }));

test("a damaged chunk stops the restore; no broker opens the rest; a second run finishes it", () =>
  withDirectories(async (store, backups, target) => {
    const sent = await grow(store, 30);
    await facts("backup", store, backups);
    const chunk = join(backups, "chunks", readdirSync(join(backups, "chunks"))[0]);
    assert.equal(statSync(chunk).mode & 0o077, 0);
    for (const damaged of [gzipSync("other"), readFileSync(chunk).subarray(0, 50)]) {
      writeFileSync(chunk, damaged);
      await fails(/chunks\/\w+ is damaged/, "restore", backups, target);
    }
    await assert.rejects(openStore(target), /a restore into this directory has not finished/);
    rmSync(chunk);
    await facts("backup", store, backups);
    await facts("restore", backups, target);
    assert.deepEqual(await contentsOf(target), sent);
    await fails(/is not empty/, "restore", backups, target);
  }));

test("mistakes are rejected before they cost a backup", () =>
  withDirectories(async (store, backups, target) => {
    await grow(store, 30);
    await fails(/there is no directory/, "backup", store, `${backups}-unmounted`);
    await fails(/must be a directory, or s3:/, "backup", store, "gs://bucket");
    await fails(/there are no backups/, "restore", backups, target);
    const { id } = await facts("backup", store, backups);
    await fails(/there is no backup x/, "restore", backups, target, "--backup", "x");
    await fails(
      /commitlog is not empty/,
      "restore",
      backups,
      target,
      "--commitlog",
      join(store, "commitlog"),
    );
    for (const count of [0, 1]) {
      await grow(`${store}-wiped`, count);
      await fails(/are of another log/, "backup", `${store}-wiped`, backups, "--keep", "0s");
    }

    const lock = (holder: object) => writeFileSync(join(backups, "locks", "other"), JSON.stringify(holder));
    lock({ host: hostname(), pid: process.pid, timeMs: Date.now() });
    await fails(/another backup is writing/, "backup", store, backups);
    lock({ host: "elsewhere", pid: 1, timeMs: Date.now() - 3_600_000 });
    await facts("backup", store, backups);
    assert.deepEqual(readdirSync(join(backups, "locks")), []);

    const path = join(backups, "backups", id);
    const manifest = JSON.parse(gunzipSync(readFileSync(path)).toString());
    manifest.files.push({ ...manifest.log[0], path: "../outside", mode: 0o644, modifiedMs: 0 });
    writeFileSync(path, gzipSync(JSON.stringify(manifest)));
    await fails(/can't be read: invalid files\.\d+\.path/, "restore", backups, target, "--backup", id);
  }));

test("a compacted topic keeps the messages that have left the log", () =>
  withSet(
    async (set, backups) => {
      const { master } = set;
      await master.admin.createTopic("Table", 1, 6, new Map([["+cleanup.policy", "COMPACTION"]]));
      const send = (body: string) => set.send(master, "Table", { body, properties: { KEYS: body } });
      await send("old");
      for (let count = 0; count < 3; count++) await set.send(master, "T", { body: "x".repeat(400_000) });
      await master.stop();
      await master.start(
        {},
        "fileReservedTime=0",
        "cleanResourceInterval=50",
        `deleteWhen=${[...Array(24).keys()].join(";")}`,
      );
      await eventually(async () => (await master.api.log()).minOffset > 0);
      await send("new");
      await facts("backup", master.store, backups);
      await master.stop();
      master.loseStore();
      await facts("restore", backups, master.store);
      await master.start();
      assert.deepEqual(await messagesAt(set, master, "Table"), ["old", "new"]);
    },
    "compactionMappedFileSize=1048576",
    "compactionCqMappedFileSize=46000",
  ));

test("the backup of a set with automatic failover starts a new set", () =>
  withDirectories(async (_, backups) => {
    await withControlledSet({}, async ({ members: [one], ...steps }) => {
      await steps.startAll();
      await steps.send(one, "before");
      await facts("backup", one.member.store, backups);
    })();
    await withControlledSet({}, async ({ members: [one, two], ...steps }) => {
      await facts("restore", backups, one.member.store);
      await steps.startAll();
      await steps.send(one, "after");
      await one.member.stop();
      await steps.settled(2, [2]);
      assert.deepEqual(await steps.bodiesAt(two), ["before", "after"]);
    })();
  }));
