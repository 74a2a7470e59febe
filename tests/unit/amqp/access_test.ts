// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { once } from "node:events";
import { ask } from "../../../src/requests/ask.ts";
import { createUser, deleteRules, putRules, updateUser } from "../../../src/admin/users.ts";
import { allow, deny, send } from "../access/closed_broker.ts";
import { ACCESS_CONTROL, createTopic, ROOT, startWorld } from "../grpc/world.ts";
import { until } from "../../harness/until.ts";
import { amqpTest, type Client } from "./world.ts";

const PAIRS = Object.entries(ACCESS_CONTROL).map((pair) => pair.join("="));
const APP = { username: "app", password: "a-password-for-tests" };

amqpTest(
  "a connection needs a login, and its links their rights, for as long as it lasts",
  PAIRS,
  async (world) => {
    const { admin, connect, raw } = world;
    await createUser(admin, APP);
    const rights = { "Topic:t": ["Pub", "Sub"], "Topic:read": ["Sub"], "Group:JMS_t": ["Sub"] } as const;
    const rules = Object.entries(rights).map(([resource, actions]) =>
      ({ policyType: "Custom", resource, actions, sourceIps: [], decision: "Allow" }) as const
    );
    await putRules(admin, { username: "app", rules });
    for (
      const login of [{ ...APP, password: "wrong" }, { ...APP, username: "nobody" }, {
        username: "anonymous",
      }]
    ) {
      assert.match(await connect(login).ended, /amqp:unauthorized-access/);
    }
    // Frames that follow an open without SASL must not be served.
    const stranger = raw().begin().consumer(0, "t", 1);
    assert.match(await stranger.closeError(), /amqp:unauthorized-access/);
    assert.deepEqual(stranger.frames.map(({ name }) => name), ["open"]);

    const app = connect(APP);
    await app.send("t", { user_id: "root", body: "forged" }, { user_id: "app", body: "own" });
    const { got, bodies } = await app.receive("t");
    await bodies(2);
    assert.deepEqual(got.map(({ message }) => message.user_id?.toString()), [undefined, "app"]);
    await app.receive({ address: "read", capabilities: ["topic"] });
    await assert.rejects(app.receive("read"), /unauthorized-access .*Group:JMS_read/);
    await assert.rejects(
      app.receive({ address: "read", durable: 2, capabilities: ["topic"] }),
      /unauthorized-access .*Group:JMS\|/,
    );
    await assert.rejects(
      app.receive({ address: "JMS_TEMPORARY", capabilities: ["topic"] }),
      /unauthorized-access/,
    );
    await assert.rejects(app.send("read", {}), /unauthorized-access .*Topic:read/);
    assert.match((await app.send(undefined, { to: "read" }))[0], /unauthorized-access/);
    const replies = await app.receive({ dynamic: true });
    await connect({ username: ROOT.accessKey, password: ROOT.secretKey }).send(replies.link.source.address, {
      body: "reply",
    });
    assert.deepEqual(await replies.bodies(1), ["reply"]);

    const idle = connect(APP);
    await once(idle.connection, "connection_open");
    await deleteRules(admin, "app", "Group:JMS_t");
    assert.match(await app.ended, /unauthorized-access .*Group:JMS_t/);
    assert.deepEqual(await idle.send("t", { body: "still allowed" }), ["accepted"]);
    await updateUser(admin, { ...APP, password: "another-password-for-tests" });
    assert.match(await idle.ended, /unauthorized-access/);
  },
);

amqpTest("enforcing TLS closes plain connections", ["tls.server.mode=enforcing"], async ({ connect }) => {
  assert.equal(await connect().ended, "");
  const secure = connect({ transport: "tls", rejectUnauthorized: false, servername: "localhost" });
  await secure.send("q", { body: "x".repeat(1 << 20) });
  assert.equal((await (await secure.receive("q")).bodies(1))[0].length, 1 << 20);
});

amqpTest(
  "replacing a durable subscription needs the right to its topic",
  PAIRS,
  async ({ admin, connect }) => {
    await createUser(admin, APP);
    const rules = ["Topic:own", "Group:JMS*"].map((resource) =>
      ({ policyType: "Custom", resource, actions: ["Sub"], sourceIps: [], decision: "Allow" }) as const
    );
    await putRules(admin, { username: "app", rules });
    const subscribe = (client: Client, address: string) =>
      client.receive({ address, durable: 2, capabilities: ["topic", "shared", "global"] }, { name: "audit" });
    const root = connect({ username: ROOT.accessKey, password: ROOT.secretKey });
    const { link } = await subscribe(root, "payments");
    link.detach();
    await once(link, "receiver_close");
    await root.send("payments", { body: "kept" });
    await assert.rejects(subscribe(connect(APP), "own"), /unauthorized-access .*Topic:payments/);
    const again = await subscribe(
      connect({ username: ROOT.accessKey, password: ROOT.secretKey }),
      "payments",
    );
    assert.deepEqual(await again.bodies(1), ["kept"]);
  },
);

amqpTest("only the right on its group lets users share a subscription", PAIRS, async ({ admin, connect }) => {
  for (const username of ["team", "colleague", "eve", "mallory"]) {
    await createUser(admin, { ...APP, username });
    const ofGroup = username === "team" || username === "colleague" ? [allow("Group:JMS||work", "Sub")] : [];
    await putRules(admin, { username, rules: [allow("Topic:t", "Pub", "Sub"), ...ofGroup] });
  }
  const subscribe = (username: string) =>
    connect({ ...APP, username }).receive({ address: "t", capabilities: ["topic", "shared", "global"] }, {
      name: "work",
    });
  const squatter = await subscribe("eve");
  await assert.rejects(subscribe("mallory"), /unauthorized-access .*Group:JMS\|\|work/);
  const team = await subscribe("team");
  await assert.rejects(subscribe("eve"), /unauthorized-access/);
  await connect({ ...APP, username: "team" }).send("t", { body: "1" }, { body: "2" });
  for (const subscriber of [team, squatter]) assert.equal((await subscriber.bodies(2)).length, 2);
  await subscribe("colleague");
});

amqpTest("a dead letter needs the right on its own topic", PAIRS, async ({ admin, connect }) => {
  await createUser(admin, APP);
  await putRules(admin, { username: "app", rules: [allow("*", "Sub"), deny("Topic:secret", "All")] });
  await createTopic(admin, "%DLQ%g");
  for (const topic of ["a", "secret", "b"]) {
    const { code, fields, body } = send(
      "%DLQ%g",
      { i: `RETRY_TOPIC\x01${topic}\x02` },
      new TextEncoder().encode(topic),
    );
    await ask(admin, code, fields!, body);
  }
  // A browser's drain must outlast the check.
  const browser = await connect(APP).receive({ address: "%DLQ%g", distribution_mode: "copy" }, {
    credit_window: 0,
  });
  browser.link.drain = true;
  browser.link.add_credit(1);
  await browser.bodies(1);
  const { got, link } = await connect(APP).receive("%DLQ%g");
  await until(() => got.length === 2 || link.error !== undefined);
  assert.equal(link.error?.description, undefined);
  const root = await connect({ username: ROOT.accessKey, password: ROOT.secretKey }).receive("%DLQ%g");
  assert.deepEqual(await root.bodies(1), ["secret"]);
  assert.equal(got.length, 2);
});

amqpTest(
  "a user without a rule has no selectors and no temporary destinations",
  PAIRS,
  async ({ admin, connect }) => {
    await createUser(admin, APP);
    await assert.rejects(connect(APP).receive({ dynamic: true }), /unauthorized-access/);
  },
);

amqpTest("a dry run lends the broker's user to no client that it would refuse", [
  ...PAIRS,
  "accessDryRun=true",
], async (a) => {
  const b = await startWorld(
    a.defer,
    `namesrvAddr=${a.cluster.nameServer.address}`,
    "brokerName=broker-b",
    ...PAIRS,
  );
  await createTopic(b.admin, "t");
  const root = a.connect({ username: ROOT.accessKey, password: ROOT.secretKey });
  assert.deepEqual(await root.send("t", { body: "from a user" }), ["accepted"]);
  assert.notDeepEqual(await a.connect().send("t", { body: "from a stranger" }), ["accepted"]);
});
