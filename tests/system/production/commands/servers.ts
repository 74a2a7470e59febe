// SPDX-License-Identifier: Apache-2.0
/** Commands about brokers, name servers and the whole cluster. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseAddress } from "../../../../src/remoting/host_address.ts";
import { eventually } from "../../../harness/until.ts";
import { ORDERS, SETS } from "../shop.ts";
import { adminOnly, type Case, type Cases, pluck, type Trial } from "../trial.ts";

const BENCH_COUNT = 20;

/** The value of a key on each broker that runs. */
export async function valuesOf(t: Trial, key: string): Promise<string[]> {
  return (await t.admin(`broker config get ${key}`)).brokers.map(({ config }) => config[key]);
}

/** Whether each name server offers the queues of broker-a to producers. */
export function writableAt(t: Trial): Promise<boolean[]> {
  return Promise.all(t.shop.production.nameServers.map(async (address) => {
    const { brokers } = await t.admin(`topic route shop-orders -n ${address}`);
    return brokers.find(({ broker }) => broker === "broker-a").perm === 6;
  }));
}

function bench(side: "send" | "both"): Case {
  return async (t) => {
    const topic = await t.topic();
    const { send, consume, brokers } = await t.one(
      `bench ${side} ${topic} --count ${BENCH_COUNT} --warm-up 0s --yes`,
    );
    assert.deepEqual([send.messages, send.errors], [BENCH_COUNT, []]);
    assert.equal(consume?.messages, side === "both" ? BENCH_COUNT : undefined);
    assert.deepEqual(pluck(brokers, "address").sort(), t.members);
    assert.equal((await t.admin(`topic stats ${topic}`)).messages, BENCH_COUNT);
  };
}

export const SERVER_CASES: Cases = {
  "cluster list": adminOnly(async (t) => {
    const { clusters: [{ cluster, brokers, masters, slaves }] } = await t.query("cluster list");
    assert.deepEqual([cluster, brokers, masters, slaves], ["prod", t.sets, t.sets.length, 2 * t.sets.length]);
  }),

  "broker list": adminOnly(async (t) => {
    const { brokers } = await t.query("broker list");
    assert.deepEqual(pluck(brokers, "address").sort(), t.members);
    const masters = await Promise.all(t.sets.map((set) => t.shop.production.master(set)));
    assert.deepEqual(pluck(brokers.filter(({ id }) => id === 0), "address"), masters);
  }),

  "broker status": adminOnly(async (t) => {
    const { brokers } = await t.query("broker status");
    assert.deepEqual(pluck(brokers, "address").sort(), t.members);
    assert.equal((await t.text("broker status")).match(/^Role +master$/gm)!.length, t.sets.length);
    const { brokers: chosen } = await t.one(`broker status ${t.shop.formerMaster}`);
    assert.deepEqual([pluck(chosen, "broker"), chosen[0].id > 0], [["broker-a"], true]);
  }),

  "broker config get": adminOnly(async (t) => {
    const { brokers } = await t.query("broker config get listenPort");
    assert.equal(brokers.length, t.members.length);
    for (const { address, config } of brokers) {
      assert.equal(Number(config.listenPort), parseAddress(address).port);
    }
  }),

  "broker config set": adminOnly(async (t) => {
    const { brokers } = await t.change("broker config set fileReservedTime=96 --cluster prod");
    assert.deepEqual(pluck(brokers, "broker"), t.sets);
    // Slaves copy this key from their master.
    await eventually(async () => (await valuesOf(t, "fileReservedTime")).every((value) => value === "96"));
  }),

  "broker config unset": adminOnly(async (t) => {
    const { brokers } = await t.admin("broker config get storePathRootDir");
    const files = brokers.filter(({ id }) => id === 0).map(({ config }) =>
      join(config.storePathRootDir, "rmq", "set_settings.json")
    );
    const areSetWide = () =>
      files.map((file: string) => readFileSync(file, "utf8").includes("fileReservedTime"));
    await t.admin("broker config set fileReservedTime=120 --cluster prod");
    assert.deepEqual(areSetWide(), t.each(true));
    await t.change("broker config unset fileReservedTime --cluster prod");
    assert.deepEqual(areSetWide(), t.each(false));
  }),

  "broker replication": adminOnly(async (t) => {
    const { brokers } = await t.query("broker replication");
    const masters = brokers.filter(({ role }) => role === "master");
    assert.deepEqual(masters.map(({ slaves }) => pluck(slaves, "isInSync")), t.each([true, true]));
    const slaves = brokers.filter(({ role }) => role === "slave").map(({ broker, id }) => `${broker}[${id}]`);
    assert.deepEqual(masters.flatMap((master) => pluck(master.slaves, "name")).sort(), slaves.sort());
  }),

  "broker set": adminOnly(async (t) => {
    const { out } = await t.run("broker set --json");
    const { sets } = JSON.parse(out);
    assert.deepEqual(pluck(sets, "broker"), SETS);
    assert.deepEqual(pluck(sets, "isMasterAlive"), [true, !t.isStopped]);
    const [{ members, masterId }] = sets;
    assert.equal(
      members.find(({ id }) => id === masterId).address,
      await t.shop.production.master("broker-a"),
    );
    assert.deepEqual(
      members.map(({ isInSync, heardBy }) => [isInSync, heardBy.length]),
      Array(3).fill([true, 3]),
    );
  }),

  // The shop has moved the master with this command. Another move would disconnect its clients.
  "broker elect": adminOnly(async (t) => {
    const [{ masterId, epoch }] = (await t.admin("broker set broker-a")).sets;
    const elected = await t.one(`broker elect broker-a ${masterId} --yes`);
    assert.deepEqual([elected.epoch, elected.isChanged], [epoch, false]);
    assert.equal(elected.address, await t.shop.production.master("broker-a"));
    assert.notEqual(elected.address, t.shop.formerMaster);
  }),

  // The last test of the commands retires the stopped set.
  "broker forget": adminOnly(async (t) => {
    const [{ masterId }] = (await t.admin("broker set broker-a")).sets;
    const controller = t.shop.production.controllers[0];
    assert.match(
      (await t.run(`broker forget broker-a ${masterId} --controller ${controller} --yes`)).err,
      /alive|heartbeats/,
    );
    assert.match((await t.run("broker forget broker-a --yes")).err, /broker-a is running/);
    assert.equal((await t.admin("broker set broker-a")).sets[0].members.length, 3);
  }),

  "broker drain": adminOnly(async (t) => {
    await t.one("broker drain broker-a --yes");
    const writable = await writableAt(t).finally(() => t.admin("broker resume broker-a"));
    assert.deepEqual(writable, [false, false, false]);
  }),

  "broker resume": adminOnly(async (t) => {
    await t.admin("broker drain broker-a --yes");
    await t.one("broker resume broker-a").catch(async (error) => {
      await t.admin("broker resume broker-a");
      throw error;
    });
    assert.deepEqual(await writableAt(t), [true, true, true]);
  }),

  "broker clean": adminOnly(async (t) => {
    const { status, out, err } = await t.run("broker clean log --yes");
    assert.equal(out.match(/^broker-\S+: asked/gm)!.length, t.members.length);
    assert.deepEqual([status, /broker-b .*misses this change/.test(err)], [Number(t.isStopped), t.isStopped]);
    assert.equal((await t.admin("topic stats shop-orders")).messages, t.total(ORDERS));
  }),

  "kv list": async (t) => assert.deepEqual((await t.one("kv list regions")).table, { north: "7" }),

  "kv get": async (t) => assert.equal((await t.one("kv get regions north")).value, "7"),

  "kv put": adminOnly(async (t) => {
    const key = t.name();
    await t.one(`kv put spare ${key} 1`);
    for (const address of t.shop.production.nameServers) {
      assert.equal((await t.admin(`kv get spare ${key} -n ${address}`)).value, "1");
    }
  }),

  "kv delete": adminOnly(async (t) => {
    const key = t.name();
    await t.admin(`kv put spare ${key} 1`);
    await t.one(`kv delete spare ${key} --yes`);
    for (const address of t.shop.production.nameServers) {
      assert.match((await t.run(`kv get spare ${key} -n ${address}`)).err, /spare has no key/);
    }
  }),

  "config get": adminOnly(async (t) => {
    const { nameServers } = await t.one("config get listenPort");
    assert.deepEqual(pluck(nameServers, "address"), t.shop.production.nameServers);
    for (const { address, config } of nameServers) {
      assert.equal(Number(config.listenPort), parseAddress(address).port);
    }
  }),

  "config set": adminOnly(async (t) => {
    const value = String(5000 + t.members.length);
    await t.one(`config set scanNotActiveBrokerInterval=${value}`);
    const { nameServers } = await t.admin("config get scanNotActiveBrokerInterval");
    assert.deepEqual(nameServers.map(({ config }) => config.scanNotActiveBrokerInterval), [
      value,
      value,
      value,
    ]);
  }),

  async top(t) {
    const { topics, groups } = await t.query("top --interval 1ms");
    assert.equal(topics.find(({ topic }) => topic === "shop-orders").messages, t.total(ORDERS));
    assert.equal(groups.find(({ group }) => group === "shop-billing").lag, t.total(ORDERS));
    assert.equal(pluck(topics, "topic").includes("bank-ledger"), !t.isTeam);
  },

  "bench send": bench("send"),
  "bench both": adminOnly(bench("both")),

  "bench consume": adminOnly(async (t) => {
    const { consume } = await t.one(`bench consume ${await t.topic(3)}`);
    assert.equal(consume.messages, 3 * t.sets.length);
  }),

  async doctor(t) {
    const { out, err } = await t.run(t.isTeam ? "doctor --json" : "doctor --probe --json");
    const { checks } = JSON.parse(out);
    const found = (code: RegExp) => checks.filter((check) => code.test(check.code));
    assert.equal(err, "");
    const [unattended] = found(/^group(Unattended|Absent)$/).filter(({ values }) =>
      values.group === "shop-billing"
    );
    assert.equal(unattended.values.count, t.total(ORDERS));
    assert.equal(out.includes("bank-clerks"), !t.isTeam);
    const problems = checks.filter(({ state, code }) => state === "problem" && code !== "deadLettersGrow");
    assert.deepEqual(problems.filter(({ check }) => !check.includes("broker-b")), []);
    assert.equal(problems.length > 0, t.isStopped, out);
    if (t.isTeam) return;
    assert.deepEqual(pluck(found(/^probe/), "state"), t.sets.flatMap(() => ["ok", "ok", "ok", "ok"]));
    // A broker runs on this machine, so its store is the one to check.
    const { finding } = checks.find(({ check }) => check === "store");
    assert.ok(finding.includes(t.shop.production.directory), finding);
  },
};
