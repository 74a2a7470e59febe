// SPDX-License-Identifier: Apache-2.0
/** An acting master delivers delayed and timed messages, even across broker crashes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NameServerApi } from "../../../../../src/requests/name_server_api.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { PopRequests } from "../../../../harness/pop_requests.ts";
import { eventually } from "../../../../harness/until.ts";
import {
  ASKING_SOON,
  bodiesAt,
  followed,
  HALF,
  isActing,
  kill,
  logOf,
  newProducer,
  QUEUE_COUNT,
  returnMaster,
  send,
  stopMaster,
  TIMEOUT_MS,
  withTwoSets,
} from "./two_sets.ts";
import { DEAD_ADDRESS } from "../../../../harness/dead_address.ts";

test(
  "delayed and timed messages are delivered while their master is offline, and after it returns",
  { timeout: TIMEOUT_MS },
  withTwoSets(async ({ set, master, slave, other }) => {
    await send(set, "delivered", { DELAY: "1" });
    await eventually(async () => (await bodiesAt(set, master)).length === 1);
    await followed(set);
    await send(set, "delayed 2", { DELAY: "2" });
    await send(set, "delayed 3", { DELAY: "3" });
    await send(set, "timed", { TIMER_DELAY_MS: "5500" });
    await send(set, "timed long", { TIMER_DELAY_MS: "60000" });
    const end = await stopMaster(set);

    await eventually(() => isActing(set));
    await eventually(async () => (await bodiesAt(set, other)).length >= 3);
    assert.deepEqual(await bodiesAt(set, other), ["delayed 2", "delayed 3", "timed"]);
    assert.equal(await slave.logEnd(), end, "nothing is stored at the slave");
    assert.deepEqual(logOf(slave).subarray(0, end), logOf(master).subarray(0, end));

    await returnMaster(set);
    await send(set, "after", { DELAY: "1" });
    await eventually(async () => (await bodiesAt(set, master)).includes("after"));
    assert.deepEqual(await bodiesAt(set, master), ["after", "delivered"], "nothing comes twice");
    await set.caughtUp();
  }),
);

test(
  "every message is delivered, whichever broker is killed",
  { timeout: TIMEOUT_MS },
  withTwoSets(
    async ({ set, master, slave, other }) => {
      const producer = await newProducer(set, () => "COMMIT");
      const kinds = [
        () => ({ DELAY: "1" }),
        () => ({ DELAY: "2" }),
        (index: number) => ({ TIMER_DELAY_MS: String(1500 + 40 * index) }),
        () => HALF,
      ];
      const sent: string[] = [];
      for (let index = 0; index < 160; index++) {
        const body = `m${index}`;
        const { code } = await send(set, body, kinds[index % kinds.length](index));
        assert.equal(code, ResponseCode.SUCCESS);
        sent.push(body);
      }
      await followed(set);
      await kill(set, master);
      const atOther = () => bodiesAt(set, other);
      await eventually(async () => (await atOther()).length >= 20);
      await kill(set, slave);
      await slave.start();
      await eventually(() => isActing(set));
      await eventually(async () => (await atOther()).length >= 40);
      await master.start();
      const missing = async () => {
        const bodies = new Set([...await bodiesAt(set, master), ...await atOther()]);
        return sent.filter((body) => !bodies.has(body));
      };
      await eventually(async () => (await missing()).length === 0);
      assert.equal((await send(set, "after")).code, ResponseCode.SUCCESS);
      await set.caughtUp();
      const end = await master.logEnd();
      assert.deepEqual(logOf(slave).subarray(0, end), logOf(master).subarray(0, end));
      producer.stop();
    },
    ...ASKING_SOON,
  ),
);

test(
  "a slave whose master answers does not act, though no name server knows the master",
  { timeout: TIMEOUT_MS },
  withTwoSets(async ({ set, master, slave, other }) => {
    await followed(set);
    await send(set, "delayed 2", { DELAY: "2" });
    await set.caughtUp();
    const client = new RemotingClient();
    const nameServer = NameServerApi.at(client, set.nameServer.address);
    const fields = {
      brokerName: "broker-a",
      clusterName: "DefaultCluster",
      brokerId: "0",
      brokerAddr: master.address,
    };
    const request = { code: RequestCode.UNREGISTER_BROKER, fields };
    assert.equal((await client.request(set.nameServer.address, request, 3000)).code, ResponseCode.SUCCESS);
    const isKnown = async () =>
      (await nameServer.clusterInfo()).brokerAddrTable.get("broker-a")!.brokerAddrs.has(0);
    while ((await bodiesAt(set, master)).length < 1) assert.equal(await isActing(set), false);
    assert.equal(await isKnown(), false);
    assert.deepEqual(await bodiesAt(set, other), []);

    await followed(set);
    await send(set, "delayed 3", { DELAY: "3" });
    await stopMaster(set);
    await eventually(() => isActing(set));
    await eventually(async () => (await bodiesAt(set, other)).length === 1);
    assert.deepEqual(await bodiesAt(set, other), ["delayed 3"]);
    assert.deepEqual(await bodiesAt(set, slave), ["delayed 2"]);
    client.close();
  }),
);

test(
  "a slave pauses only for a plausible master, and only while that master is reachable",
  { timeout: TIMEOUT_MS },
  withTwoSets(async ({ set, master, other }) => {
    await followed(set);
    await stopMaster(set);
    await eventually(() => isActing(set));
    const client = new RemotingClient();
    const announce = (masterAddress: string, brokerName?: string) => {
      const fields = { masterHaAddress: DEAD_ADDRESS, masterFlushOffset: "0", masterAddress };
      return client.request(set.slave.address, {
        code: RequestCode.EXCHANGE_BROKER_HA_INFO,
        fields: brokerName === undefined ? fields : { ...fields, brokerName },
      }, 10_000);
    };
    assert.notEqual((await announce(DEAD_ADDRESS)).code, ResponseCode.SUCCESS, "the address is unreachable");
    assert.notEqual(
      (await announce(other.address)).code,
      ResponseCode.SUCCESS,
      "who is there has another name",
    );
    assert.notEqual((await announce(master.address, "broker-b")).code, ResponseCode.SUCCESS);
    assert.equal(await isActing(set), true);
    assert.equal((await announce(master.address)).code, ResponseCode.SUCCESS);
    assert.equal(await isActing(set), false);
    client.close();
    await eventually(() => isActing(set));
    await returnMaster(set);
  }),
);

test(
  "messages that no master accepts wait until one is available",
  { timeout: TIMEOUT_MS },
  withTwoSets(async ({ set, master, slave, other }) => {
    await master.admin.createTopic("Only_here", QUEUE_COUNT);
    await followed(set);
    for (const [body, delay, topic] of [["a", "2", "T"], ["b", "3", "T"], ["mine", "4", "Only_here"]]) {
      await send(set, body, { DELAY: delay }, topic);
    }
    await send(set, "timed", { TIMER_DELAY_MS: "5000" });
    const allDueMs = Date.now() + 6000;
    await set.caughtUp();
    await other.stop();
    await master.stop();
    const offsets = async () => (await slave.api.delayOffsets()).offsetTable as Record<string, number>;
    await eventually(() => Promise.resolve(Date.now() > allDueMs + 500));
    assert.deepEqual(await offsets(), {}, "all are due, and no master accepts them");
    await other.start();
    await eventually(async () => (await bodiesAt(set, other)).length === 3);
    assert.deepEqual(await bodiesAt(set, other), ["a", "b", "timed"]);
    await eventually(async () => Object.keys(await offsets()).join() === "2,3");

    await master.start();
    await eventually(async () => (await bodiesAt(set, master, "Only_here")).length === 1);
    assert.deepEqual(await bodiesAt(set, master), []);
  }),
);

test(
  "without enableRemoteEscape everything waits for the master",
  { timeout: TIMEOUT_MS },
  withTwoSets(async ({ set, master, slave, other }) => {
    await followed(set);
    await send(set, "delayed", { DELAY: "2" });
    await send(set, "timed", { TIMER_DELAY_MS: "5000" });
    const allDueMs = Date.now() + 5000;
    await set.caughtUp();
    await master.stop();
    await eventually(() => isActing(set));
    await eventually(() => Promise.resolve(Date.now() > allDueMs + 500));
    assert.deepEqual(await bodiesAt(set, other), []);
    const requests = new PopRequests(slave.address, "broker-a");
    assert.equal((await requests.pop("T", "pg")).code, ResponseCode.SERVICE_NOT_AVAILABLE);
    requests.close();
    await master.start();
    await eventually(async () => (await bodiesAt(set, master)).length === 2);
  }, "enableRemoteEscape=false"),
);
