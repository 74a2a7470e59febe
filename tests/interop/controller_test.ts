// SPDX-License-Identifier: Apache-2.0
/** rmq's controller with the stock brokers and mqadmin of Apache 5.4.0, and beside Apache's own controller. */
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { heartbeatRequest } from "../../src/requests/controller_api.ts";
import { parseJson } from "../../src/protocol/java_json.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { etcdMissing } from "../system/failover/etcd.ts";
import { PROCESS_FAULTS, suffer } from "../system/failover/faults.ts";
import { assertSafe, Load } from "../system/failover/load.ts";
import { SET, Site } from "../system/failover/site.ts";
import { Driver } from "./driver.ts";
import { freePort } from "../harness/processes/ports.ts";
import { interopTest } from "./suite.ts";

const test = (name: string, run: () => Promise<void>) =>
  interopTest(name, { needs: ["5.4.0"], isLong: true, skip: etcdMissing }, run);

/** Plays three brokers. Returns each response without its remark. */
async function converse(site: Site, addresses: readonly string[]): Promise<unknown[]> {
  const [controller] = site.controllerAddresses;
  const transcript: unknown[] = [];
  const brokers = addresses.map(() => new RemotingClient());
  const ask = async (code: number, values: object, json?: unknown) => {
    const fields = Object.fromEntries(
      Object.entries({ ...SET, ...values }).map(([key, value]) => [key, String(value)]),
    );
    const body = json === undefined ? undefined : new TextEncoder().encode(JSON.stringify(json));
    const answer = await site.client.request(controller, { code, fields, body }, 30_000);
    const isRead = answer.code === 0 || answer.code === 2011;
    const said = isRead && { ...answer.fields, ...answer.body && parseJson(answer.body) as object };
    transcript.push({ asked: [code, values, json], code: answer.code, ...said });
  };
  const beat = (brokerId: number) =>
    brokers[brokerId - 1].request(
      controller,
      heartbeatRequest({
        ...SET,
        brokerId,
        brokerAddr: addresses[brokerId - 1],
        epoch: -1,
        confirmOffset: 0,
        maxOffset: brokerId,
        heartbeatTimeoutMills: 600_000,
        electionPriority: 1,
      }),
      30_000,
    );
  const register = (id: number) => ask(1003, { brokerId: id, brokerAddress: addresses[id - 1] });
  const elect = (brokerId: number, designateElect = false) => ask(1002, { brokerId, designateElect });
  const alter = (
    masterBrokerId: number,
    masterEpoch: number,
    syncStateSetEpoch: number,
    ...syncStateSet: number[]
  ) => ask(1001, { masterBrokerId, masterEpoch }, { syncStateSet, syncStateSetEpoch });
  const clean = (ids: string) => ask(1011, { brokerControllerIdsToClean: ids });

  await ask(1004, {}), await elect(1), await alter(1, 1, 1, 1), await clean("1");
  await ask(1013, { appliedBrokerId: 2, registerCheckCode: "x:1;1" });
  for (const id of [1, 2, 3]) {
    await ask(1012, {});
    for (const time of [1, 1, 2]) {
      await ask(1013, { appliedBrokerId: id, registerCheckCode: `${addresses[id - 1]};${time}` });
    }
  }
  await register(1), await ask(1004, {}), await beat(1), await elect(1);
  await register(2), await elect(2), await alter(1, 1, 1, 1, 2), await beat(2), await beat(3);
  await alter(1, 1, 1, 1), await alter(2, 1, 1, 1, 2), await alter(1, 2, 1, 1, 2), await alter(1, 1, 0, 1, 2);
  await alter(1, 1, 1, 1, 9), await alter(1, 1, 1, 2), await alter(1, 1, 1, 1, 2), await ask(1004, {});
  await elect(3, true), await elect(1, true), await elect(2, true), await alter(2, 2, 3, 1, 2, 3);
  await ask(1006, {}, [SET.brokerName, "unknown"]);
  brokers[1].close();
  await site.until("the election", async () => (await site.state())!.masterBrokerId !== 2);
  await ask(1004, {}), await clean("1"), await clean("x"), await clean(""), await clean("2");
  await ask(1006, {}, [SET.brokerName]), await register(2), await ask(1012, {});
  for (const broker of brokers) broker.close();
  return transcript;
}

/** `value` without the keys that `model` lacks, and with numbers as text: rmq may say more than Apache. */
function shapedLike(value: unknown, model: unknown): unknown {
  if (typeof model !== "object" || model === null || typeof value !== "object" || value === null) {
    return String(value);
  }
  if (Array.isArray(value)) return value.map((item, index) => shapedLike(item, model[index]));
  return Object.fromEntries(Object.keys(model).map((key) => [key, shapedLike(value[key], model[key])]));
}

test("the controller answers as Apache's does", async () => {
  const addresses = await Promise.all([1, 2, 3].map(async () => `127.0.0.1:${await freePort()}`));
  const run = (hasApacheController: boolean) =>
    Site.with({ brokers: [], size: 1, hasApacheController }, (site) => converse(site, addresses));
  const [apache, rmq] = await Promise.all([run(true), run(false)]);
  assert.deepEqual(shapedLike(rmq, apache), shapedLike(apache, apache));
  const names = (answer: unknown) =>
    Object.keys(answer as object).filter((key) => /^master(Br|Ad)/.test(key)).sort();
  assert.deepEqual(rmq.map(names), apache.map(names));
});

test("stock brokers fail over and outlive the loss of etcd's data, and mqadmin steers them", () =>
  Site.with({ brokers: ["apache-5.4.0", "apache-5.4.0"], size: 1 }, async (site) => {
    const [one, two] = site.brokers;
    const driver = await Driver.start("5.4.0", site.workspace);
    try {
      const at = ["-a", site.controllerAddresses[0]];
      const set = [...at, "-b", SET.brokerName];
      const load = new Load(site, { senders: 1, pauseMs: 20 });
      await load.served();
      await driver.adminUntil(
        RegExp(`LeaderAddress\\s+${at[1]}\\s+#Peer:\\s+n0:${at[1]}`),
        "getControllerMetaData",
        ...at,
      );
      await driver.adminUntil(/#MasterBrokerId\s+1\n[^]*#SyncStateSetNums\s+2/, "getSyncStateSet", ...set);
      assert.match(await driver.admin("getControllerConfig", ...at), /controllerType\s+=\s+etcd/);
      assert.match(
        await driver.admin("updateControllerConfig", ...at, "-k", "enableTopicList", "-v", "true"),
        /success/,
      );
      // A deposed Apache master can acknowledge a send that its successor lacks.
      await load.pausedFor(async () => {
        assert.match(
          await driver.admin("electMaster", ...at, "-b", "2", "-bn", SET.brokerName, "-c", SET.clusterName),
          /#MasterEpoch\s+2/,
        );
        assert.equal(await site.inSync(), two);
      });
      await load.served();

      await site.etcd[0].kill();
      await rm(join(site.workspace.path, site.etcd[0].name), { recursive: true });
      await site.etcd[0].start();
      await site.until("the rebuilt record", async () => (await site.state())!.masterEpoch > 1000);
      assert.equal(await site.inSync(), two);
      await load.served();

      await two.kill();
      assert.equal(await site.master(two), one);
      assertSafe(await load.verdict([one]));
      const clean = ["cleanBrokerMetadata", ...at, "-bn", SET.brokerName, "-c", SET.clusterName, "-b"];
      assert.match(await driver.admin(...clean, "1"), /is alive/);
      assert.match(await driver.admin(...clean, "2"), /success/);
      assert.equal((await site.state())!.replicas.length, 1);
    } finally {
      await driver.kill();
    }
  }));

// These show that the checks of tests/system/failover can fail.
for (
  const name of [
    "controllers, slaves and master die in turn",
    "the master hears neither controllers nor slaves",
  ] as const
) {
  if (!process.env.RMQ_LONG) continue;
  test(`Apache's brokers lose acknowledged messages when ${name}`, () =>
    Site.with({ brokers: ["apache-5.4.0", "apache-5.4.0"], size: 1 }, async (site) => {
      const load = new Load(site, { senders: 1, pauseMs: 20 });
      await suffer(site, load, PROCESS_FAULTS[name]);
      assert.notEqual((await load.verdict([await site.master()])).lost, 0);
    }));
}
