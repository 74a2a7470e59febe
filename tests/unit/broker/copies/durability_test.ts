// SPDX-License-Identifier: Apache-2.0
/** Copies outlast the log as their originals do. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type BrokerSet, newBrokerSet } from "../../../harness/broker_set.ts";
import { temporaryDirectory } from "../../../harness/store.ts";
import { eventually } from "../../../harness/until.ts";
import { aheadClock, expire, EXPIRING, fill } from "../retention/steps.ts";
import { Copies } from "./steps.ts";

function onMaster(run: (copies: Copies, set: BrokerSet) => Promise<void>, isTiered = false) {
  return async () => {
    using cleanup = new DisposableStack();
    const bucket = cleanup.adopt(temporaryDirectory(), (directory) => directory.remove());
    const tiers = isTiered ? [`tieredStoreUrl=${bucket.path}`, "tieredStoreFileReservedTime=1"] : [];
    const set = await newBrokerSet(...EXPIRING, ...tiers, "messageDelayLevel=1s 3s");
    const copies = new Copies(set.nameServer.address, set.master.address, "broker-a");
    try {
      await set.master.start();
      await run(copies, set);
    } finally {
      copies.close();
      await set.stop();
    }
  };
}

async function restart({ master }: BrokerSet): Promise<void> {
  await master.stop();
  await master.start();
}

test(
  "retries of a topic with a long retention outlast the log, and other retries don't",
  onMaster(async (copies, set) => {
    await copies.create("kept", "--retention", "365d");
    await copies.create("plain");
    for (const topic of ["kept", "plain"]) await copies.failPopped(topic, ["popped"]);
    await copies.sendBack("kept", ["pulled"], 1, "pulling");
    await eventually(async () => await copies.storedCount("%RETRY%pulling") === 1);
    await expire(set, set.master);
    await restart(set);
    await expire(set, set.master);
    assert.deepEqual([await copies.drain("kept"), await copies.drain("plain")], [["popped", "pulled"], []]);
    assert.deepEqual(await copies.pull(1, "kept", "pulling"), ["kept pulled"]);
  }),
);

test(
  "a retry that waits for its time keeps its log file, if a topic has a long retention",
  onMaster(async (copies, set) => {
    await copies.create("kept", "--retention", "365d");
    await copies.sendBack("kept", ["waiting"], 2);
    for (let round = 0; round < 2; round++) await fill(set, set.master);
    await eventually(async () => await copies.storedCount("%RETRY%kept") === 1);
    await expire(set, set.master);
    assert.deepEqual(await copies.pull(1, "kept"), ["kept waiting"]);
  }),
);

test(
  "a lite pull consumer gets the retries whose originals have outlasted the log",
  onMaster(async (copies, set) => {
    await copies.create("kept", "--retention", "365d");
    await copies.failPopped("kept", ["failed"]);
    await expire(set, set.master);
    await restart(set);
    assert.deepEqual(await copies.pullLite("kept", 1), ["failed", "new"]);
    assert.equal(await copies.storedCount("%DLQ%kept"), 0);
  }),
);

test(
  "resent dead letters last as long as the letters do",
  onMaster(async (copies, set) => {
    await copies.create("orders");
    await copies.rmq.ok("group", "update", "orders", "--dlq-retention", "30d");
    await copies.sendBack("orders", ["letter"], -1);
    await copies.rmq.ok("dlq", "resend", "orders", "--all", "-y");
    await expire(set, set.master);
    assert.deepEqual(await copies.drain("orders"), ["letter"]);
  }),
);

test(
  "a resent letter outlasts its topic's retention, also if 0.2.0 or Apache has made it from a retry",
  onMaster(async (copies, set) => {
    await copies.create("orders", "--retention", "1h");
    await copies.sendBack("orders", ["ours"], -1);
    const ofRetry = { RETRY_TOPIC: "orders", ORIGIN_STORE_TIME: String(Date.now()) };
    await copies.requests.send("%DLQ%orders", ["theirs"], ofRetry);
    await set.master.stop();
    await set.master.start({ clock: Object.assign(aheadClock(), { aheadMs: 2 * 3_600_000 }) });
    await copies.rmq.ok("group", "mode", "orders", "orders", "pop");
    await copies.rmq.ok("dlq", "resend", "orders", "--all", "-y");
    assert.deepEqual(await copies.drain("orders"), ["ours", "theirs"]);
  }),
);

test(
  "retries of a topic with a long retention outlast the other topics in tiered storage",
  onMaster(async (copies, set) => {
    await copies.create("kept", "--retention", "365d");
    await copies.create("plain");
    for (const topic of ["kept", "plain"]) await copies.failPopped(topic, ["retry"]);
    await expire(set, set.master);
    await set.master.stop();
    await set.master.start({ clock: Object.assign(aheadClock(), { aheadMs: 2 * 3_600_000 }) });
    await eventually(async () => await set.master.admin.minOffset("%RETRY%plain_plain", 0) === 1);
    const { messages } = await copies.requests.pop("kept", "kept");
    assert.deepEqual(messages.map(({ body }) => body), ["retry"]);
  }, true),
);
