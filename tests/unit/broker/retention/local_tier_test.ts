// SPDX-License-Identifier: Apache-2.0
/** A topic that outlasts the log without tiered storage, through a lost disk, a failover and a restore. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { adminPeer } from "../../../../src/requests/ask.ts";
import { createUser, putRules } from "../../../../src/admin/users.ts";
import { MasterApi } from "../../../../src/requests/master_api.ts";
import { AdminApi } from "../../../../src/client/mod.ts";
import { offsetMessageId } from "../../../../src/protocol/message/message_id.ts";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { Rmq } from "../../cli/admin/rmq.ts";
import { facts } from "../../cli/store/backup_steps.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../../harness/broker_set.ts";
import { eventually } from "../../../harness/until.ts";
import { withSet } from "../replication/controlled/set_steps.ts";
import { expire, EXPIRING, fill } from "./steps.ts";

const SENT = Array.from({ length: 20 }, (_, index) => `m${index}`);
const textOf = ({ body }: { body: Uint8Array }) => Buffer.from(body).toString();

async function makeHistory(set: BrokerSet, member: Member): Promise<void> {
  const rmq = new Rmq(set.nameServer.address);
  await eventually(async () =>
    (await rmq.run(["topic", "create", "Audit", "-q", "1", "--retention", "365d"])).status === 0
  );
  for (const body of SENT) await set.send(member, "Audit", { body, properties: { KEYS: body } });
  await expire(set, member);
}

async function pulled(set: BrokerSet, member: Member, offset = 0, topic = "Audit"): Promise<string[]> {
  const { body } = await set.pull(member, "looker", topic, offset);
  return decodeRecords(body ? [body] : []).map(textOf);
}

function withHistory(check: (set: BrokerSet) => Promise<void>) {
  return async () => {
    const set = await newBrokerSet(...EXPIRING);
    try {
      await set.master.start();
      await makeHistory(set, set.master);
      await check(set);
    } finally {
      await set.stop();
    }
  };
}

test(
  "a new slave fetches the history, and gives it back to a master that has lost its disk",
  withHistory(async (set) => {
    const { master, slave } = set;
    await slave.start({}, "slaveReadEnable=true");
    await eventually(async () => (await pulled(set, slave)).length === SENT.length);
    await master.stop();
    master.loseStore();
    await master.start();
    assert.deepEqual(await pulled(set, master), SENT);
    assert.equal((await set.send(master, "Audit", { body: "later" })).fields?.queueOffset, "20");
    await set.caughtUp();
    await expire(set, master);
    for (const member of [master, slave]) assert.deepEqual(await pulled(set, member, 20), ["later"]);
    const outside = { key: "segments/../../../config/topics.json" };
    await assert.rejects(master.api.body(RequestCode.GET_RETAINED_SEGMENTS, outside), /no such part/);
  }),
);

test(
  "a lost topic table does not cost the history, though a send has recreated the topic",
  withHistory(async (set) => {
    const { master } = set;
    const rmq = new Rmq(set.nameServer.address);
    await master.stop();
    for (const name of ["topics.json", "topics.json.bak"]) {
      rmSync(join(master.store, "config", name), { force: true });
    }
    await master.start();
    await master.admin.createTopic("Audit", 1);
    await set.send(master, "Audit", { body: "meanwhile" });
    await master.stop();
    await master.start();
    // With any retention, the tier's rounds look for topics that have none.
    await rmq.ok("topic", "create", "Other", "--retention", "1d");
    await expire(set, master);
    await expire(set, master);
    assert.match((await rmq.run(["doctor"])).out, /topic Audit +had a retention of 365 d/);
    await rmq.ok("topic", "update", "Audit", "--retention", "365d");
    assert.deepEqual([await pulled(set, master), await pulled(set, master, SENT.length)], [SENT, [
      "meanwhile",
    ]]);
  }),
);

test(
  "a slave that has dropped a topic's messages before it knew of their retention gets them from its master",
  withHistory(async (set) => {
    const { master, slave } = set;
    const rmq = new Rmq(set.nameServer.address);
    await master.stop();
    await master.start({}, "fileReservedTime=72");
    await slave.start({}, "slaveReadEnable=true");
    await eventually(async () => (await pulled(set, slave)).length === SENT.length);
    await master.admin.createTopic("Late", 1);
    await set.send(master, "Late", { body: "late" });
    await set.send(master, "Audit", { body: "beside" });
    const end = await master.logEnd();
    await fill(set, master);
    await eventually(async () => (await slave.api.log()).minOffset >= end);
    assert.equal((await rmq.run(["topic", "update", "Late", "--retention", "30d"])).status, 0);
    await master.admin.updateConfig("fileReservedTime=0");
    await expire(set, master);
    await slave.stop();
    await slave.start({}, "slaveReadEnable=true");
    await eventually(async () => (await pulled(set, slave, 0, "Late")).length > 0);
    assert.deepEqual(await pulled(set, slave, SENT.length), ["beside"]);
  }),
);

test(
  "with access control, the history is for those who may read its topic, and its files for super users",
  withHistory(async (set) => {
    const { master } = set;
    const [{ storeHost, physicalOffset }] = await master.admin.queryByKey("Audit", "m7");
    const password = "a long test password";
    await master.stop();
    const first = `initAuthenticationUser=${JSON.stringify({ username: "root", password })}`;
    await master.start({}, "authenticationEnabled=true", "authorizationEnabled=true", first);
    using stack = new DisposableStack();
    const [root, auditor, other] = ["root", "auditor", "other"].map((accessKey) =>
      stack.adopt(
        new RemotingClient({ credentials: { accessKey, secretKey: password } }),
        (one) => one.close(),
      )
    );
    const admin = adminPeer(root, master.address, 60_000);
    for (const [username, topic] of [["auditor", "Audit"], ["other", "Filler"]]) {
      await createUser(admin, { username, password });
      const allow = {
        policyType: "Custom",
        actions: ["Sub", "Get"],
        sourceIps: [],
        decision: "Allow",
      } as const;
      const rules = [`Topic:${topic}`, "Group:*", "Cluster:*"].map((resource) => ({ ...allow, resource }));
      await putRules(admin, { username, rules });
    }
    const view = (client: RemotingClient) =>
      new AdminApi(master.address, client).viewMessage(offsetMessageId(storeHost, physicalOffset));
    const query = (client: RemotingClient) => new AdminApi(master.address, client).queryByKey("Audit", "m7");
    const list = (client: RemotingClient) =>
      MasterApi.at(client, master.address).body(RequestCode.GET_RETAINED_SEGMENTS, {});
    const denied = { code: ResponseCode.NO_PERMISSION };
    // The first request finds the message on the disk, the last in the cache.
    for (const ask of [view, query, list, view]) await assert.rejects(ask(other), denied);
    assert.deepEqual([await view(auditor), ...await query(auditor)].map(textOf), ["m7", "m7"]);
    await assert.rejects(list(auditor), denied);
    assert.ok(await list(root));
  }),
);

test(
  "a backup has the history",
  withHistory(async (set) => {
    const backups = join(set.directory, "backups");
    mkdirSync(backups);
    await facts("backup", set.master.store, backups);
    await set.master.stop();
    set.master.loseStore();
    await facts("restore", backups, set.master.store);
    await set.master.start();
    assert.deepEqual(await pulled(set, set.master), SENT);
    const { admin } = set.master;
    const [{ storeHost, physicalOffset }] = await admin.queryByKey("Audit", "m7");
    assert.equal(textOf(await admin.viewMessage(offsetMessageId(storeHost, physicalOffset))), "m7");
  }),
);

test(
  "a new member of a controlled set is elected only with the history",
  withSet({ pairs: EXPIRING }, async ({ set, members: [one, two], ...steps }) => {
    await one.start();
    await steps.settled(1, [1]);
    await makeHistory(set, one.member);
    await two.start();
    await steps.settled(1, [1, 2]);
    await steps.elect(2);
    await steps.settled(2, [1, 2]);
    assert.deepEqual(await pulled(set, two.member), SENT);
    assert.equal((await steps.send(two, "later", { topic: "Audit" })).fields?.queueOffset, "20");
  }),
);
