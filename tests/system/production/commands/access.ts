// SPDX-License-Identifier: Apache-2.0
/** Commands about clients, users, rules and quotas. */
import assert from "node:assert/strict";
import { eventually, until } from "../../../harness/until.ts";
import { adminOnly, type Cases, pluck, type Trial } from "../trial.ts";

/** Each version of a user, with the number of servers that have it. */
export async function copiesOf(t: Trial, user: string): Promise<[status: string, servers: number][]> {
  const { users } = await t.admin("user list");
  return users.filter(({ username }) => username === user).map((one) => [one.userStatus, one.servers.length]);
}

/** Each rule of a user, with the number of servers that have it. */
export async function rulesOf(t: Trial, user: string): Promise<[rule: string, servers: number][]> {
  const { rules } = await t.admin(`acl list ${user}`);
  return rules.map(({ decision, resource, servers }) => [`${decision} ${resource}`, servers.length]).sort();
}

/** Each limit of a topic, with the number of brokers that have it. */
export async function limitsOf(t: Trial, topic: string): Promise<[limit: number, brokers: number][]> {
  return (await t.admin(`quota list --topic ${topic}`)).quotas.map((
    { limit, brokers },
  ) => [limit, brokers.length]);
}

export const ACCESS_CASES: Cases = {
  async "producer list"(t) {
    // A producer registers with a new master when it sends there.
    await t.topic(1);
    await eventually(async () =>
      (await t.admin("producer list shop-web")).producers[0]?.brokers.length === t.sets.length
    );
    const { producers } = await t.query("producer list shop-web");
    assert.deepEqual(pluck(producers, "brokers"), [t.sets]);
  },

  async "client list"(t) {
    const { clients } = await t.query("client list");
    const serversOf = (id: string) =>
      pluck(clients.find(({ clientId }) => clientId === id)?.connections ?? [], "server");
    assert.deepEqual(serversOf("sensor-broker-a"), ["broker-a"]);
    assert.deepEqual([...new Set(serversOf("shop-packer-1"))].sort(), t.sets);
    assert.match(serversOf(t.shop.proxiedClient).join(), /^proxy \S+$/);
    assert.deepEqual([...new Set(pluck(clients, "tls"))], ["yes"]);
    assert.equal(pluck(clients, "user").includes("inner"), !t.isTeam);
  },

  "client disconnect": adminOnly(async (t) => {
    const group = await t.group();
    const { consumer } = await t.shop.hold(group, await t.topic(1), t.sets.length);
    const { clients } = await t.one(`client disconnect ${group}-1 --yes`).finally(() => consumer.stop());
    assert.deepEqual([...new Set(pluck(clients[0].connections, "server"))].sort(), t.sets);
  }),

  async "mqtt sessions"(t) {
    const { sessions } = await t.query("mqtt sessions sensor-");
    assert.deepEqual(
      sessions.map(({ clientId, broker }) => [clientId, broker]),
      t.sets.map((set) => [`sensor-${set}`, set]),
    );
    await t.findsNothing("mqtt sessions nobody", /No MQTT session/);
  },

  "mqtt kick": adminOnly(async (t) => {
    const [set, clientId] = [t.sets.at(-1)!, t.name()];
    const device = await t.shop.device(set, clientId, { isKept: false });
    assert.deepEqual((await t.change(`mqtt kick ${clientId} --discard --yes`)).brokers, [set]);
    await until(() => device.isClosed);
  }),

  "user list": adminOnly(async (t) => {
    const { users } = await t.query("user list");
    t.assertLists(pluck(users, "username"), ["admin", "inner", "shop"]);
    assert.equal(users.find(({ username }) => username === "shop").servers.length, t.userServerCount);
  }),

  "user create": adminOnly(async (t) => {
    const user = t.name();
    const { password } = await t.change(`user create ${user}`);
    assert.deepEqual(await copiesOf(t, user), [["enable", t.userServerCount]]);
    await t.admin(`acl allow ${user} --send shop-sensors`);
    assert.equal(
      (await t.shop.production.account(user, password).rmq.run(["topic", "route", "shop-sensors"])).status,
      0,
    );
  }),

  "user update": adminOnly(async (t) => {
    const user = await t.user();
    await t.change(`user update ${user} --status disable`);
    assert.deepEqual(await copiesOf(t, user), [["disable", t.userServerCount]]);
  }),

  "user delete": adminOnly(async (t) => {
    const user = await t.user();
    await t.change(`user delete ${user} --yes`);
    assert.deepEqual(await copiesOf(t, user), []);
    await t.findsNothing(`user delete ${user} --yes`, /unknown user/);
  }),

  "user copy": adminOnly(async (t) => {
    const user = t.name();
    await t.admin(`user create ${user} --broker broker-a`);
    await t.change("user copy broker-a --yes");
    assert.deepEqual(await copiesOf(t, user), [["enable", t.userServerCount]]);
  }),

  "acl list": adminOnly(async (t) => {
    const { rules } = await t.query("acl list");
    const ofShop = rules.filter(({ username }) => username === "shop");
    assert.deepEqual(pluck(ofShop, "resource").sort(), ["Group:JMS_shop-*", "Group:shop-*", "Topic:shop-*"]);
    assert.deepEqual(ofShop.map(({ servers }) => servers.length), Array(3).fill(t.userServerCount));
  }),

  "acl allow": adminOnly(async (t) => {
    const user = await t.user();
    await t.change(`acl allow ${user} --send shop-mails`);
    const count = t.userServerCount;
    assert.deepEqual(await rulesOf(t, user), [["Allow Topic:shop-mails", count], [
      "Allow Topic:shop-orders",
      count,
    ]]);
  }),

  "acl deny": adminOnly(async (t) => {
    const user = await t.user();
    await t.change(`acl deny ${user} --send shop-mails`);
    const count = t.userServerCount;
    assert.deepEqual(await rulesOf(t, user), [["Allow Topic:shop-orders", count], [
      "Deny Topic:shop-mails",
      count,
    ]]);
  }),

  "acl delete": adminOnly(async (t) => {
    const user = await t.user();
    await t.change(`acl delete ${user} Topic:shop-orders --yes`);
    assert.deepEqual(await rulesOf(t, user), []);
  }),

  async "acl check"(t) {
    const { allowed, checks: [{ rule }] } = await t.query("acl check shop --send shop-orders");
    assert.deepEqual([allowed, rule.resource], [true, "Topic:shop-*"]);
    assert.equal(JSON.parse((await t.run("acl check shop --send bank-ledger --json")).out).allowed, false);
  },

  async "catalog status"(t) {
    const { home, servers } = await t.query("catalog status");
    assert.equal(home, t.shop.production.site.description.catalogSet);
    assert.deepEqual(pluck(servers, "state"), Array(t.userServerCount).fill(home ? "current" : "off"));
  },

  async "catalog adopt"(t) {
    if (t.isTeam) return assert.equal((await t.run("catalog adopt --yes")).status, 1);
    const { status, err } = await t.run("catalog adopt --yes");
    if (t.isStopped) assert.match(err, /broker-b[^]*every server must answer/);
    else if (t.shop.production.site.description.catalogSet === undefined) {
      assert.match(err, /no server has catalogSet/);
    } else assert.equal(status, 0, err);
  },

  async "catalog reopen"(t) {
    assert.match(
      (await t.run(`catalog reopen ${await t.topic(1)} broker-a --yes`)).err,
      /is not closed on broker-a/,
    );
  },

  async "catalog discard"(t) {
    const topic = await t.topic(1);
    assert.match((await t.run(`catalog discard ${topic} broker-a --yes`)).err, /is not closed on broker-a/);
    await t.admin(`topic show ${topic}`);
  },

  async "topic spread"(t) {
    const topic = t.name();
    await t.admin(`topic create ${topic} --queues 1 --broker broker-a`);
    if (t.isStopped) {
      return assert.match((await t.run("topic spread broker-a --yes")).err, /nothing was changed/);
    }
    assert.deepEqual((await t.one(`topic spread broker-b ${topic} --yes`)).added, [topic]);
  },

  async "quota list"(t) {
    const { quotas } = await t.query("quota list --user shop");
    assert.deepEqual(quotas.map(({ limit, brokers }) => [limit, brokers.length]), [[500, t.members.length]]);
    assert.ok(quotas[0].used > 0);
  },

  "quota set": adminOnly(async (t) => {
    const topic = t.name();
    await t.change(`quota set --topic ${topic} --send-messages 70`);
    assert.deepEqual(await limitsOf(t, topic), [[70, t.members.length]]);
  }),

  "quota delete": adminOnly(async (t) => {
    const topic = t.name();
    await t.admin(`quota set --topic ${topic} --send-messages 70`);
    await t.change(`quota delete --topic ${topic} --yes`);
    assert.deepEqual(await limitsOf(t, topic), []);
  }),
};
