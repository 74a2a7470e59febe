// SPDX-License-Identifier: Apache-2.0
/** Commands about consumer groups, their offsets and their dead letters. */
import assert from "node:assert/strict";
import { eventually } from "../../../harness/until.ts";
import { BUNDLES, DEAD_LETTERS, GROUPS, ORDERS } from "../shop.ts";
import { type Cases, pluck, type Trial } from "../trial.ts";

/** One setting of a group, on each set. */
export async function settingOf(t: Trial, group: string, key: string): Promise<unknown[]> {
  return pluck((await t.admin(`group show ${group}`)).brokers, key);
}

export async function offsetsOf(t: Trial, group: string): Promise<number[]> {
  return pluck((await t.admin(`offset show ${group}`)).queues, "consumerOffset");
}

export async function letterStatesOf(t: Trial, group: string): Promise<string[]> {
  return pluck((await t.admin(`dlq show ${group} --all`)).letters, "state");
}

export const GROUP_CASES: Cases = {
  async "group list"(t) {
    const { groups } = await t.query("group list");
    t.assertLists(pluck(groups, "group").filter((name) => !name.startsWith("rmq-bench")), GROUPS, [
      "bank-clerks",
    ]);
    const { members, consumeType, brokers } = groups.find(({ group }) => group === "shop-packer");
    assert.deepEqual([members, consumeType, pluck(brokers, "broker")], [1, "pop", t.sets]);
  },

  async "group show"(t) {
    const countsOf = async (group: string) => {
      const { ready, unacknowledged, dead } = await t.query(`group show ${group}`);
      return [ready, unacknowledged, dead];
    };
    assert.deepEqual(await countsOf("shop-billing"), [t.total(ORDERS), 0, 0]);
    assert.deepEqual(await countsOf("shop-packer"), [0, t.total(BUNDLES), 0]);
    assert.deepEqual(await countsOf("shop-mailer"), [0, 0, t.total(DEAD_LETTERS)]);
    await t.findsNothing("group show shop-nobody", /does not exist/);
  },

  async "group members"(t) {
    for (const [group, isProxy] of [["shop-audit", false], ["shop-meters", true]]) {
      const { members } = await t.query(`group members ${group}`);
      assert.deepEqual(members.map((one) => [one.isProxy, one.brokers]), [[isProxy, t.sets]]);
    }
    await t.findsNothing("group members shop-billing", /No consumer/);
  },

  async "group client"(t) {
    assert.match((await t.query("group client shop-meters")).clientId, /@proxy$/);
    await t.findsNothing("group client shop-billing", /no consumer/);
  },

  async "group lag"(t) {
    const { groups } = await t.query("group lag");
    const lags = groups.map(({ group, lag }) => `${group} ${lag}`).filter((text) =>
      !text.startsWith("rmq-bench")
    );
    t.assertLists(lags, [`shop-billing ${t.total(ORDERS)}`, `shop-packer ${t.total(BUNDLES)}`], [
      "bank-clerks 1",
    ]);
    const { lag, queues } = await t.query("group lag shop-billing");
    assert.deepEqual([lag, pluck(queues, "lag")], [t.total(ORDERS), t.sets.map((set) => ORDERS[set])]);
  },

  async "group pending"(t) {
    const { count, messages } = await t.query("group pending shop-packer");
    assert.equal(count, t.total(BUNDLES));
    assert.deepEqual(pluck(messages, "broker"), t.sets.flatMap((set) => Array(BUNDLES[set]).fill(set)));
    await t.findsNothing("group pending shop-mailer", /has no pending/);
  },

  async "group pause"(t) {
    const group = await t.group();
    assert.deepEqual((await t.change(`group pause ${group}`)).brokers, t.sets);
    assert.deepEqual(await settingOf(t, group, "consumeEnable"), t.each(false));
  },

  async "group resume"(t) {
    const group = await t.group();
    await t.admin(`group pause ${group}`);
    await t.change(`group resume ${group}`);
    assert.deepEqual(await settingOf(t, group, "consumeEnable"), t.each(true));
  },

  async "group skip"(t) {
    const topic = await t.topic(2);
    const group = await t.group(topic);
    const line = `group skip ${group} ${topic} 0 0 --yes`;
    assert.match((await t.run(line)).err, /on several brokers \(broker-a, broker-b\)/);
    await t.one(`${line} --broker broker-a`);
    assert.deepEqual(await offsetsOf(t, group), [1, 0].slice(0, t.sets.length));
  },

  async "group create"(t) {
    const group = t.name();
    await t.change(`group create ${group} --retries 3`);
    assert.deepEqual(await settingOf(t, group, "retryMaxTimes"), t.each(3));
  },

  async "group update"(t) {
    const group = await t.group();
    await t.change(`group update ${group} --retries 5`);
    assert.deepEqual(await settingOf(t, group, "retryMaxTimes"), t.each(5));
  },

  async "group delete"(t) {
    const group = await t.groupWithLetters();
    assert.deepEqual((await t.change(`group delete ${group} --dlq --yes`)).deleted, [{
      group,
      brokers: t.sets,
    }]);
    assert.deepEqual((await t.admin(`group list ${group}`)).groups, []);
    assert.deepEqual((await t.admin(`dlq list ${group}`)).groups, []);
  },

  async "group mode"(t) {
    const topic = await t.topic(1);
    const group = await t.group(topic);
    const { mode, brokers } = await t.change(`group mode ${group} ${topic} pop`);
    assert.deepEqual([mode, brokers], ["POP", t.sets]);
  },

  async "offset show"(t) {
    const { queues } = await t.query("offset show shop-audit shop-orders");
    assert.deepEqual(pluck(queues, "consumerOffset"), t.sets.map((set) => ORDERS[set]));
  },

  async "offset reset"(t) {
    const topic = await t.topic(2);
    const group = await t.group(topic);
    const { queues } = await t.change(`offset reset ${group} ${topic} --to latest --yes`);
    assert.deepEqual(queues, t.sets.map((broker) => ({ broker, queueId: 0, from: 0, to: 2 })));
    assert.deepEqual(await offsetsOf(t, group), t.each(2));
  },

  async "offset clone"(t) {
    const topic = await t.topic(2);
    const [from, to] = [await t.group(), await t.group(topic)];
    await t.admin(`offset reset ${from} ${topic} --to latest --yes`);
    assert.deepEqual((await t.change(`offset clone ${from} ${to} ${topic} --yes`)).brokers, t.sets);
    assert.deepEqual(await offsetsOf(t, to), t.each(2));
  },

  async "offset delete"(t) {
    const topic = await t.topic(2);
    const group = await t.group(topic);
    assert.deepEqual((await t.change(`offset delete ${group} ${topic} --yes`)).brokers, t.sets);
    assert.deepEqual((await t.admin(`topic show ${topic}`)).groups, []);
  },

  async "dlq list"(t) {
    const { groups } = await t.query("dlq list shop-mailer");
    assert.deepEqual(groups.map(({ group, messages }) => [group, messages]), [[
      "shop-mailer",
      t.total(DEAD_LETTERS),
    ]]);
    await t.findsNothing("dlq list shop-billing", /No group has dead letters/);
  },

  async "dlq show"(t) {
    const { letters } = await t.query("dlq show shop-mailer");
    const expected = Array(t.total(DEAD_LETTERS)).fill(["shop-mails", "bounced"]);
    assert.deepEqual(letters.map(({ originTopic, cause }) => [originTopic, cause]), expected);
    await t.findsNothing("dlq show shop-billing", /no dead letters/);
    await t.findsNothing("dlq show shop-mailer --to 2001-01-01", /no matching dead letters/);
  },

  async "dlq resend"(t) {
    const group = await t.groupWithLetters();
    assert.equal((await t.change(`dlq resend ${group} --all --yes`)).resent.length, t.sets.length);
    assert.deepEqual(await letterStatesOf(t, group), t.each("resent"));
    await eventually(async () => {
      const { ready, retrying } = await t.admin(`group show ${group}`);
      return ready + retrying === t.sets.length;
    });
  },

  async "dlq drop"(t) {
    const group = await t.groupWithLetters();
    const ids = (await t.admin(`dlq show ${group}`)).letters.map(({ message }) => message.messageId);
    // Letters that are named and found can't be on a stopped set.
    assert.deepEqual((await t.one(`dlq drop ${group} ${ids.join(" ")} --yes`)).dropped.sort(), ids.sort());
    assert.deepEqual(await letterStatesOf(t, group), t.each("dropped"));
  },
};
