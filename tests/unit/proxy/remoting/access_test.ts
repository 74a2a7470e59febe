// SPDX-License-Identifier: Apache-2.0
/** Access control and TLS for remoting clients, wherever it is turned on: at brokers, at the proxy, or at both. */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { producerHeartbeat } from "../../../../src/requests/heartbeats.ts";
import { changeQuota } from "../../../../src/admin/quotas.ts";
import { createUser, deleteRules, putRules } from "../../../../src/admin/users.ts";
import { endRequest } from "../../../../src/client/transactions.ts";
import { parseOffsetMessageId } from "../../../../src/protocol/message/message_id.ts";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { Dispatch } from "../../../../src/remoting/dispatch.ts";
import { ACCESS_CONTROL, createTopic, grpcTest, ROOT } from "../../grpc/world.ts";
import { mutualTlsKeys, opensslTest, pairsOf, withAuthority } from "../../../harness/certificates.ts";
import { startTestCluster } from "../../../harness/cluster.ts";
import { FIRST_BODY_OFFSET, overhangingRecord } from "../../../harness/imitated_record.ts";
import { eventually, until } from "../../../harness/until.ts";
import { openPort, sendTo } from "./world.ts";

const { SUCCESS, NO_PERMISSION } = ResponseCode;
const CLOSED = pairsOf(ACCESS_CONTROL);
const WITH_USERS = [`innerClientAuthenticationCredentials=${JSON.stringify(ROOT)}`];
const CHECKS = ["transactionTimeOut=1", "transactionCheckInterval=100", "transactionCheckMax=100000"];
const APP = { accessKey: "app", secretKey: "the password" };
/** The underscore makes its retry topic look like that of a group `the` which pops `group`. */
const GROUP = "the_group";

async function addApp({ admin }) {
  for (const topic of ["t", "secret"]) await createTopic(admin, topic);
  await createUser(admin, { username: APP.accessKey, password: APP.secretKey });
  const allow = (resource) => ({
    policyType: "Custom",
    resource,
    actions: ["Pub", "Sub"],
    sourceIps: [],
    decision: "Allow",
  });
  await putRules(admin, { username: "app", rules: [allow("Topic:t"), allow(`Group:${GROUP}`)] });
}

const offsetOf = ({ fields }) => parseOffsetMessageId(fields.msgId).physicalOffset;
const HALF = {
  header: { sysFlag: `${SysFlag.TRANSACTION_PREPARED}` },
  properties: { TRAN_MSG: "true", PGROUP: "pg", UNIQ_KEY: "id" },
};

const PLACES = [
  ["the brokers", CLOSED, []],
  ["the proxy", WITH_USERS, CLOSED],
  ["both", CLOSED, CLOSED],
];

for (const [place, ofBrokers, ofProxy] of PLACES) {
  grpcTest(`with checks at ${place}, a client has its own rights and no others`, ofBrokers, async (world) => {
    await addApp(world);
    const { connect } = await openPort(world, ...ofProxy);
    const [app, root] = [connect({ credentials: APP }), connect({ credentials: ROOT })];
    for (const stranger of [connect(), connect({ credentials: { ...APP, secretKey: "wrong" } })]) {
      assert.equal((await stranger.send("t")).code, NO_PERMISSION);
      assert.equal(
        (await stranger.send("t", "broker-a", { header: { quotaUser: "root" } })).code,
        NO_PERMISSION,
      );
      assert.equal((await stranger.join("stranger", GROUP, "t")).code, NO_PERMISSION);
      assert.equal((await stranger.pull("t", GROUP)).code, NO_PERMISSION);
    }
    assert.equal((await app.send("secret")).code, NO_PERMISSION);
    assert.equal((await app.pull("secret", GROUP)).code, NO_PERMISSION);
    assert.equal((await app.join("app", GROUP, "t")).code, SUCCESS);
    for (const [topic, wanted] of [["t", SUCCESS], ["secret", NO_PERMISSION]]) {
      // These requests state the topic `t`, whichever message they name.
      const fields = { bname: "broker-a", topic: "t", offset: `${offsetOf(await root.send(topic))}` };
      assert.equal((await app.ask({ code: RequestCode.VIEW_MESSAGE_BY_ID, fields })).code, wanted);
      const back = { ...fields, originTopic: "t", group: GROUP, delayLevel: "0", unitMode: "false" };
      assert.equal((await app.ask({ code: RequestCode.CONSUMER_SEND_MSG_BACK, fields: back })).code, wanted);
      const half = await root.send(topic, "broker-a", HALF);
      const end = endRequest("ROLLBACK", {
        topic: "t",
        producerGroup: "pg",
        tranStateTableOffset: Number(half.fields.queueOffset),
        commitLogOffset: offsetOf(half),
        fromTransactionCheck: false,
        msgId: "id",
        transactionId: "id",
      }, "broker-a");
      assert.equal((await app.ask(end)).code, wanted);
    }
  });

  grpcTest(
    `with checks at ${place}, a body that imitates a record opens no messages`,
    ofBrokers,
    async (world) => {
      await addApp(world);
      const { connect } = await openPort(world, ...ofProxy);
      const app = connect({ credentials: APP });
      assert.equal(offsetOf(await app.send("t", "broker-a", { body: overhangingRecord("t") })), 0);
      await connect({ credentials: ROOT }).send("secret", "broker-a", { body: "hush".repeat(400) });
      const fields = { bname: "broker-a", offset: `${FIRST_BODY_OFFSET}`, group: GROUP, delayLevel: "0" };
      for (const code of [RequestCode.VIEW_MESSAGE_BY_ID, RequestCode.CONSUMER_SEND_MSG_BACK]) {
        assert.notEqual((await app.ask({ code, fields })).code, SUCCESS);
      }
    },
  );

  grpcTest(
    `with checks at ${place}, a revoked right ends long polls and memberships`,
    ofBrokers,
    async (world) => {
      await addApp(world);
      const { connect } = await openPort(world, ...ofProxy);
      const [app, root] = [connect({ credentials: APP }), connect({ credentials: ROOT })];
      await app.join("app", GROUP, "t");
      const pulling = app.pull("t", GROUP);
      await app.maxOffset("t");
      assert.equal(await root.members(GROUP), "app");
      await deleteRules(world.admin, "app", "Topic:t");
      assert.equal((await pulling).code, NO_PERMISSION);
      await eventually(async () => await root.members(GROUP) === "");
      assert.equal((await app.maxOffset("t")).code, NO_PERMISSION);
      assert.equal(await root.members(GROUP), "");
    },
  );

  grpcTest(`with checks at ${place}, only a producer of its topic is asked about a transaction`, [
    ...ofBrokers,
    ...CHECKS,
  ], async (world) => {
    await addApp(world);
    const { connect } = await openPort(world, ...ofProxy);
    const asked = [];
    const producers = [APP, ROOT].map((credentials) => {
      const onCheck = ({ fields }) => {
        asked.push(`${credentials.accessKey} ${fields.bname}`);
        return { code: SUCCESS };
      };
      return connect({
        credentials,
        dispatch: new Dispatch(new Map([[RequestCode.CHECK_TRANSACTION_STATE, onCheck]])),
      });
    });
    for (const [at, producer] of producers.entries()) await producer.ask(producerHeartbeat(`p${at}`, "pg"));
    await producers[1].send("secret", "broker-a", HALF);
    await until(() => asked.length >= 4);
    assert.deepEqual([...new Set(asked)], ["root broker-a"]);
  });
}

grpcTest("a proxy's dry run lends strangers nothing", CLOSED, async (world) => {
  await addApp(world);
  const { connect } = await openPort(world, ...CLOSED, "accessDryRun=true");
  assert.equal((await connect().send("t")).code, NO_PERMISSION);
  assert.equal((await connect({ credentials: APP }).send("t")).code, SUCCESS);
});

grpcTest("a proxy without the cluster's users serves nobody", [], async (world) => {
  await createTopic(world.admin, "t");
  const client = (await openPort(world, ...CLOSED, "rocketMQClusterName=Other")).connect({
    credentials: ROOT,
  });
  assert.equal((await client.send("t")).code, NO_PERMISSION);
  const route = await client.ask({ code: RequestCode.GET_ROUTEINFO_BY_TOPIC, fields: { topic: "t" } });
  assert.equal(route.code, NO_PERMISSION);
});

grpcTest("brokers count a client against its own quotas", CLOSED, async (world) => {
  await addApp(world);
  await changeQuota(world.admin, {
    type: "User",
    name: "app",
    limits: { connections: 1, openTransactions: 1 },
  });
  const { connect } = await openPort(world);
  const app = connect({ credentials: APP });
  assert.equal((await app.send("t", "broker-a", HALF)).code, SUCCESS);
  const exempt = { ...HALF, header: { ...HALF.header, quotaUser: "" } };
  assert.match((await app.send("t", "broker-a", exempt)).remark, /openTransactions/);
  assert.match((await connect({ credentials: APP }).send("t")).remark, /connections/);
});

grpcTest(
  "with checks at the proxy alone, a user can't name another one's quotas",
  WITH_USERS,
  async (world) => {
    await addApp(world);
    const app = (await openPort(world, ...CLOSED)).connect({ credentials: APP });
    assert.equal((await app.send("t", "broker-a", { header: { quotaUser: "other" } })).code, NO_PERMISSION);
  },
);

grpcTest("a proxy checks the accounts of ACL 1.0", [], async (world) => {
  const home = join(world.cluster.directory, "home");
  mkdirSync(join(home, "conf"), { recursive: true });
  const credentials = { ...APP, accessKey: "application" };
  const account = { ...credentials, defaultTopicPerm: "DENY", topicPerms: ["t=PUB"] };
  writeFileSync(join(home, "conf", "plain_acl.yml"), JSON.stringify({ accounts: [account] }));
  const { connect } = await openPort(world, "enableACL=true", `rocketmqHome=${home}`);
  const app = connect({ credentials });
  assert.equal((await app.send("t")).code, SUCCESS);
  assert.match((await app.send("secret")).remark, /permission/i);
  assert.notEqual((await connect().send("t")).code, SUCCESS);
});

for (const sendsHeader of [false, true]) {
  const name = `TLS protects both legs${sendsHeader ? ", behind a PROXY header" : ""}`;
  opensslTest(name, { timeout: 120_000 }, () =>
    withAuthority(async (ca) => {
      const tls = pairsOf(mutualTlsKeys(ca));
      const cluster = await startTestCluster(...tls, "trustedProxies=127.0.0.1");
      const cleanUps = [() => cluster.stop()];
      try {
        const world = { cluster, defer: (cleanUp) => cleanUps.unshift(cleanUp) };
        const { connect } = await openPort(world, ...tls, `remotingSendProxyProtocol=${sendsHeader}`);
        const client = connect({ tls: { ...ca.issue("client"), trustCertPath: ca.certPath } });
        assert.equal((await client.send("t")).code, SUCCESS);
        assert.equal((await client.join("c", "g", "t")).code, SUCCESS);
        await assert.rejects(connect().ask(sendTo("t", "broker-a")), /closed/);
        await assert.rejects(connect({ tls: { trustCertPath: ca.certPath } }).ask(sendTo("t", "broker-a")));
      } finally {
        for (const cleanUp of cleanUps) await cleanUp();
      }
    }));
}
