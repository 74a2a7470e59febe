// SPDX-License-Identifier: Apache-2.0
/** What a team learns of refused senders, silent proxies and members that differ. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Cluster } from "../../../src/admin/cluster.ts";
import { createUser } from "../../../src/admin/users.ts";
import { SimpleConsumer } from "../../../src/client/mod.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { send } from "../../unit/access/closed_broker.ts";
import { Rmq } from "../../unit/cli/admin/rmq.ts";
import { ROOT, WITH_USERS } from "../../unit/console/scene.ts";
import { message, sign } from "../../unit/grpc/client.ts";
import { eventually, until } from "../../harness/until.ts";
import { freezingProxy } from "./freezing_proxy.ts";
import { Site, type SiteBroker } from "./site.ts";

const credentialsOf = (accessKey: string) => ({
  accessKey,
  secretKey: `the long password of ${accessKey} 73`,
});

interface Teams {
  readonly site: Site;
  readonly broker: SiteBroker;
  readonly root: Rmq;
  /** It owns `orders`. */
  readonly shop: Rmq;
  /** It owns `salaries`. */
  readonly payroll: Rmq;
}

function teamsTest(name: string, run: (teams: Teams) => Promise<void>): void {
  test(name, { timeout: 240_000 }, () =>
    Site.with(async (site) => {
      const broker = await site.broker("broker-a", "groupStallTime=200", ...WITH_USERS);
      const rmqOf = ({ accessKey, secretKey }: typeof ROOT) => {
        const file = join(site.directory, accessKey);
        writeFileSync(file, secretKey, { mode: 0o600 });
        return new Rmq(site.connection.nameServers, ["--access-key", accessKey, "--secret-key-file", file]);
      };
      const root = rmqOf(ROOT);
      const cluster = new Cluster({ ...site.connection, credentials: ROOT });
      site.defer(() => cluster.close());
      const addTeam = async (username: string, topic: string) => {
        await createUser(cluster.at(broker.address), {
          username,
          password: credentialsOf(username).secretKey,
        });
        await root.ok("acl", "allow", username, "--resource", `Topic:${topic}`, "--action", "All");
        await root.ok("topic", "create", topic, "--queues", "1");
        return rmqOf(credentialsOf(username));
      };
      const [shop, payroll] = [await addTeam("shop", "orders"), await addTeam("payroll", "salaries")];
      await run({ site, broker, root, shop, payroll });
    }));
}

async function findings(rmq: Rmq): Promise<string> {
  return (await rmq.run(["doctor"])).out.replace(/\s+/g, " ");
}

/** Repeats a step until doctor reports refusals. */
function untilReported(rmq: Rmq, step: () => Promise<unknown>): Promise<void> {
  return eventually(async () => {
    await step();
    return /sends were refused/.test(await findings(rmq));
  });
}

teamsTest(
  "a topic's owner learns that a sender is refused, but not who",
  async ({ site, broker, root, shop }) => {
    const client = new RemotingClient({ credentials: credentialsOf("payroll") });
    site.defer(() => client.close());
    await untilReported(shop, () => client.request(broker.address, send("orders"), 30_000));
    assert.doesNotMatch(await findings(shop), /payroll/);
    assert.match(await findings(root), /User:payroll has no permission/);
  },
);

teamsTest("a send that a proxy denies is reported with its user", async ({ site, root }) => {
  const client = sign(await site.proxy(...WITH_USERS), "payroll", credentialsOf("payroll").secretKey);
  await untilReported(root, () => client.code("sendMessage", { messages: [message("orders", "x")] }));
  assert.match(await findings(root), /User:payroll has no permission to access Topic:orders/);
});

teamsTest(
  "a team learns only of the proxies that its clients use",
  async ({ site, broker, shop, payroll }) => {
    const look = () => findings(shop);
    const freeze = await freezingProxy(site, broker, { topic: "salaries", look, credentials: ROOT });
    freeze();
    await eventually(async () => /proxy 127.0.0.1 has not answered/.test(await findings(payroll)));
    assert.doesNotMatch(await findings(shop), /proxy/);
    assert.doesNotMatch((await shop.run(["client", "list"])).err, /proxy/);
    assert.match((await payroll.run(["client", "list"])).err, /proxy/);
  },
);

for (const way of ["pull", "pop"]) {
  teamsTest(
    `a team deploys members that ${way}, and only it sees them differ`,
    async ({ site, root, shop, payroll }) => {
      await root.ok("acl", "allow", "shop", "--resource", "Group:billing", "--action", "All");
      await root.ok("group", "create", "billing");
      const credentials = credentialsOf("shop");
      const tags = new Set<string | undefined>();
      const pull = (orders: string) =>
        site.consumer("billing", { orders }, {
          credentials,
          onMessages: (messages) => messages.forEach((one) => tags.add(one.tags)),
        });
      const pop = async (orders: string) => {
        const consumer = new SimpleConsumer({
          nameServers: site.connection.nameServers,
          credentials,
          group: "billing",
          subscriptions: { orders },
          from: "first",
        });
        await consumer.start();
        const consuming = (async () => {
          for await (const delivery of consumer) {
            await delivery.ack();
            tags.add(delivery.tags);
          }
        })();
        site.defer(() => Promise.all([consumer.stop(), consuming]));
      };
      for (const filter of ["paid||refund", "paid"]) await (way === "pull" ? pull(filter) : pop(filter));
      await eventually(async () => /billing.*subscribe differently/.test(await findings(shop)));
      for (const tag of ["refund", "paid"]) await shop.ok("message", "send", "orders", "x", "--tag", tag);
      await until(() => tags.size === 2);

      const { members, subscriptions } = await shop.json("group", "members", "billing");
      assert.deepEqual(
        members.map(({ subscribes, idle }) => [subscribes, idle]).sort(),
        [["orders:paid", way === "pull" ? "narrower" : null], ["orders:paid||refund", null]],
      );
      assert.equal(subscriptions.find(({ topic }) => topic === "orders").expression, "paid||refund");
      assert.doesNotMatch(await findings(payroll), /billing|refund/);
      const { status, out, err } = await payroll.run(["group", "members", "billing"]);
      assert.notEqual(status, 0);
      assert.doesNotMatch(out + err, /refund/);
    },
  );
}

teamsTest(
  "a team adds queues to its FIFO topic, and is asked only about a backlog",
  async ({ root, shop }) => {
    await root.ok("acl", "allow", "shop", "--resource", "Group:billing", "--action", "All");
    await root.ok("acl", "allow", "shop", "--resource", "Topic:keyed", "--action", "All");
    await shop.ok("topic", "create", "keyed", "--queues", "1", "--type", "FIFO");
    await shop.ok("message", "send", "keyed", "first");
    await shop.ok("topic", "update", "keyed", "--queues", "2");
    await root.ok("group", "create", "billing");
    await root.ok("offset", "reset", "billing", "keyed", "--to", "earliest", "--yes");
    assert.match(await shop.fails("topic", "update", "keyed", "--queues", "3"), /backlog of billing/);
  },
);
