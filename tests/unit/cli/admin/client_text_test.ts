// SPDX-License-Identifier: Apache-2.0
/** What a client chooses reaches the output of commands as text, and reading it needs no more than `Sub`. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { ask } from "../../../../src/requests/ask.ts";
import { createUser, putRules } from "../../../../src/admin/users.ts";
import { encodeJson } from "../../../../src/protocol/java_json.ts";
import { encodeProperties } from "../../../../src/protocol/message/properties.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { allow, passwordOf, send } from "../../access/closed_broker.ts";
import { encoded, RawClient } from "../../amqp/raw_client.ts";
import { ACCESS_CONTROL, createTopic, grpcTest } from "../../grpc/world.ts";
import { Client, KEPT } from "../../mqtt/client.ts";
import { Rmq } from "./rmq.ts";

const TEXT = "x\x1b[8m\u009b\u202e\x07\r\nforged";
const UNSAFE = /(?![\n\t])[\p{Cc}\p{Bidi_Control}]/u;

grpcTest("no field of a message or a client controls the terminal", [], async ({ admin, cluster }) => {
  await createTopic(admin, "t");
  const properties = new Map([["KEYS", `k ${TEXT}`], ["TAGS", TEXT], ["UNIQ_KEY", TEXT], [TEXT, TEXT]]);
  const { code, fields, body } = send("t", { a: TEXT, i: encodeProperties(properties) }, Buffer.from(TEXT));
  await ask(admin, code, fields!, body);
  const consumer = {
    groupName: "g",
    subscriptionDataSet: [{ topic: "t", subString: TEXT }, { topic: TEXT }],
  };
  const heartbeat = { clientID: TEXT, consumerDataSet: [consumer], producerDataSet: [{ groupName: TEXT }] };
  await ask(admin, RequestCode.HEART_BEAT, {}, encodeJson(heartbeat));
  await createUser(admin, { username: TEXT, password: TEXT });

  const rmq = new Rmq(cluster.nameServer.address);
  const commands = ["message find t k", "message at t 0 0", "group members g", "group show g", "user list"];
  for (const args of commands.map((command) => command.split(" "))) {
    for (const more of [[], ["--json"]]) {
      const { out, err } = await rmq.run([...args, ...more]);
      assert.notEqual(out, "", err);
      assert.doesNotMatch(out + err, UNSAFE, args.join(" "));
      // Only a body is shown with its lines.
      if (args[1] !== "at") assert.doesNotMatch(out + err, /^forged/m, args.join(" "));
    }
  }
  assert.equal((await rmq.json("message", "at", "t", "0", "0")).body, TEXT);
  assert.equal(await rmq.ok("message", "at", "t", "0", "0", "--body"), TEXT);
});

grpcTest("nor does a field of an MQTT, JMS or gRPC client", ["mqttPort=0", "amqpPort=0"], async (world) => {
  const { cluster, defer } = world;
  const addressOf = (protocol: string) => cluster.broker.protocols.get(protocol)!.address;
  await createTopic(world.admin, "t");
  const device = await Client.to(addressOf("mqtt")).connect(TEXT, { ...KEPT, username: TEXT });
  defer(() => device.socket.destroy());
  // Topics and properties may have no control character, but may reorder text.
  const properties = { userProperties: { "\u202e": "\u202e" }, contentType: "\u202e" };
  assert.equal(await device.subscribe("t/\u202e"), 1);
  assert.equal(await device.publish("t/\u202e", TEXT, { properties }), 0);
  const jms = new RawClient(addressOf("amqp"));
  defer(() => jms.socket.destroy());
  await jms.begin({ container_id: TEXT, properties: { product: TEXT, version: TEXT } }).producer(0, "t");
  jms.transfer(
    0,
    encoded({ body: TEXT, subject: TEXT, correlation_id: TEXT, application_properties: { a: TEXT } }),
  );
  assert.equal(await jms.outcome(), "accepted");
  Object.assign(world.client.headers, { "x-mq-client-id": "x\u009b", "x-mq-client-version": "x\u009b" });
  await world.client.send("t", TEXT, { tag: "\u202e", keys: ["\u202e"] }, {
    userProperties: { a: "\u202e" },
  });

  const rmq = new Rmq(cluster.nameServer.address);
  for (const args of [["client", "list"], ["mqtt", "sessions"], ["message", "tail", "t"]]) {
    for (const more of [[], ["--json"]]) {
      const { out, err } = await rmq.run([...args, ...more]);
      assert.match(out, /\\u202e/, err);
      assert.doesNotMatch(out + err, UNSAFE, args.join(" "));
      assert.doesNotMatch(out + err, /^forged/m, args.join(" "));
    }
  }
});

grpcTest(
  "finding a message needs only Sub",
  Object.entries(ACCESS_CONTROL).map((pair) => pair.join("=")),
  async ({ admin, cluster }) => {
    await createTopic(admin, "t");
    const { code, fields, body } = send("t", { i: "KEYS\x01k\x02UNIQ_KEY\x01AC110001\x02" });
    await ask(admin, code, fields!, body);
    await createUser(admin, { username: "app", password: passwordOf("app") });
    await putRules(admin, { username: "app", rules: [allow("Topic:t", "Sub")] });
    const secretFile = join(cluster.directory, "secret");
    writeFileSync(secretFile, passwordOf("app"));
    const keys = ["--access-key", "app", "--secret-key-file", secretFile];
    for (const args of [["find", "t", "k"], ["get", "AC110001", "-t", "t"]]) {
      assert.match(await new Rmq(cluster.nameServer.address).ok("message", ...args, ...keys), /hello/);
    }
  },
);
