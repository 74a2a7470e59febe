// SPDX-License-Identifier: Apache-2.0
/** The S3 client, backups and tiered storage against a real S3 server, with processes that are killed half-way. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { MissingObjectError } from "../../src/base/objects/object_store.ts";
import { openObjectStore } from "../../src/base/objects/open.ts";
import type { S3Access } from "../../src/base/objects/s3_access.ts";
import { AdminApi, Producer } from "../../src/client/mod.ts";
import { notAllInterop, testUnless } from "../harness/skips.ts";
import { bodiesOf, draft, openStore } from "../harness/store.ts";
import { TcpProxy } from "../harness/tcp_proxy.ts";
import { eventually, until } from "../harness/until.ts";
import { Child } from "../harness/processes/child.ts";
import { Driver } from "./driver.ts";
import { rmqCommand } from "../harness/processes/rmq.ts";
import { BUCKET, hasS3Server, startS3Server } from "../harness/processes/s3_server.ts";
import { newBrokerSite, startBroker, startNameServer, Workspace } from "../harness/processes/servers.ts";
import { interopTest, lazily } from "./suite.ts";

const server = lazily(startS3Server);

const noServer = !hasS3Server && "weed (SeaweedFS) is not on the PATH";
const test = testUnless(noServer);
const longTest = testUnless(notAllInterop, noServer);
const options = { timeout: 600_000 };

async function objectsAt(prefix: string, given: Partial<S3Access> = {}, bucket = BUCKET) {
  return await openObjectStore({ bucket, prefix }, { ...(await server.get()).access, ...given });
}

/** A way to the server that a test can slow down or cut. */
async function proxied(): Promise<{ proxy: TcpProxy; endpoint: string }> {
  const proxy = await TcpProxy.listen({ host: "127.0.0.1", port: (await server.get()).port });
  return { proxy, endpoint: `http://${proxy.address}` };
}

test(
  "S3: objects, ranges and folders; a missing object is distinguished from a failure",
  options,
  async () => {
    const objects = await objectsAt("basics/env=prod");
    const content = randomBytes(3 << 20);
    for (const key of ["a/one", "a/two", "a/deeper/three", "ab/four"]) {
      await objects.put(key, content.subarray(1));
    }
    assert.ok((await objects.get("a/one")).equals(content.subarray(1)));
    assert.deepEqual(await objects.get("a/two", { position: 9, bytes: 5 }), content.subarray(10, 15));
    assert.deepEqual(await objects.list("a", "tw"), ["two"]);
    await objects.remove("a/two");
    await objects.remove("a/two");
    assert.deepEqual([await objects.list("a"), await objects.list("none")], [["one"], []]);
    await assert.rejects(objects.get("a/two"), MissingObjectError);
    await assert.rejects(
      objects.get("a/one", { position: content.length - 3, bytes: 9 }),
      MissingObjectError,
    );

    const isFailure = (error: Error) =>
      !(error instanceof MissingObjectError) && !error.message.includes("wrong-secret");
    const denied = await objectsAt("basics", {
      credentials: { accessKey: "test-access", secretKey: "wrong-secret" },
    });
    await assert.rejects(denied.get("a/one"), isFailure);
    await assert.rejects(denied.list("a"), /403/);
    await assert.rejects(
      (await objectsAt("basics", {}, "no-such-bucket")).list("a"),
      /the bucket does not exist/,
    );
  },
);

longTest("S3: a long listing is complete", options, async () => {
  const objects = await objectsAt("many");
  const names = Array.from({ length: 1010 }, (_, index) => String(index).padStart(4, "0"));
  for (let at = 0; at < names.length; at += 10) {
    await Promise.all(names.slice(at, at + 10).map((name) => objects.put(`a/${name}`, Buffer.of())));
  }
  assert.deepEqual(await objects.list("a"), names);
});

test("S3: a silent server times out, and closing cancels at once", options, async () => {
  const { proxy, endpoint } = await proxied();
  proxy.weather = { isHalfOpen: true };
  const objects = await objectsAt("basics", { endpoint, timeoutMs: 1000 });
  try {
    await assert.rejects(objects.list("a"), /no response in \d+ ms/);
    const reading = objects.get("a/one");
    objects.close();
    await assert.rejects(reading, /cancelled/);
  } finally {
    await proxy.close();
  }
});

longTest(
  "a backup to S3 and its restore are killed half-way, and finish when run again",
  options,
  async () => {
    const workspace = await Workspace.create();
    const { proxy, endpoint } = await proxied();
    const { accessKey, secretKey } = (await server.get()).access.credentials;
    const env = {
      AWS_ENDPOINT_URL: endpoint,
      AWS_ACCESS_KEY_ID: accessKey,
      AWS_SECRET_ACCESS_KEY: secretKey,
    };
    const [command, ...first] = rmqCommand();
    const start = (...args: string[]) =>
      new Child(command, [...first, "store", ...args], { name: "rmq", env });
    const finish = async (child: Child) => assert.equal(await child.ended, "exit code 0", child.tail());
    try {
      const [path, target] = [await workspace.directory("store"), await workspace.directory("target")];
      let store = await openStore(path);
      const sent = Array.from({ length: 200 }, () => randomBytes(1500).toString("base64"));
      for (const body of sent) store.append(draft("T", body));
      await store.close();
      const location = `s3://${BUCKET}/backups/broker-a`;
      const objects = await objectsAt("backups/broker-a");

      proxy.weather = { delayMs: 200 };
      let child = start("backup", path, location);
      await eventually(async () => (await objects.list("chunks")).length >= 2);
      await child.kill();
      assert.deepEqual(await objects.list("backups"), []);
      proxy.weather = {};
      await finish(start("backup", path, location));

      proxy.weather = { delayMs: 200 };
      child = start("restore", location, target);
      await until(() =>
        existsSync(join(target, "commitlog")) && readdirSync(join(target, "commitlog")).length >= 2
      );
      await child.kill();
      await assert.rejects(openStore(target), /has not finished/);
      proxy.weather = {};
      await finish(start("restore", location, target));
      store = await openStore(target);
      assert.deepEqual(await bodiesOf(store, "T").finally(() => store.close()), sent);
    } finally {
      await proxy.close();
      await workspace.remove();
    }
  },
);

const TIERS =
  "a broker is killed during an upload; a late Java consumer and mqadmin still find every message";

interopTest(TIERS, { needs: ["5.5.0"], onlyRmq: true, isLong: true, skip: noServer }, async () => {
  const workspace = await Workspace.create();
  const { proxy, endpoint } = await proxied();
  const { accessKey, secretKey } = (await server.get()).access.credentials;
  const nameServer = await startNameServer("rmq", workspace);
  const namesrv = nameServer.address;
  const properties = {
    tieredStoreUrl: `s3://${BUCKET}/tiers`,
    objectStoreEndpoint: endpoint,
    objectStoreAccessKey: accessKey,
    objectStoreSecretKey: secretKey,
    mappedFileSizeCommitLog: 1 << 18,
    fileReservedTime: 0,
    cleanFileForciblyEnable: false,
    cleanResourceInterval: 100,
    flushIntervalConsumeQueue: 100,
    flushConsumeQueueThoroughInterval: 100,
    bindAddress: "127.0.0.1",
    deleteWhen: Array.from({ length: 24 }, (_, hour) => hour).join(";"),
  };
  const site = await newBrokerSite(workspace, { name: "tiered", cluster: "ClusterT", namesrv, properties });
  let broker = await startBroker("rmq", site, workspace);
  const driver = await Driver.start("5.5.0", workspace);
  const admin = new AdminApi(site.address);
  const producer = new Producer({ nameServers: namesrv, group: "senders", timeoutMs: 60_000 });
  try {
    const [topic, count] = ["Archive", 400];
    await admin.createTopic(topic, 4);
    await driver.mustRun("AwaitQueues", { namesrv, topic, count: 4 });
    proxy.weather = { delayMs: 500 };
    for (let index = 0; index < count; index++) {
      await producer.send({
        topic,
        keys: `k${index}`,
        body: `m${index} ${randomBytes(1500).toString("hex")}`,
      });
    }
    const objects = await objectsAt("tiers/ClusterT/tiered/v1");
    await eventually(async () => (await objects.list("segments")).length >= 1);
    await broker.kill();
    assert.ok((await objects.list("segments")).length < 4);
    proxy.weather = {};
    broker = await startBroker("rmq", site, workspace);
    await until(() => readdirSync(join(site.storePath, "commitlog")).length === 1);

    const consumed = await driver.mustRun("ConsumeSome", { namesrv, topic, group: "late", expect: count });
    assert.equal(
      new Set(consumed.all("RECV").map((one) => `${one.queueId} ${one.queueOffset}`)).size,
      count,
    );
    const found = await driver.admin("queryMsgByKey", "-n", namesrv, "-t", topic, "-k", "k7");
    assert.equal(found.match(/^[0-9A-F]{32,}\s/gm)?.length, 1, found);
    assert.ok(!(await admin.config()).includes(secretKey));
  } finally {
    producer.stop();
    admin.close();
    await driver.stop();
    await broker.stop();
    await nameServer.child.stop();
    await proxy.close();
    await workspace.remove();
  }
});

server.teardown((started) => started.stop());
