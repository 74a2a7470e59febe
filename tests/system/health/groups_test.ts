// SPDX-License-Identifier: Apache-2.0
/** The catalogue of faults: consumers of each protocol, and messages that they miss. */
import assert from "node:assert/strict";
import { readdirSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { Cluster } from "../../../src/admin/cluster.ts";
import { ClientType, LiteSubscriptionAction } from "../../../src/grpc/generated/definition_pb.ts";
import { Client as AmqpClient } from "../../unit/amqp/world.ts";
import { leaseOf } from "../../unit/grpc/client.ts";
import { createLiteGroup, createTopic, LITE_TOPICS } from "../../unit/grpc/world.ts";
import { eventually } from "../../harness/until.ts";
import { Client as MqttClient } from "../../unit/mqtt/client.ts";
import { fault, problems } from "./catalogue.ts";
import { LOG_FILE_BYTES, type Site, type SiteBroker } from "./site.ts";

const HOUR_MS = 3_600_000;
const IMPATIENT = "groupStallTime=200";
const GRPC = ["grpcServerPort=0", "grpcClientConsumerMinLongPollingTimeoutMillis=0"];
const CLEANS_SOON = ["cleanResourceInterval=50", "flushConsumeQueueThoroughInterval=100"];

const stalled = (cause: RegExp) => (
  { codes: ["groupStalled"], cause, remedy: /`rmq group show \w+`/, alert: "RmqGroupStalled" }
);

fault(
  "a pull consumer hangs in its listener",
  stalled(/billing:? has 3 messages waiting, and has not moved/),
  async (site, isHealthy) => {
    await site.broker("broker-a", IMPATIENT);
    await site.topic("orders");
    const { promise, resolve } = Promise.withResolvers<void>();
    await site.consumer("billing", { orders: "*" }, { onMessages: () => promise });
    site.defer(resolve);
    await isHealthy();
    await site.send("orders", 3);
  },
);

fault(
  "a gRPC consumer takes messages and acknowledges none",
  stalled(/billing:? has 20 messages waiting, and has not moved/),
  async (site, isHealthy) => {
    const client = site.grpc(await site.broker("broker-a", IMPATIENT, ...GRPC));
    await site.topic("orders", 20);
    await client.join("orders", "billing");
    await isHealthy();
    await client.next("orders", "billing", { batchSize: 32, invisibleDuration: durationFromMs(HOUR_MS) });
  },
);

fault(
  "a FIFO group's first message keeps failing",
  stalled(/It consumes in order, and message 0 of orders broker-a\/0 is with \S+ at attempt 2/),
  async (site, isHealthy) => {
    const client = site.grpc(await site.broker("broker-a", IMPATIENT, ...GRPC));
    await site.topic("orders", 3);
    await site.rmq.ok("group", "create", "billing", "--orderly", "on");
    await client.join("orders", "billing");
    await isHealthy();
    const [message] = await client.next("orders", "billing", { batchSize: 1 });
    await client.code("changeInvisibleDuration", {
      ...leaseOf("billing", message),
      invisibleDuration: durationFromMs(0),
    });
    await client.next("orders", "billing", { invisibleDuration: durationFromMs(HOUR_MS) });
  },
);

fault(
  "a JMS consumer settles nothing",
  stalled(/JMS_orders:? has 3 messages waiting, and has not moved/),
  async (site, isHealthy) => {
    const { running } = await site.broker("broker-a", IMPATIENT, "amqpPort=0");
    await site.topic("orders");
    const client = new AmqpClient(running!.protocols.get("amqp")!.address, {});
    site.defer(() => client.drop());
    (await client.receive("orders", { credit_window: 0 })).link.add_credit(100);
    await isHealthy();
    await site.send("orders", 3);
  },
);

fault("MQTT subscriptions wait for a topic that is not readable", {
  codes: ["mqttPaused"],
  cause: /1 MQTT subscription is paused/,
  remedy: /--perm rw/,
  alert: "RmqMqttSubscriptionsPaused",
}, async (site, isHealthy) => {
  const { running } = await site.broker("broker-a", "mqttPort=0");
  await site.topic("sensors");
  const client = await MqttClient.to(running!.protocols.get("mqtt")!.address).connect("display");
  site.defer(() => client.socket.destroy());
  await client.subscribe("sensors/#");
  await isHealthy();
  await site.rmq.ok("topic", "update", "sensors", "--perm", "w", "--yes");
  await site.send("sensors", 1);
});

async function subscriber(site: Site, { running }: SiteBroker, clientId: string, filter: string) {
  const client = await MqttClient.to(running!.protocols.get("mqtt")!.address)
    .connect(clientId, { acknowledges: false, properties: { sessionExpiryInterval: 0xffff_ffff } });
  site.defer(() => client.socket.destroy());
  await client.subscribe(filter);
  return client;
}

fault(
  "an MQTT client acknowledges nothing",
  stalled(/MQTT_gateway:? has 3 messages waiting, and has not moved/),
  async (site, isHealthy) => {
    const broker = await site.broker("broker-a", IMPATIENT, "mqttPort=0");
    await site.topic("sensors");
    await subscriber(site, broker, "gateway", "sensors/#");
    await (await subscriber(site, broker, "sleeper", "sensors/#")).disconnect();
    await isHealthy();
    await site.send("sensors", 3);
  },
);

fault("a shared MQTT subscription has a backlog and no subscriber", {
  codes: ["shareAbsent"],
  cause: /MQTT_workers:? has 3 messages waiting and no consumer/,
  remedy: /Start a subscriber/,
  alert: "RmqBacklogUnattended",
}, async (site, isHealthy) => {
  const broker = await site.broker("broker-a", IMPATIENT, "mqttPort=0");
  await site.topic("jobs");
  await (await subscriber(site, broker, "worker-1", "$share/workers/jobs/#")).disconnect();
  await isHealthy();
  await site.send("jobs", 3);
});

fault("messages are deleted for space before a shared MQTT subscription has got them", {
  codes: ["groupMissedDeleted"],
  cause: /MQTT_workers:? lost 4 unconsumed messages of jobs/,
  remedy: /Have them sent again/,
  alert: "RmqMessagesDeletedUnread",
}, async (site, isHealthy) => {
  const broker = await site.broker(
    "broker-a",
    "mqttPort=0",
    ...CLEANS_SOON,
    "deleteCommitLogFilesInterval=1",
  );
  await site.topic("jobs");
  await (await subscriber(site, broker, "worker-1", "$share/workers/jobs/#")).disconnect();
  await isHealthy();
  await site.send("jobs", 6, "x".repeat(LOG_FILE_BYTES * 0.4));
  broker.disk.usedPercent = 87;
  await eventually(async () => readdirSync(join(broker.store, "commitlog")).length === 1);
  broker.disk.usedPercent = 10;
});

fault(
  "a consumer of lite topics takes nothing",
  stalled(/agents:? has 2 messages waiting, and has not moved .* in a queue of chats/),
  async (site, isHealthy) => {
    const broker = await site.broker("broker-a", IMPATIENT, ...GRPC, ...LITE_TOPICS);
    const cluster = new Cluster(site.connection);
    site.defer(() => cluster.close());
    await createTopic(cluster.at(broker.address), "chats", "LITE", 1);
    await createLiteGroup(cluster.at(broker.address), "agents", "chats");
    const client = site.grpc(broker);
    const sync = (action: LiteSubscriptionAction, ...liteTopicSet: string[]) =>
      client.code("syncLiteSubscription", {
        action,
        topic: { name: "chats" },
        group: { name: "agents" },
        liteTopicSet,
      });
    await client.join("chats", "agents", ClientType.LITE_PUSH_CONSUMER);
    await sync(LiteSubscriptionAction.PARTIAL_ADD, "ann", "left");
    await client.send("chats", "hello", { liteTopic: "left" });
    await client.ack("agents", (await client.next("chats", "agents"))[0]);
    await sync(LiteSubscriptionAction.PARTIAL_REMOVE, "left");
    await client.send("chats", "for nobody", { liteTopic: "left" });
    await isHealthy();
    for (const body of ["a", "b"]) await client.send("chats", body, { liteTopic: "ann" });
  },
);

fault("a group has a backlog and no consumer", {
  codes: ["groupAbsent"],
  cause: /billing:? has 3 messages waiting and no consumer/,
  remedy: /Start a consumer/,
  alert: "RmqBacklogUnattended",
}, async (site, isHealthy) => {
  await site.broker("broker-a", IMPATIENT);
  await site.topic("orders");
  await site.absentGroup("billing", "orders");
  await isHealthy();
  await site.send("orders", 3);
});

fault("a group's tag matches nothing", {
  codes: ["groupFiltersAll"],
  cause: /gets nothing from orders: its filter `payed` matched none of 1,\d{3} messages/,
  remedy: /Compare the filter/,
  alert: "RmqGroupMisSubscribed",
}, async (site, isHealthy) => {
  await site.broker("broker-a", IMPATIENT);
  await site.topic("orders");
  await site.consumer("billing", { orders: "payed" });
  await site.rmq.ok("offset", "reset", "billing", "orders", "--to", "earliest", "--yes");
  await isHealthy();
  const watching = site.rmq.json("top", "-i", "1s");
  await site.send("orders", 1500);
  assert.equal((await watching).groups.find(({ group }) => group === "billing").outPerSecond, 0);
});

fault("the members of a group subscribe to different tags", {
  codes: ["groupSubscriptionsDiffer"],
  cause: /subscribe differently: orders:paid\|\|sent ≠ orders:paid/,
  remedy: /the same topics and filters/,
  alert: "RmqGroupMisSubscribed",
}, async (site, isHealthy) => {
  await site.broker("broker-a", IMPATIENT);
  await site.topic("orders");
  await site.consumer("billing", { orders: "paid || sent" });
  await site.consumer("billing", { orders: "sent||paid" });
  await isHealthy();
  await site.consumer("billing", { orders: "paid" });
});

fault("a group subscribes to a topic that does not exist", {
  codes: ["groupTopicUnknown"],
  cause: /audit:? subscribes to refnuds, which no registered broker has/,
  remedy: /Correct the name/,
  alert: "RmqGroupMisSubscribed",
}, async (site, isHealthy) => {
  await site.broker("broker-a", IMPATIENT);
  await site.broker("broker-b", IMPATIENT);
  await site.topic("orders");
  await site.rmq.ok("topic", "create", "refunds", "-b", "broker-b");
  await site.consumer("billing", { orders: "*", refunds: "*" });
  await isHealthy();
  await site.consumer("audit", { orders: "*", refnuds: "*" });
});

fault("dead letters grow", {
  codes: ["deadLettersGrow"],
  cause: /billing:? has 2 dead letters; the latest came/,
  remedy: /`rmq dlq resend billing --all`/,
  alert: "RmqDeadLetters",
}, async (site, isHealthy) => {
  await site.broker("broker-a");
  await site.topic("orders");
  const onMessages = () => Promise.reject(new Error("declined"));
  await site.consumer("billing", { orders: "*" }, { maxReconsumeTimes: 0, onMessages });
  await isHealthy();
  await site.send("orders", 2);
  await eventually(async () => (await site.rmq.json("group", "show", "billing")).dead === 2);
});

fault("a backlog is about to expire", {
  codes: ["groupNearExpiry"],
  cause: /billing:? is 61 h behind on orders; retention is 72 h/,
  remedy: /Raise the retention .* or fileReservedTime/,
  alert: "RmqBacklogNearExpiry",
}, async (site, isHealthy) => {
  const broker = await site.broker("broker-a");
  await site.topic("orders");
  await site.absentGroup("billing", "orders");
  await isHealthy();
  await site.send("orders", 3);
  broker.shiftMs = 61 * HOUR_MS;
});

/** Six messages in three log files. Of the first four, `billing` has finished one and `audit` all. */
async function withBacklog(site: Site, isHealthy: () => Promise<void>): Promise<SiteBroker> {
  const broker = await site.broker("broker-a", ...CLEANS_SOON, ...GRPC);
  await site.topic("orders");
  await isHealthy();
  // `billing` holds this one, which is therefore not lost.
  await site.send("orders", 1);
  await site.send("orders", 6, "x".repeat(LOG_FILE_BYTES * 0.4));
  await site.rmq.ok("group", "create", "audit");
  await site.rmq.ok("offset", "reset", "audit", "orders", "--to", "latest", "--yes");
  await site.absentGroup("billing", "orders");
  const client = site.grpc(broker);
  const take = async () =>
    (await client.next("orders", "billing", { batchSize: 1, invisibleDuration: durationFromMs(HOUR_MS) }))[0];
  await take();
  await client.ack("billing", await take());
  return broker;
}

fault("messages expire before a group has consumed them, and the broker restarts", {
  codes: ["groupMissedExpired"],
  cause: /billing:? lost 3 unconsumed messages of orders, which expired/,
  remedy: /raise fileReservedTime/,
  alert: "RmqMessagesDeletedUnread",
}, async (site, isHealthy) => {
  const broker = await withBacklog(site, isHealthy);
  const log = join(broker.store, "commitlog");
  const longAgo = new Date(Date.now() - 73 * HOUR_MS);
  for (const name of readdirSync(log)) utimesSync(join(log, name), longAgo, longAgo);
  broker.disk.usedPercent = 80;
  await eventually(async () => /lost 3/.test((await problems(site, "groupMissedExpired"))[0].finding));
  await broker.start();
});

fault("messages are deleted for space before a group has consumed them", {
  codes: ["groupMissedDeleted"],
  cause: /billing:? lost 3 unconsumed messages of orders, deleted \d+ s ago because the disk of broker-a/,
  remedy: /Add disk space/,
  alert: "RmqMessagesDeletedUnread",
}, async (site, isHealthy) => {
  const { disk } = await withBacklog(site, isHealthy);
  disk.usedPercent = 87;
  await eventually(async () =>
    /lost 3/.test((await problems(site, "brokerDiskFull", "groupMissedDeleted"))[1].finding)
  );
  disk.usedPercent = 10;
});

fault("0.3.0 has deleted delayed messages just before an upgrade", {
  codes: ["topicLostWaiting"],
  cause: /orders:? lost 1 delayed, timed or transactional message before delivery; broker-a deleted/,
  remedy: /Have them sent again/,
  alert: "RmqWaitingMessagesDeleted",
}, async (site, isHealthy) => {
  const broker = await site.broker("broker-a");
  await site.topic("orders");
  await isHealthy();
  const loss = {
    group: "",
    topic: "orders",
    cause: "deletedForSpace",
    totalCount: 1,
    recentCount: 1,
    lastMs: Date.now(),
  };
  writeFileSync(join(broker.store, "rmq", "deleted_unread.json"), JSON.stringify({ losses: [loss] }));
  await broker.start();
});
