// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { runtimeInfo } from "../../../src/requests/brokers.ts";
import { groupConfigs } from "../../../src/requests/groups.ts";
import { maxOffset } from "../../../src/requests/offsets.ts";
import { topicConfigOf } from "../../../src/requests/topics.ts";
import { KNOWN_SLAVES } from "../../../src/requests/master_api.ts";
import { positionAt } from "../../harness/broker_set.ts";
import { logged } from "../../harness/logged.ts";
import { eventually } from "../../harness/until.ts";
import { furnish, withScene } from "./scene.ts";

const PATIENT = { timeout: 300_000 };

test(
  "a topic changes only after a preview that is still true",
  PATIENT,
  () =>
    withScene(async ({ visitor, cluster }) => {
      const [broker] = await cluster.masters();
      const queues = async () => (await topicConfigOf(broker, "orders"))?.writeQueueNums;
      assert.match(
        (await visitor.post("/new/topic", { name: "orders", queues: "x" })).text,
        /Queues per broker: expected a whole number/,
      );
      const creation = await visitor.post("/new/topic", { name: "orders", queues: "4" });
      assert.equal(await queues(), undefined);
      await visitor.confirm("/new/topic", creation);
      await visitor.sees("/topics/orders", /4 queues/);

      const path = "/topics/orders/settings";
      const outdated = await visitor.post(path, { writeQueues: "2" });
      const lines = await logged(() => visitor.change(path, { writeQueues: "3" }), "info");
      assert.match(
        lines.join("\n"),
        /anonymous.*127\.0\.0\.1.*Change topic orders.*writeQueueNums: 4 → 3.*broker-a: ok/,
      );
      assert.match(
        (await visitor.confirm(path, outdated)).text,
        /has changed since the preview.*writeQueueNums 3 2/,
      );

      const deletion = "/topics/orders/delete";
      assert.equal((await visitor.confirm(deletion, outdated, "orders")).status, 409);
      assert.match(
        (await visitor.confirm(deletion, await visitor.get(deletion), "order")).text,
        /name does not match/,
      );
      assert.equal(await queues(), 3);
      await visitor.change(deletion, {}, "orders");
      assert.equal(await queues(), undefined);
      await visitor.sees(
        "/changes?kind=made",
        /Delete topic orders.*Change topic orders.*Create topic orders/,
      );
    }),
);

test(
  "a double click sends once, a copy keeps its bytes, and bodies are not logged",
  PATIENT,
  () =>
    withScene(async ({ visitor, cluster, topic, producer }) => {
      await topic("orders");
      const path = "/topics/orders/send";
      const preview = await visitor.post(path, { body: "card\r\n4111", properties: "region=eu" });
      const lines = await logged(
        () => Promise.all([1, 2, 3].map(() => visitor.confirm(path, preview))),
        "info",
      );
      assert.match(lines.join(), /Send 1 message to orders/);
      assert.doesNotMatch(lines.join(), /card/);
      assert.equal(await maxOffset((await cluster.masters())[0], "orders", 0), 1);
      const at = (offset: number) => visitor.api(`message/at?topic=orders&queue=0&offset=${offset}`);
      const { body, properties } = await at(0);
      assert.deepEqual([body, properties.region], ["card\n4111", "eu"]);
      await producer.send({ topic: "orders", body: Uint8Array.of(255, 13, 10, 0) });
      await visitor.change("/messages/orders/broker-a/0/1/resend", {});
      assert.equal((await at(2)).bodyBase64, "/w0KAA==");
      const [, handle] = /recallHandle=(\S+)/.exec(
        (await visitor.change(path, { body: "later", delay: "1h" })).text,
      )!;
      await visitor.change("/topics/orders/recall", { handle });
    }, ["recallMessageEnable=true"]),
);

test("groups, offsets, dead letters and brokers can be changed", PATIENT, () =>
  withScene(async (scene) => {
    const { visitor, cluster, producer, set } = scene;
    await furnish(scene);
    const resend = "/dead-letters/mailer/resend";
    assert.match((await visitor.post(resend, {})).text, /select at least one/);
    await visitor.change(resend, { which: "all" });
    await scene.group("stuck", "orders");
    await visitor.change("/groups/stuck/skip/orders/broker-a/0/0", {});
    await visitor.sees("/groups/stuck", /Ready 0 .*Dead letters 1/);
    await visitor.change("/dead-letters/stuck/drop", { which: "all" });
    await visitor.sees("/messages/orders/broker-a/0/0", /stuck dropped · at/);
    await visitor.sees("/dead-letters/stuck", /Show 1 resent or dropped.*No dead letter is left/);
    const again = (form: Record<string, string>) =>
      visitor.post("/dead-letters/stuck/resend", { isToTopic: "true", ...form });
    assert.match((await again({ which: "all" })).text, /stuck has no matching dead letters/);
    const { messageId: ids } = await visitor.api("message/get?id=order-1");
    assert.match((await again({ ids })).text, /Already resent or dropped: 1 of them/);

    const move = await visitor.post("/groups/billing/move", { topic: "orders", to: "latest" });
    assert.match(move.text, /0 consumed again, 1 skipped/);
    await producer.send({ topic: "orders", body: "after the preview, so not skipped" });
    await visitor.confirm("/groups/billing/move", move);
    assert.equal(await positionAt(set.master, "orders", "billing"), 1);

    const config = async () => (await groupConfigs((await cluster.masters())[0])).get("audit");
    await visitor.change("/new/group", { name: "audit", retryMaxTimes: "3" });
    // Without a topic, unlike in tests/system/production.
    await visitor.change("/groups/billing/clone", { to: "audit" }, "audit");
    assert.equal(await positionAt(set.master, "orders", "audit"), 1);
    await visitor.change("/groups/audit/pause", {});
    await visitor.change("/groups/audit/settings", { consumeMessageOrderly: "true" });
    const { retryMaxTimes, consumeEnable, consumeMessageOrderly } = (await config())!;
    assert.deepEqual([retryMaxTimes, consumeEnable, consumeMessageOrderly], [3, false, true]);

    await visitor.sees("/brokers/broker-a/drain", /all sends will fail/);
    await visitor.change("/brokers/broker-a/settings", { settings: "fileReservedTime=11" });
    await visitor.sees("/brokers/broker-a", /fileReservedTime 11 72/);
    await visitor.change("/brokers/broker-a/clean", { what: "topics" }, "broker-a");
  }));

test(
  "the result of a change warns of a slave that lacks it",
  PATIENT,
  () =>
    withScene(async ({ visitor, cluster, set: { master, slave } }) => {
      await slave.start();
      await eventually(async () => (await runtimeInfo(cluster.at(master.address))).has(KNOWN_SLAVES));
      await slave.stop();
      const { text } = await visitor.change("/new/topic", { name: "orders", queues: "4" });
      assert.match(text, new RegExp(`Done.*the slave ${slave.address} has not confirmed this change`));
    }),
);
