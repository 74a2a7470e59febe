// SPDX-License-Identifier: Apache-2.0
/** Java clients and mqadmin with both generations of access control, and users that Apache has stored. */
import assert from "node:assert/strict";
import { mkdir, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { ApacheVersion } from "../harness/processes/apache.ts";
import type { Child } from "../harness/processes/child.ts";
import { accessControlKeys } from "../harness/closed_broker.ts";
import { Driver } from "./driver.ts";
import {
  type BrokerSite,
  type Make,
  newBrokerSite,
  startBroker,
  startNameServer,
  Workspace,
} from "../harness/processes/servers.ts";
import { interopTest, lazily, VERSIONS } from "./suite.ts";
import { HURRY } from "./world.ts";

const ADMIN = { accessKey: "operator", secretKey: "password-of-operator" };
const SERVICE = { accessKey: "service", secretKey: "password-of-service" };
const COMMON = { bindAddress: "127.0.0.1", innerClientAuthenticationCredentials: JSON.stringify(ADMIN) };
const ACL_2 = accessControlKeys(ADMIN);
const OPTIONS = { needs: VERSIONS, onlyRmq: true, isLong: true };
const SCENARIOS = [
  "SendBatch",
  "ReconsumeLater",
  "Orderly",
  "LitePullSubscribe",
  "OffsetsByTime",
  "ViewAndQuery",
  "RequestReply",
  "TransactionRun",
];

const world = lazily(async () => {
  const workspace = await Workspace.create();
  const { address: namesrv, child } = await startNameServer("rmq", workspace, {
    ...COMMON,
    namesrvAuthenticationEnabled: true,
  });
  const drivers = await Promise.all(VERSIONS.map((version) => Driver.start(version, workspace, HURRY)));
  for (const home of (await readdir(workspace.path)).filter((name) => name.startsWith("driver-"))) {
    await writeFile(
      join(workspace.path, home, "conf", "tools.yml"),
      `accessKey: ${ADMIN.accessKey}\nsecretKey: ${ADMIN.secretKey}\n`,
    );
  }
  const servers: Child[] = [child];
  const driver = (version: ApacheVersion) => drivers[VERSIONS.indexOf(version)];
  const mqadmin = (line: string, version: ApacheVersion = "5.5.0") =>
    driver(version).admin(...line.split(" "), "-n", namesrv);
  const change = async (line: string, version?: ApacheVersion) =>
    assert.match(await mqadmin(line, version), /success/);
  await change(`createUser -b ${namesrv} -u service -p ${SERVICE.secretKey}`);
  return {
    workspace,
    namesrv,
    driver,
    mqadmin,
    change,
    site: (name: string, more: BrokerSite["properties"]) =>
      newBrokerSite(workspace, { name, cluster: "Closed", namesrv, properties: { ...COMMON, ...more } }),
    async start(make: Make, site: BrokerSite) {
      const broker = await startBroker(make, site, workspace);
      servers.push(broker);
      await driver("5.5.0").adminUntil(
        new RegExp(site.address),
        "topicRoute",
        "-t",
        site.name,
        "-n",
        namesrv,
      );
      return broker;
    },
    async stop() {
      await Promise.all([...drivers, ...servers].map((one) => one.kill()));
      await workspace.remove();
    },
  };
});

/** Runs scenarios as a user who may only send and consume. */
async function runClients({ address }: BrokerSite, scenarios: readonly string[], refusal: RegExp) {
  const { namesrv, driver, change } = await world.get();
  await change(`updateTopic -b ${address} -t AppSecret`);
  for (const version of VERSIONS) {
    const topicOf = (scenario: string) => `App${scenario}${version[0]}`;
    for (const scenario of scenarios) {
      await change(`updateTopic -b ${address} -t ${topicOf(scenario)} -r 4 -w 4`);
    }
    await Promise.all(scenarios.map((scenario) => {
      const topic = topicOf(scenario);
      const more = scenario === "TransactionRun" ? { prefixes: "commit", expect: 4 } : {};
      return driver(version).mustRun(scenario, { ...SERVICE, namesrv, topic, group: `g_${topic}`, ...more });
    }));
    const { failure } = await driver(version).run("SendBatch", { ...SERVICE, namesrv, topic: "AppSecret" });
    assert.match(failure!, refusal);
  }
}

interopTest(
  "ACL 2.0: Apache's users are copied to a slave, taken over, and serve Java clients",
  OPTIONS,
  async () => {
    const { site, start, mqadmin, change, driver, namesrv } = await world.get();
    const master = await site("broker-a", ACL_2);
    const createUsers = async () => {
      for (
        const line of [
          `createUser -u service -p ${SERVICE.secretKey}`,
          "createUser -u retired -p other -t Super",
          "updateUser -u retired -s disable",
          "createUser -u deleted -p other",
          "deleteUser -u deleted",
          "createAcl -s User:service -r Topic:App*,Topic:gone -a Pub,Sub -d Allow -i 127.0.0.0/8",
          "createAcl -s User:service -r Group:* -a Sub -d Allow",
          "updateAcl -s User:service -r Topic:AppSecret,* -a All -d Deny",
          "deleteAcl -s User:service -r Topic:gone",
        ]
      ) await change(`${line} -b ${master.address}`);
    };
    const tables = async ({ address }: BrokerSite) => {
      const lines = [];
      for (const line of ["listUser", "listAcl", "getUser -u service", "getAcl -s User:service"]) {
        lines.push(...(await mqadmin(`${line} -b ${address}`)).replaceAll(address, "").split("\n"));
      }
      return lines.sort();
    };
    const apache = await start("apache-5.5.0", master);
    await createUsers();
    // A master with an empty log would wait for the slave, which is down at the takeover.
    await change(`updateTopic -b ${master.address} -t Earlier -r 1 -w 1`);
    await driver("5.5.0").adminUntil(/SEND_OK/, "sendMessage", "-t", "Earlier", "-p", "x", "-n", namesrv);
    const expected = await tables(master);
    assert.match(expected.join("\n"), /Topic:App\*.*127.0.0.0\/8/);

    const slaveSite = await site("broker-a", { ...ACL_2, brokerId: 1, brokerRole: "SLAVE" });
    const slave = await start("rmq", slaveSite);
    await driver("5.5.0").adminUntil(/service/, "listUser", "-b", slaveSite.address, "-n", namesrv);
    assert.deepEqual(await tables(slaveSite), expected);
    await slave.stop();
    await apache.kill();

    const broker = await start("rmq", master);
    assert.deepEqual(await tables(master), expected);
    await runClients(master, SCENARIOS, /User:service has no permission to access Topic:AppSecret/);
    for (const name of ["service", "retired"]) await change(`deleteUser -c Closed -u ${name}`);
    await createUsers();
    assert.deepEqual(await tables(master), expected);
    for (const command of ["copyUser", "copyAcl"]) {
      await change(`${command} -f ${master.address} -t ${namesrv}`);
    }
    assert.deepEqual(await tables({ ...master, address: namesrv }), expected);
    await broker.stop();
  },
);

interopTest("ACL 1.0: mqadmin 4.9 manages the accounts of Java clients", OPTIONS, async () => {
  const { workspace, site, start, mqadmin, change } = await world.get();
  const rocketmqHome = await workspace.directory("home");
  await mkdir(join(rocketmqHome, "conf"));
  await writeFile(
    join(rocketmqHome, "conf", "plain_acl.yml"),
    JSON.stringify({ accounts: [{ ...ADMIN, admin: true }] }),
  );
  const broker = await site("broker-b", { aclEnable: true, rocketmqHome });
  await start("rmq", broker);
  const at = `-b ${broker.address}`;
  await change(
    `updateAclConfig ${at} -a service -s ${SERVICE.secretKey} -i PUB|SUB -u SUB -t AppSecret=DENY`,
    "4.9.7",
  );
  await change(`updateGlobalWhiteAddr ${at} -g 192.0.2.*`, "4.9.7");
  assert.match(await mqadmin(`getAclConfig ${at}`, "4.9.7"), /192\.0\.2\.\*[^]*AppSecret=DENY/);
  assert.match(await mqadmin(`clusterAclConfigVersion ${at}`, "4.9.7"), /broker-b.*plain_acl.yml\s+2\s/);
  await runClients(broker, ["ReconsumeLater"], /AclException: No permission for topic:AppSecret/);
  await change(`deleteAclConfig ${at} -a service`, "4.9.7");
});

world.teardown((started) => started.stop());
