// SPDX-License-Identifier: Apache-2.0
/** A mirror needs the rights that the manual lists. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Cluster } from "../../../src/admin/cluster.ts";
import { Producer } from "../../../src/client/producer.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ask } from "../../../src/requests/ask.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { startTestCluster } from "../../harness/cluster.ts";
import { eventually, until } from "../../harness/until.ts";
import { bodiesOf, Mirrors, readTopic, SOURCE_RIGHTS, TARGET_RIGHTS, TestSite } from "./sites.ts";

const PASSWORD = "12345678";

async function securedSite() {
  const cluster = await startTestCluster(
    "authenticationEnabled=true",
    "authorizationEnabled=true",
    `initAuthenticationUser={"username":"admin","password":"${PASSWORD}"}`,
  );
  const nameServers = cluster.nameServer.address;
  const file = join(cluster.directory, "password");
  writeFileSync(file, PASSWORD);
  const rmq = new Rmq(nameServers, ["--access-key", "admin", "--secret-key-file", file, "--timeout", "60s"]);
  return {
    rmq,
    admin: { nameServers, credentials: { accessKey: "admin", secretKey: PASSWORD } },
    /** @returns the context of a new user */
    async user(name: string, rights: Record<string, string>) {
      assert.equal((await rmq.run(["user", "create", name, "--password-file", file])).status, 0);
      for (const [resource, actions] of Object.entries(rights)) {
        await rmq.run(["acl", "allow", name, "--resource", resource, "--action", actions]);
      }
      return { namesrv: nameServers, "access-key": name, "secret-key-file": file };
    },
    [Symbol.asyncDispose]: () => cluster.stop(),
  };
}

test("the manual's rights are enough, and a mirror without Pub stores nothing", async () => {
  await using east = await securedSite();
  await using west = await securedSite();
  await using mirrors = new Mirrors({
    east: await east.user("mirror", SOURCE_RIGHTS),
    west: await west.user("mirror", TARGET_RIGHTS),
    weak: await west.user("weak", { ...TARGET_RIGHTS, "Topic:orders": "Get,Create" }),
    monitor: await west.user("monitor", { "Cluster:*": "Get" }),
  });
  await east.rmq.ok("topic", "create", "orders", "--queues", "1");
  await east.rmq.ok("topic", "create", "%RETRY%billing", "--queues", "1");
  await east.rmq.ok("group", "create", "billing");
  const producer = new Producer({ ...east.admin, group: "shop", timeoutMs: 60_000 });
  for (const more of [{}, { delayLevel: 18 }, { delayMs: 3_600_000 }]) {
    await producer.send({ topic: "orders", body: "order", ...more });
  }
  // The mirror may not read this retry, which belongs to another topic.
  await east.rmq.ok("topic", "create", "audit", "--queues", "1");
  for (const topic of ["audit", "orders"]) {
    await producer.send({ topic, body: `failed in ${topic}` });
    const cluster = new Cluster({ ...east.admin, timeoutMs: 60_000 });
    const { physicalOffset } = (await readTopic(east.admin, topic))[0].at(-1)!;
    const back = { group: "billing", offset: String(physicalOffset), delayLevel: "1", unitMode: "false" };
    await ask((await cluster.masters())[0], RequestCode.CONSUMER_SEND_MSG_BACK, back).finally(() =>
      cluster.close()
    );
  }
  await producer.stop();
  await eventually(async () => (await readTopic(east.admin, "%RETRY%billing"))[0].length === 2);
  await east.rmq.ok("offset", "reset", "billing", "orders", "--to", "1h", "--yes");

  const stop = mirrors.run("orders", { to: "weak" });
  await until(() => mirrors.log.includes("no permission"));
  assert.match(mirrors.log, /weak.*Topic:orders/);
  await stop();
  assert.deepEqual(await readTopic(west.admin, "orders"), []);
  mirrors.run("orders");
  await mirrors.caughtUp({ to: "monitor" });
  assert.match(
    (await mirrors.command("cutover", ["--source-lost", "--yes"], { to: "monitor" })).err,
    /no permission/,
  );
  const { movedGroups, scheduledCount } = await mirrors.json("cutover", ["--yes"]);
  assert.deepEqual([movedGroups, scheduledCount], [["billing"], 2]);
  const left = async (topic: string) => bodiesOf((await readTopic(west.admin, topic, "billing")).flat());
  assert.deepEqual(await left("orders"), ["order", "failed in orders"]);
  assert.deepEqual(await left("%RETRY%billing"), ["failed in orders"]);
});

for (const isCutOver of [false, true]) {
  test(`a new topic without rights stops no other, and arrives whole ${isCutOver ? "after" : "before"} a cutover`, async () => {
    await using east = await TestSite.start(["east-a"]);
    await using west = await securedSite();
    await using mirrors = new Mirrors({
      east: { namesrv: east.nameServers },
      west: await west.user("mirror", TARGET_RIGHTS),
    });
    const left = async (topic: string, group?: string) =>
      bodiesOf((await readTopic(west.admin, topic, group)).flat());
    for (const topic of ["orders", "pay", "%RETRY%billing_pay"]) {
      await east.rmq.ok("topic", "create", topic, "--queues", "1");
    }
    await east.send("orders", ["done", "open"]);
    await east.send("pay", ["failed"]);
    await east.send("pay", ["due"], { properties: { DELAY: "1" } });
    await east.send("pay", ["in an hour"], { properties: { DELAY: "2" } });
    for (const topic of ["orders", "pay"]) await east.commit("billing", topic, 1);
    await east.fail("billing", "pay", 0, 1);
    await eventually(async () => (await east.bodies("%RETRY%billing")).length === 1);
    await eventually(async () => (await east.bodies("pay")).length === 2);
    const stop = mirrors.run("orders,pay");
    await until(() => mirrors.log.includes("no permission"));
    assert.match(mirrors.log, /pay is not mirrored: .*no permission/);
    await mirrors.caughtUp();
    await eventually(async () => String(await left("orders", "billing")) === "open");

    if (isCutOver) {
      await stop();
      assert.deepEqual((await mirrors.json("cutover", ["--source-lost", "--yes"])).topics, ["orders"]);
    }
    await west.rmq.run(["acl", "allow", "mirror", "--resource", "Topic:pay", "--action", "Pub,Get,Create"]);
    if (isCutOver) assert.match((await mirrors.command("cutover", ["--yes"])).err, /must start again/);
    else await eventually(async () => String(await left("%RETRY%billing", "billing")) === "failed");
    assert.equal((await mirrors.json("cutover", ["--yes"])).scheduledCount, 1);
    assert.deepEqual(await left("pay"), ["failed", "due"]);
  });
}
