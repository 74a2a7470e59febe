// SPDX-License-Identifier: Apache-2.0
/** Lite topics, gateways' own topics and failovers, as the console tells them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { applyResend, previewResend } from "../../../src/admin/messages/dead_letter_resend.ts";
import { writeOffset } from "../../../src/requests/offsets.ts";
import { topicGroups } from "../../../src/admin/topics/topic_counts.ts";
import { oneTopic } from "../../../src/admin/topics/topic_facts.ts";
import { observeBrokers } from "../../../src/console/observe/brokers.ts";
import { Journal } from "../../../src/console/observe/journal.ts";
import { liteQueueOf } from "../../../src/protocol/lite.ts";
import { createLiteGroup, createTopic, LITE_TOPICS } from "../grpc/world.ts";
import { eventually } from "../../harness/until.ts";
import { withScene } from "./scene.ts";

const PATIENT = { timeout: 300_000 };

test("lite topics are shown under their parent", PATIENT, () =>
  withScene(async (scene) => {
    const { visitor, cluster, producer } = scene;
    const [broker] = await cluster.brokers();
    await createTopic(broker, "chats", "LITE");
    await createLiteGroup(broker, "support", "chats");
    await scene.topic("JMS_TEMPORARY");
    await visitor.sees("/topics", /chats/);
    for (const liteTopic of ["alice", "bob", "bob"]) {
      await visitor.change("/topics/chats/send", { body: "hi", liteTopic });
    }
    for (const child of ["alice", "bob"]) {
      await writeOffset(broker, {
        group: "support",
        topic: liteQueueOf("chats", child),
        queueId: 0,
        offset: 1,
      });
    }
    const group = await visitor.sees("/groups/support", /chats – 1 .*bob broker-a\/0 1 2 1 .*alice/);
    assert.doesNotMatch(group.text, /%LMQ%|Reset offsets/);
    await visitor.sees(/href="(\/messages\/[^"]+)"/.exec(group.html)![1], /__LITE_TOPIC bob/);
    await visitor.sees("/topics/chats", /support 1 .*in 2 lite topics/);
    await visitor.sees("/messages/chats/broker-a/0/1", /support acknowledged/);
    await visitor.sees("/messages/chats/broker-a/0/2", /support waiting · next in its queue/);
    assert.doesNotMatch((await visitor.get("/topics")).text, /JMS_TEMPORARY/);
    assert.deepEqual(await topicGroups(cluster, await oneTopic(cluster, "chats", {})), ["support"]);

    await scene.topic("%DLQ%support");
    for (const child of ["alice", "gone"]) {
      const properties = { __LITE_TOPIC: child, RETRY_TOPIC: "chats" };
      await producer.send({ topic: "%DLQ%support", body: "again", properties });
    }
    const { resent, failed } = await applyResend(cluster, await previewResend(cluster, { group: "support" }));
    assert.deepEqual([resent.map(({ topic }) => topic), failed.length], [["chats"], 1]);
    assert.match(failed[0].error, /its lite topic has expired.*--to-topic/);
    await applyResend(cluster, await previewResend(cluster, { group: "support", isToTopic: true }));
    await visitor.sees("/groups/support", /alice broker-a\/0 1 2 1/);
    await visitor.sees("/messages/chats/broker-a/0/3", /__LITE_TOPIC gone/);
  }, LITE_TOPICS));

test("a new master is an entry of the journal", PATIENT, () =>
  withScene(async ({ cluster }) => {
    const journal = new Journal();
    await eventually(async () => (await cluster.asking().info()).brokerAddrTable.size > 0);
    const [broker] = await cluster.asking().brokers();
    const known = new Map([["broker-a", {
      broker: { ...broker, address: "127.0.0.1:1" },
      seenMs: Date.now(),
    }]]);
    await observeBrokers(cluster.asking(), await observeBrokers(cluster.asking(), known, journal), journal);
    assert.deepEqual(journal.entries.map(({ what }) => what[0]), [
      `New master of broker-a: 127.0.0.1:1 → ${broker.address}`,
    ]);
  }));
