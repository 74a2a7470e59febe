// SPDX-License-Identifier: Apache-2.0
/** A name server that removes the topics missing from a registration never removes one that exists. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { adminPeer, ask } from "../../../../src/requests/ask.ts";
import { NameServerApi } from "../../../../src/requests/name_server_api.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { createTopic } from "../../grpc/world.ts";
import { startTestCluster } from "../../../harness/cluster.ts";
import { eventually } from "../../../harness/until.ts";
import { broker, MemoryNameServer, topics } from "../../namesrv/memory_name_server.ts";

const TIMEOUT_MS = 60_000;

test("switching enableSingleTopicRegister and deleteTopicWithBrokerRegistration drops no route", async () => {
  const cluster = await startTestCluster();
  const client = new RemotingClient();
  try {
    const admin = adminPeer(client, cluster.broker.address, TIMEOUT_MS);
    const connection = await client.connection(cluster.nameServer.address);
    const nameServer = new NameServerApi(connection, TIMEOUT_MS);
    const configure = async (text: string) => {
      const request = { code: RequestCode.UPDATE_BROKER_CONFIG, body: Buffer.from(text) };
      const { code, remark } = await client.request(cluster.broker.address, request, TIMEOUT_MS);
      assert.deepEqual([code, remark], [0, null], "the key applies without a restart");
    };
    await eventually(async () => (await nameServer.topics()).length > 0);
    const expected = await nameServer.topics();
    for (const [single, deletes] of [[true, true], [false, true], [false, false], [true, false]]) {
      await configure(`enableSingleTopicRegister=${single}`);
      await nameServer.updateConfig(`deleteTopicWithBrokerRegistration=${deletes}`);
      const topic = `T_${single}_${deletes}`;
      await createTopic(admin, topic);
      await eventually(async () => await nameServer.topicRoute(topic) !== undefined);
      expected.push(topic);
      assert.deepEqual((await nameServer.topics()).sort(), expected.sort());
    }

    await nameServer.updateConfig("deleteTopicWithBrokerRegistration=true");
    await ask(admin, RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T_true_true" });
    // A change of permission causes a full registration.
    await configure("brokerPermission=4");
    await eventually(async () => await nameServer.topicRoute("T_true_true") === undefined);
    assert.equal((await nameServer.topics()).length, expected.length - 1);
  } finally {
    client.close();
    await cluster.stop();
  }
});

test("a registration of some topics removes no others, whether it says so or comes from Apache", async () => {
  const server = new MemoryNameServer({ deleteTopicsByRegistration: true });
  try {
    const api = server.api();
    const builtIn = ["OFFSET_MOVED_EVENT", "SELF_TEST_TOPIC"];
    await api.registerBroker(broker("a"), topics(...builtIn, "x", "y"));
    await api.registerBroker(broker("a"), topics("z"));
    await api.registerBroker({ ...broker("a"), partial: true }, topics(...builtIn));
    assert.deepEqual((await api.topics()).sort(), [...builtIn, "x", "y", "z"]);
    await api.registerBroker(broker("a"), topics(...builtIn, "z"));
    assert.deepEqual((await api.topics()).sort(), [...builtIn, "z"]);
  } finally {
    server.remove();
  }
});
