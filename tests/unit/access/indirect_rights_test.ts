// SPDX-License-Identifier: Apache-2.0
/** Requests that reach further than their header says need the rights on all that they reach. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { SUPER_USER } from "../../../src/access/access.ts";
import { mirrorNeeds } from "../../../src/access/gate/mirror_needs.ts";
import { nameServerNeeds } from "../../../src/access/gate/needs.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { allow, CLOSED, pull, send, signed, withBroker } from "./closed_broker.ts";

test("only a super user reaches the bundles in a name server's KV table", () => {
  for (const name of ["GET_KV_CONFIG", "GET_KVLIST_BY_NAMESPACE", "PUT_KV_CONFIG", "DELETE_KV_CONFIG"]) {
    const needsOf = nameServerNeeds().get(RequestCode[name])!;
    assert.deepEqual(needsOf({ namespace: "RMQ_DEPLOYMENT" }, null), [SUPER_USER], name);
    assert.ok(!needsOf({ namespace: "ORDER_TOPIC_CONFIG" }, null).includes(SUPER_USER), name);
  }
});

test("mqadmin's clone copies only the retries of topics that the user may consume", () =>
  withBroker(CLOSED, async (broker) => {
    const onGroups = allow("Group:*", "Get", "Sub");
    await broker.addUser("stranger", onGroups);
    await broker.addUser("owner", onGroups, allow("Topic:orders", "Get", "Sub"));
    const commit = (consumerGroup: string, topic: string) => ({
      code: RequestCode.UPDATE_CONSUMER_OFFSET,
      fields: { consumerGroup, topic, queueId: "0", commitOffset: "0" },
    });
    for (const groupName of ["a", "stranger", "owner"]) {
      await broker.asRoot(RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, {}, { groupName });
    }
    const retry = send("%RETRY%a", { i: "UNIQ_KEY\x01A1\x02RETRY_TOPIC\x01orders\x02" });
    for (const request of [send("orders"), retry, commit("a", "orders"), commit("a", "%RETRY%a")]) {
      assert.equal(await broker.codeOf(signed("root", request)), 0);
    }
    const clonedFor = async (user: string) => {
      const connection = new MemoryConnection({ remote: "10.0.0.1:5000" });
      const stats = { code: RequestCode.GET_CONSUME_STATS, fields: { consumerGroup: "a" } };
      for (const request of [stats, commit(user, "%RETRY%a")]) {
        await broker.ask(signed(user, request), connection);
      }
      const end = { code: RequestCode.GET_MAX_OFFSET, fields: { topic: `%RETRY%${user}`, queueId: "0" } };
      return (await broker.ask(signed("root", end))).fields!.offset;
    };
    assert.deepEqual([await clonedFor("stranger"), await clonedFor("owner")], ["0", "1"]);
  }));

test("a mirrored record needs the rights that its send would", () =>
  withBroker(CLOSED, async (broker) => {
    const namesFor = async (topic: string, properties: string, sentTo = topic) => {
      await broker.ask(signed("root", send(sentTo, { i: `UNIQ_KEY\x01A1\x02${properties}` })));
      const { body } = await broker.ask(signed("root", pull("reader", topic)));
      const needs = mirrorNeeds("c", () => false).APPEND_MIRRORED!({ topic }, Buffer.concat(body!));
      return needs.map(({ name }) => name);
    };
    assert.ok((await namesFor("SCHEDULE_TOPIC_XXXX", "DELAY\x011\x02", "payments")).includes("payments"));
    assert.ok((await namesFor("%RETRY%g", "RETRY_TOPIC\x01salaries\x02")).includes("salaries"));
    assert.ok((await namesFor("mqtt", "INNER_MQTT_TOPIC\x01doors/1\x02")).includes("doors"));
  }));
