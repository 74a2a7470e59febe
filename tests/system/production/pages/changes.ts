// SPDX-License-Identifier: Apache-2.0
/** The pages that change something. Commands check the result. */
import assert from "node:assert/strict";
import { eventually, until } from "../../../harness/until.ts";
import { copiesOf, limitsOf, rulesOf } from "../commands/access.ts";
import { letterStatesOf, offsetsOf, settingOf } from "../commands/groups.ts";
import { valuesOf, writableAt } from "../commands/servers.ts";
import { scheduledIn } from "../commands/topics.ts";
import { ORDERS } from "../shop.ts";
import { adminOnly, type Cases, pluck, type Trial } from "../trial.ts";
import { changeAll, changeOne, previewOf, sees } from "./browser.ts";

const storedIn = async (t: Trial, topic: string) => (await t.admin(`topic stats ${topic}`)).messages;

export const CHANGE_CASES: Cases = {
  async "/new/topic"(t) {
    const name = t.name();
    await changeAll(t, "/new/topic", { name, queues: "3" });
    assert.deepEqual(pluck((await t.admin(`topic route ${name}`)).brokers, "writeQueues"), t.each(3));
  },

  async "/topics/:topic/settings"(t) {
    const topic = await t.topic();
    await changeAll(t, `/topics/${topic}/settings`, { readQueues: "2", writeQueues: "2" });
    assert.deepEqual(pluck((await t.admin(`topic show ${topic}`)).brokers, "readQueues"), t.each(2));
  },

  async "/topics/:topic/delete"(t) {
    const topic = await t.topic(1);
    await changeAll(t, `/topics/${topic}/delete`, {}, topic);
    for (const address of t.shop.production.nameServers) {
      await t.findsNothing(`topic route ${topic} -n ${address}`, /no route/);
    }
  },

  async "/topics/:topic/send"(t) {
    const topic = await t.topic();
    await changeOne(t, `/topics/${topic}/send`, { body: "hello" });
    assert.equal(await storedIn(t, topic), 1);
  },

  async "/topics/:topic/recall"(t) {
    const topic = await t.topic(0, "--type DELAY");
    const { recallHandle } = await t.admin(`message send ${topic} later --delay 1h`);
    await eventually(async () => await scheduledIn(t, topic) === 1);
    await changeOne(t, `/topics/${topic}/recall`, { handle: recallHandle });
    await eventually(async () => await scheduledIn(t, topic) === 0);
  },

  async "/messages/:topic/:broker/:queue/:offset/resend"(t) {
    const topic = await t.topic(1);
    await changeOne(t, `/messages/${topic}/broker-a/0/0/resend`);
    assert.equal(await storedIn(t, topic), t.sets.length + 1);
  },

  async "/new/group"(t) {
    const name = t.name();
    await changeAll(t, "/new/group", { name, retryMaxTimes: "3" });
    assert.deepEqual(await settingOf(t, name, "retryMaxTimes"), t.each(3));
  },

  async "/groups/:group/settings"(t) {
    const group = await t.group();
    await changeAll(t, `/groups/${group}/settings`, { retryMaxTimes: "5" });
    assert.deepEqual(await settingOf(t, group, "retryMaxTimes"), t.each(5));
  },

  async "/groups/:group/pause"(t) {
    const group = await t.group();
    await changeAll(t, `/groups/${group}/pause`);
    assert.deepEqual(await settingOf(t, group, "consumeEnable"), t.each(false));
  },

  async "/groups/:group/resume"(t) {
    const group = await t.group();
    await t.admin(`group pause ${group}`);
    await changeAll(t, `/groups/${group}/resume`);
    assert.deepEqual(await settingOf(t, group, "consumeEnable"), t.each(true));
  },

  async "/groups/:group/mode"(t) {
    const topic = await t.topic();
    const { text } = await changeAll(t, `/groups/${await t.group(topic)}/mode`, { topic, mode: "POP" });
    for (const set of t.sets) assert.ok(text.includes(set), text);
  },

  async "/groups/:group/delete"(t) {
    const group = await t.group();
    await changeAll(t, `/groups/${group}/delete`, {}, group);
    assert.deepEqual((await t.admin(`group list ${group}`)).groups, []);
  },

  async "/groups/:group/move"(t) {
    const topic = await t.topic(2);
    const group = await t.group(topic);
    await changeAll(t, `/groups/${group}/move`, { topic, to: "latest" });
    assert.deepEqual(await offsetsOf(t, group), t.each(2));
  },

  async "/groups/:group/clone"(t) {
    const topic = await t.topic(2);
    const [from, to] = [await t.group(), await t.group(topic)];
    await t.admin(`offset reset ${from} ${topic} --to latest --yes`);
    await changeAll(t, `/groups/${from}/clone`, { to, topic }, to);
    assert.deepEqual(await offsetsOf(t, to), t.each(2));
  },

  async "/groups/:group/skip/:topic/:broker/:queue/:offset"(t) {
    const topic = await t.topic(2);
    const group = await t.group(topic);
    await changeOne(t, `/groups/${group}/skip/${topic}/broker-a/0/0`);
    assert.deepEqual(await offsetsOf(t, group), [1, 0].slice(0, t.sets.length));
  },

  async "/dead-letters/:group/resend"(t) {
    const group = await t.groupWithLetters();
    await changeAll(t, `/dead-letters/${group}/resend`, { which: "all" });
    assert.deepEqual(await letterStatesOf(t, group), t.each("resent"));
  },

  async "/dead-letters/:group/drop"(t) {
    const group = await t.groupWithLetters();
    await changeAll(t, `/dead-letters/${group}/drop`, { which: "all" });
    assert.deepEqual(await letterStatesOf(t, group), t.each("dropped"));
  },

  "/clients/disconnect": adminOnly(async (t) => {
    const client = t.name();
    const device = await t.shop.device(t.sets.at(-1)!, client, { isKept: false });
    await changeOne(t, "/clients/disconnect", { client });
    await until(() => device.isClosed);
  }),

  "/new/user": adminOnly(async (t) => {
    const name = t.name();
    await changeAll(t, "/new/user", { name, password: "a long password 5a81" });
    assert.deepEqual(await copiesOf(t, name), [["enable", t.userServerCount]]);
  }),

  "/users/:user/settings": adminOnly(async (t) => {
    const user = await t.user();
    await changeAll(t, `/users/${user}/settings`, { status: "disable" });
    assert.deepEqual(await copiesOf(t, user), [["disable", t.userServerCount]]);
  }),

  "/users/:user/delete": adminOnly(async (t) => {
    const user = await t.user();
    await changeAll(t, `/users/${user}/delete`, {}, user);
    assert.deepEqual(await copiesOf(t, user), []);
  }),

  "/users/:user/grant": adminOnly(async (t) => {
    const user = await t.user();
    await changeAll(t, `/users/${user}/grant`, {
      resource: "Topic:shop-mails",
      actions: "Pub",
      decision: "Deny",
    });
    const count = t.userServerCount;
    assert.deepEqual(await rulesOf(t, user), [["Allow Topic:shop-orders", count], [
      "Deny Topic:shop-mails",
      count,
    ]]);
  }),

  "/users/:user/revoke": adminOnly(async (t) => {
    const user = await t.user();
    await changeAll(t, `/users/${user}/revoke`, { resource: "Topic:shop-orders" });
    assert.deepEqual(await rulesOf(t, user), []);
  }),

  "/quotas/user": adminOnly(async (t) => {
    const name = await t.user();
    await changeAll(t, "/quotas/user", { name, connections: "7" });
    const { quotas } = await t.admin(`quota list --user ${name}`);
    assert.deepEqual(quotas.map(({ limit, brokers }) => [limit, brokers.length]), [[7, t.members.length]]);
  }),

  "/quotas/topic": adminOnly(async (t) => {
    const name = t.name();
    await changeAll(t, "/quotas/topic", { name, sendMessages: "70" });
    assert.deepEqual(await limitsOf(t, name), [[70, t.members.length]]);
  }),

  "/brokers/:broker/drain": adminOnly(async (t) => {
    await changeOne(t, "/brokers/broker-a/drain");
    const writable = await writableAt(t).finally(() => t.admin("broker resume broker-a"));
    assert.deepEqual(writable, [false, false, false]);
  }),

  "/brokers/:broker/resume": adminOnly(async (t) => {
    await t.admin("broker drain broker-a --yes");
    try {
      await changeOne(t, "/brokers/broker-a/resume");
      assert.deepEqual(await writableAt(t), [true, true, true]);
    } finally {
      await t.admin("broker resume broker-a");
    }
  }),

  "/brokers/:broker/settings": adminOnly(async (t) => {
    const value = String(100 + t.members.length);
    await changeAll(t, "/brokers/broker-a/settings", {
      settings: `fileReservedTime=${value}`,
      scope: "masters",
    });
    await eventually(async () => (await valuesOf(t, "fileReservedTime")).every((one) => one === value));
  }),

  "/brokers/:broker/clean": adminOnly(async (t) => {
    await changeAll(t, "/brokers/broker-a/clean", { what: "log", scope: "all" }, "broker-a");
    assert.equal(await storedIn(t, "shop-orders"), t.total(ORDERS));
  }),

  // A move would disconnect the shop's clients, so this one ends at the preview.
  "/brokers/:broker/elect": adminOnly(async (t) => {
    const [{ members }] = (await t.admin("broker set broker-a")).sets;
    const { id, address } = members.find((member) => member.address === t.shop.formerMaster);
    const { text } = await previewOf(t, "/brokers/broker-a/elect", { member: String(id) });
    assert.ok(text.includes(`Make member ${id} (${address}) the master of broker-a`), text);
  }),

  async "/brokers/:broker/forget"(t) {
    assert.match((await previewOf(t, "/brokers/broker-a/forget", {})).text, /broker-a is registered/);
    if (!t.isStopped) return;
    const [name] = /broker-b\[\d\]/.exec((await sees(t, "/brokers", /broker-b\[\d\] gone/)).text)!;
    const { text } = await previewOf(t, `/brokers/${encodeURIComponent(name)}/forget`, {});
    assert.match(text, /The controllers expect .* run: rmq broker forget broker-b \d/);
  },
};
