// SPDX-License-Identifier: Apache-2.0
/** The pages that show something. A running console keeps the last figures of a stopped set, and says so. */
import assert from "node:assert/strict";
import type { Page } from "../../../unit/console/scene.ts";
import { DEAD_LETTERS, ORDERS } from "../shop.ts";
import { adminOnly, type Cases } from "../trial.ts";
import { changeAll, sees, seesAll } from "./browser.ts";

const messageCountOf = ({ html }: Page) => html.match(/Open the message/g)?.length;

export const SCREEN_CASES: Cases = {
  async "/"(t) {
    const { text } = await seesAll(t, "/", /shop-billing has \d messages waiting and no consumer/);
    assert.match(text, new RegExp(`shop-billing has ${t.total(ORDERS)} messages`));
    assert.equal(text.includes("bank-clerks"), !t.isTeam);
  },

  async "/topics"(t) {
    await seesAll(t, "/topics?name=orders", /shop-orders \S+ [37] /);
    if (!t.isStopped) await sees(t, "/topics?name=orders", /shop-orders \S+ 7 /);
    if (!t.isTeam) await sees(t, "/topics?name=ledger", /bank-ledger/);
  },

  async "/topics/:topic"(t) {
    assert.equal(
      messageCountOf(await seesAll(t, "/topics/shop-orders", /shop-billing [37] .*broker-a-2/)),
      t.total(ORDERS),
    );
  },

  async "/topics/:topic/scheduled"(t) {
    assert.equal(
      messageCountOf(await seesAll(t, "/topics/shop-reminders/scheduled", /Scheduled for/)),
      t.sets.length,
    );
  },

  async "/topics/:topic/undecided"(t) {
    assert.equal(
      messageCountOf(await seesAll(t, "/topics/shop-payments/undecided", /producer of shop-web/)),
      t.sets.length,
    );
  },

  "/topics/:topic/abandoned": (t) =>
    t.withAbandoned(async (topic) => {
      assert.equal(
        messageCountOf(await seesAll(t, `/topics/${topic}/abandoned`, /shop-web left its/)),
        t.sets.length,
      );
    }),

  async "/groups"(t) {
    await seesAll(t, "/groups?name=billing", /shop-billing 7 /);
    if (!t.isTeam) await sees(t, "/groups?name=clerks", /bank-clerks 1 /);
  },

  async "/groups/:group"(t) {
    await seesAll(t, "/groups/shop-billing", new RegExp(`Ready ${t.total(ORDERS)} Unacknowledged 0`));
  },

  async "/groups/:group/consumers/:client"(t) {
    await sees(t, "/groups/shop-packer/consumers/shop-packer-1", /shop-packer-1 shop-packer · .* Connected/);
  },

  async "/find"(t) {
    const [{ offsetMessageId }] = t.shop.orders["broker-a"];
    await seesAll(t, `/find?q=${offsetMessageId}`, /The message with this offset id.*shop-orders broker-a-0/);
    const found = t.isStopped ? /broker-b could not be asked/ : /shop-orders broker-b-3/;
    assert.doesNotMatch((await seesAll(t, "/find?q=broker-b-3", found)).text, /None found/);
    await sees(t, "/find?q=entry-1", t.isTeam ? /None found/ : /bank-ledger entry-1 secret/);
  },

  async "/messages/:topic/:broker/:queue/:offset"(t) {
    const [, { messageId }] = t.shop.orders["broker-a"];
    const { text } = await sees(t, "/messages/shop-orders/broker-a/0/1", new RegExp(messageId));
    assert.match(text, /shop-audit acknowledged.*shop-billing waiting/);
  },

  async "/records/:broker/:position"(t) {
    const [, { messageId, offsetMessageId }] = t.shop.orders["broker-a"];
    await sees(t, `/records/broker-a/${parseInt(offsetMessageId.slice(-16), 16)}`, new RegExp(messageId));
  },

  async "/dead-letters"(t) {
    await seesAll(t, "/dead-letters?name=mailer", t.isStopped ? /shop-mailer [23] / : /shop-mailer 3 /);
  },

  async "/dead-letters/:group"(t) {
    assert.equal(
      messageCountOf(await seesAll(t, "/dead-letters/shop-mailer", /broker-a-1/)),
      t.total(DEAD_LETTERS),
    );
  },

  async "/clients"(t) {
    await seesAll(t, "/clients?name=shop-packer-1", /shop-packer-1 .* shop yes /);
    await sees(t, "/clients?protocol=grpc", new RegExp(`${t.shop.proxiedClient} .*proxy`));
  },

  "/brokers": adminOnly(async (t) => {
    const { text } = await sees(t, "/brokers", t.isStopped ? /broker-b\S* gone/ : /broker-b/);
    for (const address of t.members) assert.ok(text.includes(address), text);
  }),

  "/brokers/:broker": adminOnly(async (t) => {
    const { text } = await sees(t, "/brokers/broker-a", /enableControllerMode true/);
    assert.ok(text.includes(await t.shop.production.master("broker-a")), text);
  }),

  async "/changes"(t) {
    const name = t.name();
    await changeAll(t, "/new/group", { name });
    await sees(t, `/changes?name=${name}`, new RegExp(`${name}.* ${t.account.credentials.accessKey}`));
  },

  async "/changes/:id"(t) {
    const { text } = await changeAll(t, "/new/group", { name: t.name() });
    assert.match(text, new RegExp(`· ${t.account.credentials.accessKey} .* on ${t.sets.join(", ?")}`));
  },

  "/users": adminOnly(async (t) => {
    await seesAll(t, "/users?name=shop", new RegExp(`shop Normal enable ${t.sets.join(", ")}`));
  }),

  async "/users/:user"(t) {
    await seesAll(t, "/users/shop", /Topic:shop-\*/);
  },

  async "/quotas"(t) {
    await seesAll(t, "/quotas", /shop .*500/);
  },

  async "/producers"(t) {
    // A producer registers with a new master when it sends there.
    await t.topic(1);
    await seesAll(t, "/producers", /shop-web \S+@rmq/);
  },

  "/name-servers": adminOnly(async (t) => {
    const { text } = await sees(t, "/name-servers", /enableControllerInNamesrv true/);
    for (const address of t.shop.production.nameServers) assert.ok(text.includes(address), text);
  }),
};
