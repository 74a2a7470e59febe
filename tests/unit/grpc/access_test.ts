// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { ask } from "../../../src/requests/ask.ts";
import { onlineGroup } from "../../../src/requests/groups.ts";
import { createUser, putRules } from "../../../src/admin/users.ts";
import { Code, MessageType } from "../../../src/grpc/generated/definition_pb.ts";
import { PROPERTIES, send } from "../access/closed_broker.ts";
import { until } from "../../harness/until.ts";
import { frame, message, METHODS, receiveRequest, sign, type TestClient } from "./client.ts";
import { ACCESS_CONTROL, createTopic, grpcTest, ROOT } from "./world.ts";

const PASSWORD = "a-password-for-tests";
const UNARY = Object.keys(METHODS).filter((name) =>
  !/telemetry|pull|Offset/.test(name)
) as (keyof typeof METHODS)[];
const WITHOUT_TOPIC = ["heartbeat", "notifyClientTermination"];
const WITHOUT_GROUP = ["queryRoute", "sendMessage", "endTransaction", "recallMessage"];
const PAIRS = Object.entries(ACCESS_CONTROL).map((pair) => pair.join("="));

/** The methods that get past access control, given a request with the fields of all of them. */
async function allowed(client: TestClient, name: string, group: string): Promise<string[]> {
  const request = {
    ...receiveRequest(name, group),
    topic: { name },
    messages: [message(name, "x")],
    entries: [{}],
    invisibleDuration: durationFromMs(60_000),
  };
  const codes = await Promise.all(UNARY.map((method) => client.code(method, request)));
  const { responses: [{ status }] } = await client.join(name, group);
  return [
    ...UNARY.filter((_, at) => codes[at] !== "UNAUTHORIZED"),
    ...status.code === Code.UNAUTHORIZED ? [] : ["telemetry"],
  ];
}

grpcTest(
  "every call needs a valid signature and the rights for its topic and group",
  PAIRS,
  async ({ admin, connect }) => {
    for (const topic of ["t", "read-only", "secret"]) await createTopic(admin, topic);
    await createUser(admin, { username: "app", password: PASSWORD });
    const rights = { "Topic:t": ["Pub", "Sub"], "Topic:read-only": ["Sub"], "Group:g": ["Sub"] } as const;
    const rules = Object.entries(rights).map((
      [resource, actions],
    ) => ({ policyType: "Custom", resource, actions, sourceIps: [], decision: "Allow" } as const));
    await putRules(admin, { username: "app", rules });
    const app = () => sign(connect(), "app", PASSWORD);
    const all = [...UNARY, "telemetry"];
    assert.deepEqual(await allowed(app(), "t", "g"), all);
    assert.deepEqual(
      await allowed(app(), "read-only", "g"),
      all.filter((one) => !/^(send|end|recall)/.test(one)),
    );
    assert.deepEqual(await allowed(app(), "secret", "g"), WITHOUT_TOPIC);
    assert.deepEqual(await allowed(app(), "t", "other"), WITHOUT_GROUP);
    assert.match(await (await app().join("read-only")).ended, /^16 /);

    const root = sign(connect(), ROOT.accessKey, ROOT.secretKey);
    await root.join("secret", "other");
    const sameId = app();
    sameId.headers["x-mq-client-id"] = root.headers["x-mq-client-id"];
    assert.equal(await sameId.code("notifyClientTermination", {}), "OK");
    assert.notEqual(await onlineGroup(admin, "other"), undefined);

    const proven = app();
    assert.deepEqual(await allowed(proven, "t", "g"), all);
    proven.headers["x-mq-date-time"] = "20260101T000001Z";
    assert.deepEqual(await allowed(proven, "t", "g"), [], "a signature holds only for its date");
    assert.deepEqual(await allowed(sign(proven, "app", "wrong"), "t", "g"), []);

    assert.deepEqual(await allowed(connect(), "t", "g"), []);
    assert.deepEqual(await allowed(sign(connect(), "app", "wrong"), "t", "g"), []);
  },
);

grpcTest(
  "incomplete requests of strangers do not use the memory of admitted clients",
  [...PAIRS, "grpcMaxInboundMessageSize=2097152"],
  async ({ admin, connect }) => {
    await createTopic(admin, "t");
    const root = sign(connect(), ROOT.accessKey, ROOT.secretKey);
    await root.send("t", "first");
    const stranger = connect();
    const incomplete = frame(new Uint8Array(1 << 20)).subarray(0, -1);
    const endings: string[] = [];
    // Fills their 18 MiB one call at a time, which leaves less than the send below needs.
    for (let count = 0; count < 20 && endings.length === 0; count++) {
      const { stream } = stranger.open(METHODS.sendMessage);
      stream.on("response", (fields) => endings.push(String(fields["grpc-message"])));
      await new Promise((resolve) => stream.on("response", resolve).write(incomplete, resolve));
    }
    await until(() => endings.length > 0);
    assert.match(endings[0], /too many incomplete requests/);
    await root.send("t", "x".repeat(2_000_000));
  },
);

grpcTest("a large send of a stranger is refused before it is decoded", PAIRS, async ({ connect }) => {
  const call = connect().open(METHODS.sendMessage);
  call.stream.end(frame(new Uint8Array(2 << 20).fill(0xff)));
  await call.ended;
  assert.equal(call.responses[0].status.code, Code.UNAUTHORIZED);
});

grpcTest(
  "a producer's session ends with its right for a topic that it did not declare",
  PAIRS,
  async (world) => {
    const { admin, connect } = world;
    await createTopic(admin, "t", "TRANSACTION");
    await createUser(admin, { username: "app", password: PASSWORD });
    const decide = (resource: string, decision: "Allow" | "Deny") =>
      putRules(admin, {
        username: "app",
        rules: [{ policyType: "Custom", resource, actions: ["Pub"], sourceIps: [], decision }],
      });
    await decide("Topic:*", "Allow");
    const client = sign(connect(), "app", PASSWORD);
    const stream = await client.join("declared");
    await client.send("t", "x", { messageType: MessageType.TRANSACTION });
    assert.equal(await client.code("heartbeat", {}), "OK");
    // Transaction checks would show it the messages of other producers.
    await decide("Topic:t", "Deny");
    assert.match(await stream.ended, /^16 /);
  },
);

grpcTest(
  "a producer does not use up the transaction checks of a group that is named like its topic",
  [...PAIRS, "transactionTimeOut=100", "transactionCheckInterval=1000"],
  async ({ admin, connect }) => {
    for (const topic of ["pg", "secret"]) await createTopic(admin, topic, "TRANSACTION");
    const client = sign(connect(), ROOT.accessKey, ROOT.secretKey);
    const { responses } = await client.join("pg");
    const half = send("secret", { i: `${PROPERTIES}TRAN_MSG\x01true\x02PGROUP\x01pg\x02` });
    await ask(admin, half.code, half.fields!, half.body!);
    await client.send("pg", "own", { messageType: MessageType.TRANSACTION });
    await until(() => responses.length > 1);
    // Each check stores a copy, so the first copy follows the two half messages.
    assert.match(responses[1].command.value.transactionId, /^2-/);
  },
);
