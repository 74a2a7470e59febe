// SPDX-License-Identifier: Apache-2.0
/** Disabling, deleting and revoking also end what was admitted before. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type AdminPeer, ask } from "../../../src/requests/ask.ts";
import { createUser, deleteUser, putRules, updateUser } from "../../../src/admin/users.ts";
import { aclToJson } from "../../../src/protocol/bodies/users.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { message, METHODS, receiveRequest, sign } from "../grpc/client.ts";
import { ACCESS_CONTROL, createTopic, grpcTest, ROOT } from "../grpc/world.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { eventually, until } from "../../harness/until.ts";
import { openProxy } from "../proxy/open_proxy.ts";
import { allow, CLOSED, deny, passwordOf, pop, pull, send, signed, withBroker } from "./closed_broker.ts";

const RULES = [allow("Topic:*", "Pub", "Sub"), allow("Group:*", "Sub")];
const PAIRS = Object.entries(ACCESS_CONTROL).map((pair) => pair.join("="));
const LONG_POLLS = {
  pull: pull("g", "t", { queueOffset: "1", sysFlag: "6", suspendTimeoutMillis: "15000" }),
  pop: pop("g", "t", { initMode: "1", pollTime: "15000" }),
};

for (const [name, poll] of Object.entries(LONG_POLLS)) {
  test(`a waiting ${name} ends with its rule, and not with another change`, () =>
    withBroker([...CLOSED, "timerWheelEnable=true"], async (broker) => {
      await broker.addUser("eve", ...RULES);
      await broker.ask(signed("root", send("t")));
      const connection = new MemoryConnection();
      const fields = { ...poll.fields, bornTime: String(broker.clock.nowMs()) };
      if (name === "pop") await broker.ask(signed("eve", pop("g", "t")));
      const answer = broker.ask(signed("eve", { ...poll, fields }), connection);
      await broker.addUser("other");
      assert.ok(!connection.closed);
      await broker.asRoot(
        RequestCode.AUTH_CREATE_ACL,
        {},
        aclToJson({ username: "eve", rules: [deny("Topic:t", "Sub")] }),
      );
      assert.equal((await answer).code, 16);
      await until(() => connection.closed);
    }));
}

test("a consumer leaves its group with its right", () =>
  withBroker([...CLOSED, "timerWheelEnable=true"], async (broker) => {
    await broker.addUser("eve", ...RULES);
    const connection = new MemoryConnection();
    const body = encodeJson({ clientID: "c", consumerDataSet: [{ groupName: "g" }] });
    await broker.ask(signed("eve", { code: RequestCode.HEART_BEAT, body }), connection);
    await broker.asRoot(RequestCode.AUTH_DELETE_ACL, { subject: "User:eve" });
    await until(() => connection.closed);
  }));

const CHANGES: Record<string, (admin: AdminPeer, username: string) => Promise<unknown>> = {
  disabled: (admin, username) => updateUser(admin, { username, userStatus: "disable" }),
  deleted: (admin, username) => deleteUser(admin, username),
  revoked: (admin, username) => putRules(admin, { username, rules: [deny("Topic:t", "All")] }),
  renewed: (admin, username) => updateUser(admin, { username, password: "another password" }),
};

for (const way of ["directly", "through a proxy"]) {
  grpcTest(`waiting receives and telemetry streams end with their rights, ${way}`, PAIRS, async (world) => {
    const { admin } = world;
    await createTopic(admin, "t");
    for (const username of Object.keys(CHANGES)) {
      await createUser(admin, { username, password: passwordOf(username) });
      await putRules(admin, { username, rules: RULES });
    }
    const { connect } = way === "directly" ? world : await openProxy(world, ...PAIRS);
    await Promise.all(
      Object.entries(CHANGES).map(async ([username, change]) => {
        const client = sign(connect(), username, passwordOf(username));
        const receive = client.open(METHODS.receiveMessage);
        receive.write(receiveRequest("t", "g", { longPollingTimeout: durationFromMs(20_000) }));
        receive.stream.end();
        const telemetry = await client.join("t");
        await change(admin, username);
        assert.match(await telemetry.ended, /^16 /);
        await receive.ended;
        assert.match(receive.responses[0].content.value.message, /^User:|signature/);
      }),
    );
  });

  grpcTest(`gRPC clients need the right on the topic of a copy, ${way}`, PAIRS, async (world) => {
    const { admin } = world;
    for (const topic of ["t", "%DLQ%g", "%RETRY%JMS_t_t"]) await createTopic(admin, topic);
    await createUser(admin, { username: "eve", password: passwordOf("eve") });
    await putRules(admin, { username: "eve", rules: [...RULES, deny("Topic:t", "All")] });
    const letter = send("%DLQ%g", { i: "RETRY_TOPIC\x01%RETRY%g_t\x02" });
    await ask(admin, letter.code, letter.fields!, letter.body!);
    const { connect } = way === "directly" ? world : await openProxy(world, ...PAIRS);
    const eve = sign(connect(), "eve", passwordOf("eve"));
    assert.equal(
      await eve.code("sendMessage", { messages: [message("%RETRY%JMS_t_t", "x")] }),
      "UNAUTHORIZED",
    );
    for (const topic of ["%DLQ%g", "%RETRY%JMS_t_t"]) {
      assert.equal(await eve.code("receiveMessage", receiveRequest(topic, "reader")), "UNAUTHORIZED");
    }
    const root = sign(connect(), ROOT.accessKey, ROOT.secretKey);
    await eventually(async () => (await root.receive("%DLQ%g", "reader")).length === 1);

    const readable = send("%DLQ%g", { i: "RETRY_TOPIC\x01u\x02" });
    await ask(admin, readable.code, readable.fields!, readable.body!);
    assert.equal((await eve.receive("%DLQ%g", "batches")).length, 1);
    const single = { ...receiveRequest("%DLQ%g", "singles"), batchSize: 1 };
    assert.equal(await eve.code("receiveMessage", single), "UNAUTHORIZED");
    assert.equal(await eve.code("receiveMessage", single), "OK");
  });
}
