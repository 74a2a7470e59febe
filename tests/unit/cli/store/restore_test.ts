// SPDX-License-Identifier: Apache-2.0
/** What a restored broker continues: work in progress, and messages that the original has lost since. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { PopConsumer, Producer } from "../../../../src/client/mod.ts";
import { Client, KEPT } from "../../mqtt/client.ts";
import type { BrokerSet } from "../../../harness/broker_set.ts";
import { draft, openStore } from "../../../harness/store.ts";
import { eventually, until } from "../../../harness/until.ts";
import { contentsOf, facts, grow, messagesAt, withDirectories, withSet } from "./backup_steps.ts";

const textOf = ({ body }: { body: Uint8Array }) => Buffer.from(body).toString();

/** Backs up the running master, loses its disk, and starts it from the backup. */
async function loseAndRestore({ master }: BrokerSet, backups: string, ...pairs: string[]): Promise<void> {
  await facts("backup", master.store, backups);
  await master.stop();
  master.loseStore();
  await facts("restore", backups, master.store);
  await master.start({}, ...pairs);
}

test("a popped message that was not acknowledged comes back after a restore", () =>
  withSet(async (set, backups) => {
    const { master, nameServer } = set;
    const popUntil = async (last: string, failing?: string) => {
      const seen: string[] = [];
      const consumer = new PopConsumer({
        nameServers: nameServer.address,
        group: "G",
        topic: "T",
        from: "first",
        batchCount: 1,
        retryDelaysMs: [2000],
        onMessages([message]) {
          seen.push(textOf(message));
          if (textOf(message) === failing) throw new Error("later");
        },
      });
      await consumer.start();
      await until(() => seen.includes(last)).finally(() => consumer.stop());
      return seen;
    };
    for (const body of ["done", "failed"]) await set.send(master, "T", { body });
    await popUntil("failed", "failed");
    // Saves the group's offset, which is past both messages.
    await master.stop();
    await master.start();
    await loseAndRestore(set, backups);
    assert.deepEqual(await popUntil("failed"), ["failed"]);
  }));

test("only the open transactions are checked after a restore", () =>
  withSet(async (set, backups) => {
    const { master, nameServer } = set;
    const common = { nameServers: nameServer.address, group: "P", timeoutMs: 60_000 };
    const first = new Producer(common);
    for (const decision of ["COMMIT", "ROLLBACK", "UNKNOWN"] as const) {
      await first.sendInTransaction({ topic: "T", body: decision }, () => decision);
    }
    first.stop();
    await master.stop();
    await master.start();
    await loseAndRestore(set, backups, "transactionCheckInterval=200", "transactionTimeOut=200");
    const checked = new Set<string>();
    const second = new Producer({ ...common, decide: (message) => (checked.add(textOf(message)), "COMMIT") });
    try {
      await second.send({ topic: "Other", body: "registers the producer" });
      await eventually(async () => await master.admin.maxOffset("T", 0) >= 2);
    } finally {
      second.stop();
    }
    assert.deepEqual([[...checked], await messagesAt(set, master, "T")], [["UNKNOWN"], [
      "COMMIT",
      "UNKNOWN",
    ]]);
  }));

test("MQTT sessions, their backlogs and retained messages survive a restore", () =>
  withSet(async (set, backups) => {
    const connect = (clientId: string) =>
      Client.to(set.master.broker!.protocols.get("mqtt")!.address).connect(clientId, KEPT);
    const device = await connect("device");
    await device.subscribe("cmd/#");
    await device.disconnect();
    const app = await connect("app");
    assert.equal(await app.publish("cmd/a", "queued"), 0);
    assert.equal(await app.publish("state", "retained", { retain: true }), 0);
    await app.disconnect();
    await loseAndRestore(set, backups);
    const back = await connect("device");
    assert.equal(back.connack.sessionPresent, true);
    await back.received(1);
    await back.subscribe("state");
    assert.deepEqual(await back.received(2), ["queued", "retained"]);
    await back.disconnect();
  }, "mqttPort=0"));

test("a restore to a moment has the files that expired, and the idle queues that were deleted, since", () =>
  withDirectories(async (path, backups, target) => {
    const expire = () => rmSync(join(path, "commitlog", readdirSync(join(path, "commitlog")).sort()[0]));
    let store = await openStore(path);
    for (let count = 0; count < 7; count++) store.append(draft("Idle", "x"));
    await store.close();
    await grow(path, 30);
    expire();
    await facts("backup", path, backups);
    await grow(path, 2);
    const held = await contentsOf(path);
    const momentMs = Date.now();
    await until(() => Date.now() > momentMs);
    store = await openStore(path);
    store.deleteTopic("Idle");
    await store.close();
    expire();
    await facts("backup", path, backups);
    await facts("restore", backups, target, "--to", `@${momentMs}`);
    assert.equal((await contentsOf(target)).length, held.length);
    store = await openStore(target);
    const end = store.maxOffset("Idle", 0);
    await store.close();
    assert.equal(end, 7);
  }));
