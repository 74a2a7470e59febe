// SPDX-License-Identifier: Apache-2.0
/** Commands about topics and their messages. */
import assert from "node:assert/strict";
import { draft, openStore, temporaryDirectory } from "../../../harness/store.ts";
import { eventually } from "../../../harness/until.ts";
import { ORDERS, TOPICS } from "../shop.ts";
import { type Cases, pluck, type Trial } from "../trial.ts";

const jsonLines = (text: string) => text.trimEnd().split("\n").map((line) => JSON.parse(line));

const deliveryStatesOf = ({ whereabouts }) =>
  whereabouts.groups.map(({ group, state }) => `${group} ${state}`);
const ORDER_OUTCOMES = ["shop-audit acknowledged", "shop-billing waiting"];

export async function scheduledIn(t: Trial, topic: string): Promise<number> {
  return (await t.admin(`message scheduled ${topic}`)).messages.length;
}

export const TOPIC_CASES: Cases = {
  async "topic list"(t) {
    const { topics } = await t.query("topic list shop* --long");
    t.assertLists(pluck(topics, "topic"), TOPICS);
    const named = (name: string) => topics.find(({ topic }) => topic === name);
    assert.deepEqual(pluck(named("shop-orders").brokers, "broker"), t.sets);
    assert.equal(named("shop-orders").messages, t.total(ORDERS));
    assert.deepEqual([named("shop-reminders").scheduled, named("shop-payments").undecided], [
      t.sets.length,
      t.sets.length,
    ]);
    assert.equal((await t.text("topic list")).includes("bank-ledger"), !t.isTeam);
  },

  async "topic show"(t) {
    const { groups, brokers } = await t.query("topic show shop-orders");
    assert.deepEqual([groups, pluck(brokers, "broker")], [["shop-audit", "shop-billing"], t.sets]);
    assert.equal((await t.query("topic show shop-sensors")).mqttSessions, t.sets.length);
    await t.findsNothing("topic show shop-nothing", /does not exist/);
  },

  async "topic stats"(t) {
    const { messages, queues } = await t.query("topic stats shop-orders");
    assert.deepEqual([messages, pluck(queues, "maxOffset")], [
      t.total(ORDERS),
      t.sets.map((set) => ORDERS[set]),
    ]);
  },

  async "topic route"(t) {
    const { brokers } = await t.query("topic route shop-orders");
    assert.deepEqual(brokers.flatMap(({ addresses }) => Object.values(addresses)).sort(), t.members);
    assert.equal(brokers[0].addresses[0], await t.shop.production.master("broker-a"));
  },

  async "topic create"(t) {
    const topic = t.name();
    assert.deepEqual(pluck((await t.change(`topic create ${topic} --queues 3`)).brokers, "broker"), t.sets);
    assert.deepEqual(pluck((await t.admin(`topic route ${topic}`)).brokers, "writeQueues"), t.each(3));
  },

  async "topic update"(t) {
    const topic = await t.topic();
    await t.change(`topic update ${topic} --queues 2 --dedup-window 1h`);
    const { brokers } = await t.admin(`topic show ${topic}`);
    assert.deepEqual(
      brokers.map((one) => [one.readQueues, "dedup.window" in one.attributes]),
      t.each([2, true]),
    );
  },

  async "topic delete"(t) {
    const topic = await t.topic(1);
    assert.deepEqual((await t.change(`topic delete ${topic} --yes`)).deleted, [{ topic, brokers: t.sets }]);
    await t.findsNothing(`topic show ${topic}`, /does not exist/);
    for (const address of t.shop.production.nameServers) {
      await t.findsNothing(`topic route ${topic} -n ${address}`, /no route/);
    }
  },

  async "topic purge"(t) {
    const topic = await t.topic(1);
    assert.deepEqual((await t.change(`topic purge ${topic} --yes`)).brokers, t.sets);
    assert.deepEqual(pluck((await t.admin(`topic stats ${topic}`)).queues, "minOffset"), t.each(1));
  },

  // Only mqadmin creates and moves static topics; tests/unit/broker/topics has an interrupted move.
  async "topic finish-move"(t) {
    await t.findsNothing("topic finish-move shop-orders", /no broker has a static topic/);
  },

  async "message send"(t) {
    const topic = await t.topic();
    const { status, out, err } = await t.run(`message send ${topic} hello --repeat 4 --json`);
    assert.deepEqual([status, err, pluck(jsonLines(out), "status")], [0, "", Array(4).fill("SEND_OK")]);
    assert.deepEqual(
      pluck((await t.admin(`topic stats ${topic}`)).queues, "maxOffset"),
      t.each(4 / t.sets.length),
    );
    const master = await t.shop.production.master("broker-a");
    assert.equal((await t.one(`message send ${topic} hello --broker ${master}`)).broker, "broker-a");
    await t.findsNothing("message send shop-nothing hello", /does not exist/);
  },

  async "message tail"(t) {
    const bodies = t.sets.flatMap((set) => t.shop.orders[set].map((_, rank) => `${set}-${rank}`));
    assert.deepEqual(pluck(jsonLines(await t.text("message tail shop-orders --json")), "body"), bodies);
  },

  async "message get"(t) {
    for (const set of t.sets) {
      for (const [rank, sent] of t.shop.orders[set].slice(0, 2).entries()) {
        const found = await t.query(`message get ${rank === 0 ? sent.offsetMessageId : sent.messageId}`);
        assert.deepEqual([found.broker, found.body, deliveryStatesOf(found)], [
          set,
          `${set}-${rank}`,
          ORDER_OUTCOMES,
        ]);
      }
    }
    if (!t.isStopped) return;
    const [{ messageId, offsetMessageId }] = t.shop.orders["broker-b"];
    for (const id of [messageId, offsetMessageId]) await t.findsNothing(`message get ${id}`, /never stored/);
  },

  async "message find"(t) {
    const { messages } = await t.query("message find broker-a-0");
    t.assertLists(pluck(messages, "topic"), ["shop-orders", "shop-bundles", "shop-mails"]);
    assert.deepEqual(deliveryStatesOf(messages[0]), ORDER_OUTCOMES);
    assert.equal((await t.run("message find entry-1")).out.includes("secret"), !t.isTeam);
    await t.findsNothing("message find shop-orders broker-b-9", /never stored/);
  },

  async "message at"(t) {
    for (const set of t.sets) {
      assert.equal((await t.one(`message at shop-orders 0 2 -b ${set}`)).body, `${set}-2`);
    }
    assert.match(
      (await t.run("message at shop-orders 0 2")).err,
      /on several brokers \(broker-a, broker-b\)/,
    );
  },

  async "message trace"(t) {
    for (const set of t.sets) {
      const { events, messages } = await t.query(`message trace ${t.shop.orders[set][0].messageId}`);
      assert.deepEqual([pluck(events, "event"), pluck(messages, "body")], [["sent"], [`${set}-0`]]);
    }
    await t.findsNothing("message trace order-9", /never stored/);
  },

  async "message scheduled"(t) {
    assert.deepEqual(
      pluck((await t.query("message scheduled shop-reminders")).messages, "body").sort(),
      t.sets,
    );
    await t.findsNothing("message scheduled shop-orders", /has no scheduled/);
  },

  async "message undecided"(t) {
    assert.deepEqual(
      pluck((await t.query("message undecided shop-payments")).messages, "body").sort(),
      t.sets,
    );
    await t.findsNothing("message undecided shop-orders", /has no undecided/);
  },

  "message abandoned": (t) =>
    t.withAbandoned(async (topic) => {
      assert.deepEqual(pluck((await t.query(`message abandoned ${topic}`)).messages, "body").sort(), t.sets);
      await t.findsNothing("message abandoned shop-payments", /has no abandoned/);
    }),

  "message decide": (t) =>
    t.withAbandoned(async (topic) => {
      assert.equal(
        (await t.change(`message decide ${topic} --all --commit --yes`)).decided.length,
        t.sets.length,
      );
      const { messages, abandoned } = await t.admin(`topic stats ${topic}`);
      assert.deepEqual([messages, abandoned], [t.sets.length, 0]);
    }),

  async "message resend"(t) {
    const topic = await t.topic();
    const old = temporaryDirectory();
    try {
      const store = await openStore(old.path);
      store.append(draft(topic, "left behind"));
      await store.close();
      const line = `message resend ${old.path} --yes`;
      if (t.isStopped) assert.match((await t.run(line)).err, /broker-b has no master, and may have these/);
      const resend = async () => (await t.one(t.isStopped ? `${line} --broker broker-a` : line)).topics;
      assert.deepEqual(await resend(), [{ topic, missing: 1, resent: 1, error: null }]);
      assert.deepEqual(await resend(), []);
    } finally {
      old.remove();
    }
  },
  async "message recall"(t) {
    const topic = await t.topic(0, "--type DELAY");
    for (const set of t.sets) {
      const { messageId } = await t.admin(`message send ${topic} later --delay 1h --broker ${set}`);
      await eventually(async () => await scheduledIn(t, topic) === 1);
      assert.equal((await t.one(`message recall ${messageId}`)).broker, set);
      await eventually(async () => await scheduledIn(t, topic) === 0);
    }
  },
};
