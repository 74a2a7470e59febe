// SPDX-License-Identifier: Apache-2.0
/** mqadmin, whose requests the Dashboard makes too, on two sets with a catalog and access control. */
import assert from "node:assert/strict";
import { readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { accessControlKeys, catalogKeys, INNER } from "../harness/closed_broker.ts";
import { Driver } from "./driver.ts";
import { newBrokerSite, startBroker, startNameServer, Workspace } from "../harness/processes/servers.ts";
import { interopTest, lazily } from "./suite.ts";

const ADMIN = { username: "operator", password: "password-of-operator" };
const COMMON = {
  bindAddress: "127.0.0.1",
  ...catalogKeys("broker-a"),
  initAuthenticationUser: JSON.stringify(ADMIN),
};
const OPTIONS = { needs: ["5.5.0"], onlyRmq: true, isLong: true } as const;

const world = lazily(async () => {
  const workspace = await Workspace.create();
  const nameServer = await startNameServer("rmq", workspace, {
    ...COMMON,
    namesrvAuthenticationEnabled: true,
  });
  const namesrv = nameServer.address;
  const driver = await Driver.start("5.5.0", workspace);
  const home = (await readdir(workspace.path)).find((name) => name.startsWith("driver-"))!;
  await writeFile(
    join(workspace.path, home, "conf", "tools.yml"),
    `accessKey: ${ADMIN.username}\nsecretKey: ${ADMIN.password}\n`,
  );
  const wordsOf = (line: string) => [...line.split(" "), "-n", namesrv];
  const servers = [nameServer.child];
  const addresses: string[] = [];
  for (const name of ["broker-a", "broker-b"]) {
    const properties = { ...accessControlKeys(INNER), ...COMMON };
    const site = await newBrokerSite(workspace, { name, cluster: "Shared", namesrv, properties });
    servers.push(await startBroker("rmq", site, workspace));
    addresses.push(site.address);
  }
  await driver.adminUntil(/broker-a[^]*broker-b/, ...wordsOf("clusterList"));
  await driver.adminUntil(/operator/, ...wordsOf(`listUser -b ${addresses[1]}`));
  const mqadmin = (line: string) => driver.admin(...wordsOf(line));
  return {
    namesrv,
    a: addresses[0],
    b: addresses[1],
    mqadmin,
    /** mqadmin prints a failure, and may still exit with 0. */
    async change(line: string) {
      const printed = await mqadmin(line);
      assert.match(printed, /success/, line);
      assert.doesNotMatch(printed, /Exception|fail/, line);
    },
    async stop() {
      await Promise.all([driver, ...servers].map((one) => one.kill()));
      await workspace.remove();
    },
  };
});

interopTest("mqadmin creates, changes and deletes a topic through the catalog", OPTIONS, async () => {
  const { a, b, mqadmin, change } = await world.get();
  await change("updateTopic -c Shared -t Orders -r 2 -w 2 -a +message.type=FIFO");
  await change(`updateTopic -b ${b} -t Orders -r 3 -w 3 -a +reserve.time=720`);
  const route = await mqadmin("topicRoute -t Orders");
  assert.deepEqual(route.match(/(?<="writeQueueNums":)\d+/g)?.sort(), ["2", "3"]);
  await change(`updateTopicPerm -b ${a} -t Orders -p 4`);
  await change("deleteTopic -c Shared -t Orders");
  assert.doesNotMatch(await mqadmin("topicList"), /Orders/);
  await change(`updateTopic -b ${b} -t Orders -a +message.type=NORMAL`);
  assert.deepEqual((await mqadmin("topicRoute -t Orders")).match(/(?<="brokerName":")[^"]+/g), [
    "broker-b",
    "broker-b",
  ]);
});

interopTest(
  "a group that mqadmin defines on one set holds on both, until it is deleted",
  OPTIONS,
  async () => {
    const { b, mqadmin, change } = await world.get();
    await change(`updateSubGroup -b ${b} -g Billing -r 3`);
    const retriesOf = async () =>
      (await mqadmin("getConsumerConfig -g Billing")).match(/(?<=retryMaxTimes\s*= *)\d+/g);
    assert.deepEqual(await retriesOf(), ["3", "3"]);
    await change("updateSubGroup -c Shared -g Billing -r 5");
    assert.deepEqual(await retriesOf(), ["5", "5"]);
    await change("deleteSubGroup -c Shared -g Billing");
  },
);

interopTest("users and rules that mqadmin writes to the brokers reach the name server", OPTIONS, async () => {
  const { namesrv, b, mqadmin, change } = await world.get();
  await change("createUser -c Shared -u service -p password-of-service");
  await change("createAcl -c Shared -s User:service -r Topic:Orders -a Pub -d Allow");
  await change(`updateAcl -b ${b} -s User:service -r Topic:Bundles -a Sub -d Allow`);
  await change("updateUser -c Shared -u service -s disable");
  assert.match(await mqadmin(`getUser -b ${namesrv} -u service`), /service .*disable/);
  assert.match(
    await mqadmin(`getAcl -b ${namesrv} -s User:service`),
    /Topic:Orders[^]*Topic:Bundles|Topic:Bundles[^]*Topic:Orders/,
  );
  await change("deleteAcl -c Shared -s User:service");
  await change("deleteUser -c Shared -u service");
  assert.doesNotMatch(await mqadmin(`listUser -b ${namesrv}`), /service/);
});

world.teardown((started) => started.stop());
