// SPDX-License-Identifier: Apache-2.0
/** The default topic opens no way to or from a topic that a user's rules don't cover. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { putTopic, topicConfigs } from "../../../src/requests/topics.ts";
import { Producer } from "../../../src/client/mod.ts";
import { Reason } from "../../../src/mqtt/wire/reasons.ts";
import { topicConfig } from "../../../src/protocol/bodies/topic_config.ts";
import { message, sign, TestClient } from "../grpc/client.ts";
import { until } from "../../harness/until.ts";
import { numbered, will } from "./client.ts";
import { addUser, CLOSED, PASSWORD, PATIENT, withCluster } from "./served.ts";

const DEFAULT = "MQTT_DEFAULT";
const NO_CREATION = [...CLOSED, "autoCreateTopicEnable=false"];

test(
  "a device needs both topics to publish, and its first level to receive",
  PATIENT,
  () =>
    withCluster(NO_CREATION, async ({ admin, open }) => {
      await putTopic(admin, topicConfig(DEFAULT));
      const connect = async (name: string, ...rights: string[]) =>
        await open(name, { ...await addUser(admin, name, ...rights), ...will(`${name}/online`, "will") });
      const bySlash = await connect("d1", "Allow Pub,Sub Topic:%c/*");
      const byBoth = await connect("d2", "Allow Pub,Sub Topic:d2", `Allow Pub Topic:${DEFAULT}`);
      const byName = await connect("d3", "Allow Pub,Sub Topic:d3");
      const watcher = await connect("watcher", "Allow Pub,Sub Topic:*", "Deny Sub Topic:d2");
      const ofDefault = await open("other", await addUser(admin, "other", `Allow Pub,Sub Topic:${DEFAULT}`));
      assert.equal(await ofDefault.subscribe("d1/#"), Reason.not_authorized);
      assert.equal(await ofDefault.publish("d1/x", "forged"), Reason.not_authorized);
      await watcher.subscribe("#");
      await byBoth.subscribe("d2/#");
      assert.equal(await byName.publish("d3/x", "d3"), Reason.not_authorized);
      await byName.disconnect({ reasonCode: 4 });
      assert.equal(await byBoth.publish("d2/x", "d2", { retain: true }), 0);
      await watcher.subscribe("+/x");
      assert.equal(await bySlash.publish("d1/x", "d1"), 0);
      await bySlash.disconnect({ reasonCode: 4 });
      assert.deepEqual(await watcher.received(2), ["d1", "will"]);
      assert.deepEqual(await byBoth.received(1), ["d2"]);
    }),
);

test(
  "a producer needs the right to the MQTT topic that it states",
  PATIENT,
  () =>
    withCluster([...NO_CREATION, "grpcServerPort=0"], async ({ cluster, admin, open }) => {
      await putTopic(admin, topicConfig(DEFAULT));
      const watcher = await open("watcher", await addUser(admin, "watcher", "Allow Sub Topic:*"));
      await watcher.subscribe("#");
      await addUser(
        admin,
        "service",
        `Allow Pub Topic:${DEFAULT}`,
        "Allow Pub Topic:d*",
        "Deny Pub Topic:d1/firmware",
      );
      const credentials = { accessKey: "service", secretKey: PASSWORD };
      const producer = new Producer({
        nameServers: cluster.nameServer.address,
        group: "service",
        credentials,
        timeoutMs: 60_000,
      });
      const grpc = sign(new TestClient(`http://${cluster.broker.grpcAddress}`), "service", PASSWORD);
      const to = (topic: string) => ({ topic: DEFAULT, body: "x", properties: { INNER_MQTT_TOPIC: topic } });
      const sendByGrpc = (topic: string) =>
        grpc.code("sendMessage", {
          messages: [message(DEFAULT, "x", {}, { userProperties: to(topic).properties })],
        });
      try {
        // The later sends of a connection may take the fast path.
        for (const topic of ["d1/a", "d1/b"]) await producer.send(to(topic));
        for (const topic of ["e1/a", "d1/firmware"]) {
          await assert.rejects(producer.send(to(topic)), /no permission/i);
          await assert.rejects(
            producer.sendBatch([to(topic), to(topic)]),
            /a batch can't name an MQTT topic/,
          );
          assert.equal(await sendByGrpc(topic), "UNAUTHORIZED");
        }
        assert.equal(await sendByGrpc("d1/c"), "OK");
      } finally {
        producer.stop();
        grpc.close();
      }
      await until(() => watcher.messages.at(-1)?.topic === "d1/c");
      assert.deepEqual(watcher.messages.map(({ topic }) => topic), ["d1/a", "d1/b", "d1/c"]);
    }),
);

for (const [pairs, count] of [[[], 70], [["mqttMaxCreatedTopics=2"], 2]] as const) {
  test(
    `with access control and ${pairs[0] ?? "no limit set"}, 70 devices get ${count} topics`,
    PATIENT,
    () =>
      withCluster([...CLOSED, ...pairs], async ({ admin, open }) => {
        const client = await open("c", await addUser(admin, "fleet", "Allow Pub Topic:*"));
        const ids = numbered(70, "d");
        for (const id of ids) assert.equal(await client.publish(`${id}/x`, "x"), 0);
        const topics = await topicConfigs(admin);
        assert.deepEqual(ids.filter((id) => topics.has(id)), ids.slice(0, count));
      }),
  );
}
