// SPDX-License-Identifier: Apache-2.0
/** What is not in the log must survive a failover too. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Cluster } from "../../../../../src/admin/cluster.ts";
import { putTopic } from "../../../../../src/requests/topics.ts";
import { createUser } from "../../../../../src/admin/users.ts";
import { decodeLockedQueues, encodeLockBatch } from "../../../../../src/protocol/bodies/lock_batch.ts";
import { topicConfig } from "../../../../../src/protocol/bodies/topic_config.ts";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../../../src/remoting/client.ts";
import { CLOSED, passwordOf, signed } from "../../../access/closed_broker.ts";
import { Rmq } from "../../../cli/admin/rmq.ts";
import { positionAt } from "../../../../harness/broker_set.ts";
import { logged } from "../../../../harness/logged.ts";
import { eventually, until } from "../../../../harness/until.ts";
import { type CuttableMember, TIMEOUT_MS, withSet } from "./set_steps.ts";

const timeout = TIMEOUT_MS;
/** On a busy machine, a slave must not leave the set instead of being waited for. */
const PATIENT = "slaveTimeout=60000";

test(
  "topics, groups and offsets are on the slave when their change is answered",
  { timeout },
  withSet({ pairs: [PATIENT, "autoCreateTopicEnable=false"] }, async (steps) => {
    const { members: [one, two], send, ask, settled } = steps;
    await steps.startAll();
    const [master, slave] = [one.member, two.member];
    for (const name of ["A", "B", "C"]) {
      await master.admin.createTopic(name, 3);
      assert.equal((await slave.api.topics()).topics.get(name)?.readQueueNums, 3);
      await master.makeGroup(name);
      assert.ok((await slave.api.groups()).groups.has(name));
    }
    await master.admin.deleteTopic("C");
    assert.ok(!(await slave.api.topics()).topics.has("C"));

    for (const body of ["1", "2", "3"]) await send(one, body, { topic: "A" });
    await master.api.commitOffset("A", "A", 0, 3);
    const fields = { topic: "A", group: "A", timestamp: "0", isForce: "true", queueId: "0", offset: "1" };
    assert.equal((await ask(one, { code: RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, fields })).code, 0);
    assert.equal(await positionAt(slave, "A", "A"), 1);

    await master.api.commitOffset("B", "A", 0, 2);
    await master.stop();
    await settled(2, [2]);
    assert.equal(await positionAt(slave, "A", "B"), 2, "a planned stop hands over the offsets");
  }),
);

const ROOT = { accessKey: "root", secretKey: passwordOf("root") };

test(
  "a command that takes a former master for the master fails",
  { timeout },
  withSet(
    {
      credentials: ROOT,
      pairs: [...CLOSED, PATIENT, `innerClientAuthenticationCredentials=${JSON.stringify(ROOT)}`],
    },
    async ({ set, startAll, elect, settled }) => {
      await startAll();
      using cleanup = new DisposableStack();
      const options = { nameServers: set.nameServer.address, timeoutMs: timeout, credentials: ROOT };
      const cluster = cleanup.adopt(new Cluster(options), (cluster) => cluster.close());
      const [former] = await cluster.masters();
      await elect(2);
      await settled(2, [1, 2]);
      const user = { username: "alice", password: passwordOf("alice") };
      await assert.rejects(createUser(former, user), /no longer the master/);
      await assert.rejects(putTopic(former, topicConfig("late")), /master|slave/);

      await eventually(async () => {
        cluster.forget();
        return (await cluster.brokers()).some(({ id, address }) => id !== 0 && address === former.address);
      });
      const slave = (await cluster.brokers()).find(({ address }) => address === former.address)!;
      await createUser(slave, { ...user, username: "bob" });
    },
  ),
);

test(
  "a topic that only the deposed master has does not keep it from returning",
  { timeout },
  withSet({ pairs: ["slaveTimeout=1500", "controllerHeartBeatTimeoutMills=2000"] }, async (steps) => {
    const { members: [one], settled } = steps;
    await steps.startAll();
    one.cutController();
    await settled(2, [2]);
    const fields = { topic: "X", defaultTopic: "TBW102", readQueueNums: "1", writeQueueNums: "1", perm: "6" };
    const request = {
      code: RequestCode.UPDATE_AND_CREATE_TOPIC,
      fields: { ...fields, topicFilterType: "SINGLE_TAG" },
    };
    assert.equal((await steps.ask(one, request)).code, ResponseCode.FLUSH_SLAVE_TIMEOUT);
    one.heal();
    await settled(2, [1, 2]);
    assert.ok(!(await one.member.api.topics()).topics.has("X"));
  }),
);

test(
  "access control and the secret of the replication port hold across a failover",
  { timeout },
  async () => {
    const directory = mkdtempSync(join(tmpdir(), "rmq-secret-"));
    const [secret, wrong] = ["secret", "wrong"].map((name) => join(directory, name));
    for (const path of [secret, wrong]) writeFileSync(path, path);
    const inner = JSON.stringify({ accessKey: "inner", secretKey: passwordOf("inner") });
    const pairs = [
      ...CLOSED,
      PATIENT,
      `innerClientAuthenticationCredentials=${inner}`,
      `haSecretFile=${secret}`,
    ];
    const credentials = { accessKey: "root", secretKey: passwordOf("root") };
    const unsigned = new RemotingClient();
    try {
      await logged(
        (lines) =>
          withSet({ count: 3, pairs, credentials, hasOwnNetwork: true }, async (steps) => {
            const { members: [one, two, stranger], ask, send, settled } = steps;
            await one.start();
            await settled(1, [1]);
            await two.start();
            await settled(1, [1, 2]);
            const fields = { username: "alice" };
            const body = encodeJson({ password: passwordOf("alice"), userType: "Super" });
            assert.equal((await ask(one, { code: RequestCode.AUTH_CREATE_USER, fields, body })).code, 0);
            const asAlice = signed("alice", { code: RequestCode.AUTH_GET_USER, fields });
            assert.equal((await unsigned.request(two.member.address, asAlice, timeout)).code, 0);
            await steps.elect(2);
            await settled(2, [1, 2]);
            assert.equal((await send(two, "signed")).code, ResponseCode.SUCCESS);
            for (
              const code of [RequestCode.NOTIFY_BROKER_ROLE_CHANGED, RequestCode.EXCHANGE_BROKER_HA_INFO]
            ) {
              const request = { code, fields: { memberId: "1", tablesEpoch: "2", tablesVersion: "9" } };
              assert.equal(
                (await unsigned.request(two.member.address, request, timeout)).code,
                ResponseCode.NO_PERMISSION,
              );
            }
            await stranger.start(`haSecretFile=${wrong}`);
            await eventually(async () => /another secret/.test((await steps.epochCache(stranger)).problem));
            await until(() => lines().some((line) => /replication is refused/.test(line)));
            assert.equal((await steps.epochCache(stranger)).maxOffset, 0);
          })(),
        "info",
      );
    } finally {
      unsigned.close();
      rmSync(directory, { recursive: true });
    }
  },
);

test(
  "a new master serves a topic that only its log knows, but no deleted one",
  { timeout },
  withSet({ count: 1 }, async ({ members: [one], startAll, settled, send, bodiesAt }) => {
    await startAll();
    await send(one, "deleted", { topic: "Gone" });
    await one.member.admin.deleteTopic("Gone");
    const path = join(one.member.store, "config", "topics.json");
    const before = readFileSync(path);
    await send(one, "created its topic");
    await one.member.stop();
    writeFileSync(path, before);
    await one.start();
    await settled(1, [1]);
    assert.deepEqual(await bodiesAt(one), ["created its topic"]);
    assert.ok(!(await one.member.api.topics()).topics.has("Gone"));
  }),
);

test(
  "a new master keeps a locked queue for its holder, and the deposed one stops renewing",
  { timeout },
  withSet({ pairs: ["slaveTimeout=4000", "controllerHeartBeatTimeoutMills=2000"] }, async (steps) => {
    const { members: [one, two], ask, settled } = steps;
    const request = (code: number, clientId: string, queueIds: number[]) => {
      const queues = queueIds.map((queueId) => ({ topic: "T", brokerName: "broker-a", queueId }));
      return { code, body: encodeLockBatch({ consumerGroup: "G", clientId, onlyThisBroker: false, queues }) };
    };
    const lock = async (member: CuttableMember, clientId: string, ...queueIds: number[]) => {
      const { code, body } = await ask(member, request(RequestCode.LOCK_BATCH_MQ, clientId, queueIds));
      return code === 0 ? decodeLockedQueues(body).map(({ queueId }) => queueId).join() : "refused";
    };
    await steps.startAll();
    await eventually(async () => await lock(one, "first", 0, 1) === "0,1");
    await ask(one, request(RequestCode.UNLOCK_BATCH_MQ, "first", [1]));
    await eventually(async () => await lock(one, "first", 2) === "2");
    await settled(1, [1, 2]);
    one.cutController();
    await settled(2, [2]);
    assert.equal(await lock(two, "second", 0, 1, 2, 3), "1,3");
    assert.equal(await lock(two, "first", 0, 2), "0,2");
    await eventually(async () => await lock(one, "first", 0) === "refused");
  }),
);

test(
  "a reset that is a plain commit is on the slave when it is reported",
  { timeout },
  withSet({ pairs: [PATIENT, "useServerSideResetOffset=false"] }, async (steps) => {
    const { members: [one, two], set } = steps;
    await steps.startAll();
    await steps.send(one, "a");
    const rmq = new Rmq(set.nameServer.address);
    await rmq.ok("group", "create", "g");
    for (const [to, position] of [["latest", 1], ["earliest", 0]] as const) {
      await rmq.ok("offset", "reset", "g", "T", "--to", to, "--yes");
      assert.equal(await positionAt(two.member, "T", "g"), position);
    }
  }),
);

test(
  "a deletion that a failover undoes is undone on the member that had made it",
  { timeout },
  withSet({}, async ({ members: [one, two], startAll, settled, send, bodiesAt, elect }) => {
    await startAll();
    await send(one, "first");
    await send(one, "second");
    await one.member.makeGroup("reader");
    await one.member.api.commitOffset("reader", "T", 0, 1);
    await one.member.stop();
    await settled(2, [2]);
    // Leaves the store as if its master had died before any slave copied the deletion.
    await one.member.start({}, "namesrvAddr=");
    await one.member.admin.deleteTopic("T");
    await one.member.stop();
    await send(two, "third");

    await one.start();
    await settled(2, [1, 2]);
    await elect(1);
    await settled(1, [1, 2]);
    assert.deepEqual(await bodiesAt(one), ["first", "second", "third"]);
    assert.equal(await positionAt(one.member, "T", "reader"), 1);
  }),
);
