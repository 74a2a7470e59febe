// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { NameServerApi } from "../../../../../src/requests/name_server_api.ts";
import { decodeRecords } from "../../../../../src/protocol/message/records.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import type { TestCluster } from "../../../../harness/cluster.ts";
import { logged } from "../../../../harness/logged.ts";
import { bodyOf } from "../../../../harness/requests.ts";
import { page, sample } from "../../../../harness/metrics.ts";
import { eventually } from "../../../../harness/until.ts";
import { type ControlledSet, TIMEOUT_MS, unlessReopening, withSet } from "./set_steps.ts";

const timeout = TIMEOUT_MS;

async function routedAddresses({ set }: ControlledSet): Promise<string> {
  const client = new RemotingClient();
  try {
    const route = await new NameServerApi(await client.connection(set.nameServer.address)).topicRoute("T");
    return [...route?.brokerDatas[0].brokerAddrs ?? []].sort().join(" ");
  } finally {
    client.close();
  }
}

test(
  "a slave takes over from a stopped master, which returns as its slave",
  { timeout },
  withSet({}, async (steps) => {
    const { members: [one, two], send, settled, bodiesAt } = steps;
    await steps.startAll();
    assert.equal((await send(one, "first")).code, ResponseCode.SUCCESS);
    assert.equal((await send(two, "refused")).code, ResponseCode.SERVICE_NOT_AVAILABLE);
    const end = await one.member.logEnd();
    await one.member.stop();
    await settled(2, [2]);
    assert.equal((await send(two, "second")).code, ResponseCode.SUCCESS);
    await one.start();
    await settled(2, [1, 2]);
    await eventually(async () =>
      await routedAddresses(steps) === `0,${two.member.address} 1,${one.member.address}`
    );
    assert.match(await two.member.admin.config(), /^brokerId=0\n(.|\n)*^brokerRole=SYNC_MASTER$/m);

    await steps.elect(1);
    await settled(1, [1, 2]);
    assert.deepEqual(await bodiesAt(one), ["first", "second"]);
    const lines = `1-0\n2-${end}\n3-${await one.member.logEnd()}\n`;
    for (const [index, { member }] of [one, two].entries()) {
      assert.ok(readFileSync(join(member.store, "epochFileCheckpoint"), "utf8").endsWith(lines));
      assert.equal(
        readFileSync(join(member.store, "brokerIdentity"), "utf8"),
        `DefaultCluster#broker-a#${index + 1}`,
      );
    }
  }),
);

test(
  "a master that is cut off acknowledges nothing, shows nothing, and puts that part aside when it returns",
  { timeout },
  withSet({ pairs: ["slaveTimeout=1500", "controllerHeartBeatTimeoutMills=2000"] }, async (steps) => {
    const { members: [one, two], send, settled, bodiesAt } = steps;
    await steps.startAll();
    await send(one, "acknowledged");
    one.cutLog();
    one.cutController();
    assert.equal((await send(one, "unconfirmed")).code, ResponseCode.FLUSH_SLAVE_TIMEOUT);
    await eventually(async () => (await send(one, "late")).code === ResponseCode.SERVICE_NOT_AVAILABLE);
    assert.deepEqual(await bodiesAt(one), ["acknowledged"]);
    await settled(2, [2]);
    assert.equal((await send(two, "of the new master")).fields?.queueOffset, "1");

    const lines = await logged(async () => {
      one.heal();
      await settled(2, [1, 2]);
    });
    // A member can't tell this cut from one after an unclean election, which removes confirmed messages.
    assert.match(lines.join("\n"), /the master lacks this log from offset \d+ on, so that part is put aside/);
    const cut = join(one.member.store, "rmq", "cut");
    const [name, ...others] = readdirSync(cut);
    assert.deepEqual([name.split("-")[0], others], ["1", []]);
    assert.equal(bodyOf(decodeRecords([readFileSync(join(cut, name))])[0]), "unconfirmed");
    await steps.elect(1);
    await settled(1, [1, 2]);
    assert.deepEqual(await bodiesAt(one), ["acknowledged", "of the new master"]);
  }),
);

test(
  "a silent slave leaves the set before sends time out, and returns when it has caught up",
  { timeout },
  withSet({
    count: 3,
    pairs: ["slaveTimeout=20000", "haMaxTimeSlaveNotCatchup=1000", "slaveReadEnable=true"],
  }, async (steps) => {
    const { members: [one, two, three], send, settled, bodiesAt } = steps;
    await steps.startAll();
    three.cutLog();
    assert.equal((await send(one, "waits")).code, ResponseCode.SUCCESS);
    assert.ok(!steps.record()!.inSync.includes(3));
    await eventually(async () => (await bodiesAt(two)).join() === "waits");
    three.heal();
    await settled(1, [1, 2, 3]);
  }),
);

test(
  "sends are rejected while the set is smaller than minInSyncReplicas",
  { timeout },
  withSet({ pairs: ["minInSyncReplicas=2"] }, async ({ members: [one, two], send, settled }) => {
    await one.start();
    await settled(1, [1]);
    assert.equal((await send(one, "alone")).remark, "in-sync replicas not enough");
    await two.start();
    await settled(1, [1, 2]);
    assert.equal((await send(one, "two copies")).code, ResponseCode.SUCCESS);
    two.cutLog();
    const { code } = await send(one, "one copy");
    assert.ok(
      code === ResponseCode.SLAVE_NOT_AVAILABLE || code === ResponseCode.FLUSH_SLAVE_TIMEOUT,
      `${code}`,
    );
  }),
);

test(
  "a classic pair becomes a set without copying, and a log of another broker is not cut",
  { timeout },
  withSet({ count: 3 }, async (steps) => {
    const { members: [one, two, stranger], send, settled, bodiesAt } = steps;
    await stranger.member.start({}, "brokerName=broker-b");
    await send(stranger, "of another set", { topic: "U" });
    await stranger.member.stop();
    await one.member.start({}, "brokerRole=SYNC_MASTER");
    await two.member.start({}, "brokerRole=SLAVE", "brokerId=1");
    await eventually(async () => (await send(one, "classic")).code === ResponseCode.SUCCESS);
    const bodies = await bodiesAt(one);
    for (const { member } of [two, one]) await member.stop();

    await one.start("brokerRole=SYNC_MASTER");
    await settled(1, [1]);
    await two.start("brokerRole=SLAVE", "brokerId=1");
    await settled(1, [1, 2]);
    await stranger.start();
    await eventually(
      unlessReopening(async () => /no epoch shows/.test((await steps.epochCache(stranger)).problem)),
    );
    await one.member.stop();
    await settled(2, [2]);
    assert.deepEqual(await bodiesAt(two), bodies);
    assert.ok(await stranger.member.logEnd() > 0);
  }),
);

test(
  "a restarted slave shows its log only once a master has confirmed it, and metrics say so",
  { timeout },
  withSet(
    { pairs: ["slaveReadEnable=true", "metricsExporterType=PROM", "metricsPromExporterPort=0"] },
    async (steps) => {
      const { members: [one, two], send, settled, bodiesAt, set } = steps;
      const metrics = async () => {
        const all = await page({ broker: two.member.broker } as TestCluster);
        return ["is_master", "has_master", "in_sync", "controller_reachable", "role_changes_total"]
          .map((name) => sample(all, `rmq_member_${name}`).value).join();
      };
      await steps.startAll();
      await send(one, "first");
      await two.member.stop();
      two.cutController();
      await two.start();
      assert.match((await set.pull(two.member, "reader", "T", 0)).remark!, /until a master has confirmed/);
      assert.equal(await metrics(), "0,0,0,0,0");
      two.heal();
      await settled(1, [1, 2]);
      await eventually(async () => (await bodiesAt(two)).join() === "first");
      await steps.elect(2);
      await settled(2, [1, 2]);
      await eventually(async () => await metrics().catch(String) === "1,1,1,1,1");
    },
  ),
);
