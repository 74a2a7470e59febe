// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { test } from "node:test";
import { Cluster } from "../../../src/admin/cluster.ts";
import { createUser, getUser, putRules, updateUser } from "../../../src/admin/users.ts";
import { Gate } from "../../../src/console/login/gate.ts";
import { type Connect, Verifier } from "../../../src/console/login/verify.ts";
import { readersOf } from "../../../src/console/observe/brokers.ts";
import { Observer } from "../../../src/console/observe/observer.ts";
import { allow } from "../access/closed_broker.ts";
import { Authority, opensslTest } from "../../harness/certificates.ts";
import { logged } from "../../harness/logged.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { eventually, until } from "../../harness/until.ts";
import { PAGES, ROOT, Visitor, WITH_USERS, withScene } from "./scene.ts";

const PATIENT = { timeout: 300_000 };
const ANN = { accessKey: "ann", secretKey: "what only Ann knows 42" };

test(
  "readers see nothing before login, and afterwards have their own rights",
  PATIENT,
  () =>
    withScene(
      async ({ visitor: root, url, topic, group, producer, cluster, open }) => {
        await topic("orders");
        await group("billing", "orders");
        await producer.send({ topic: "orders", keys: "k", body: "confidential" });
        for (const path of [...PAGES, "/topics/orders/export"]) {
          assert.match(
            (await root.get(path)).headers.get("location")!,
            /^\/login/,
          );
        }
        assert.equal((await root.get("/api/topic/list")).status, 401);
        assert.equal((await root.get("/live/topics")).html, "event: login\ndata: 0\n\n");
        await eventually(async () => (await root.logIn({ ...ROOT, secretKey: "wrong" })).status === 401);

        const seen: string[] = [];
        const lines = await logged(async () => {
          assert.match(
            (await root.logIn(ROOT)).headers.get("set-cookie")!,
            /^rmq-session\d+=[\w-]{43}; Path=\/; HttpOnly; SameSite=Lax$/,
          );
          const preview = await root.post("/new/user", {
            name: "ann",
            password: ANN.secretKey,
            type: "Normal",
          });
          seen.push(preview.html, (await root.confirm("/new/user", preview)).html);
        }, "info");
        assert.match(lines.join(), /root.*Create user ann/);
        seen.push(
          (await root.sees("/users", /ann Normal enable/)).html,
          (await root.sees("/users/ann", /No rules/)).html,
        );
        for (const { secretKey } of [ROOT, ANN]) assert.ok(![...seen, ...lines].join().includes(secretKey));

        const ann = new Visitor(url);
        await ann.logIn(ANN);
        assert.doesNotMatch((await ann.sees("/", /NO_PERMISSION/)).text, /orders|billing/);
        const bodies = [
          "/topics/orders",
          "/topics/orders/export",
          "/find?q=k&topic=orders",
          "/messages/orders/broker-a/0/0/body",
          "/api/message/find?topic=orders&key=k",
        ];
        for (const path of bodies) {
          assert.doesNotMatch(
            (await ann.sees(path, /NO_PERMISSION|You lack the right/)).text,
            /confidential/,
          );
        }
        await ann.sees("/find?q=k", /None found.*only topics that you may read/);
        await ann.sees("/brokers/broker-a/drain", /Only a super user/);
        await root.change("/users/ann/grant", {
          resource: "Topic:orders",
          actions: "Get, Sub",
          decision: "Allow",
        });
        for (const path of bodies) await ann.sees(path, /confidential/);
        await root.change("/users/ann/revoke", { resource: "Topic:orders" });
        await ann.sees("/topics/orders", /You lack the right Get on orders/);
        await ann.post("/logout", {});
        assert.equal((await ann.get("/")).status, 303);

        // The rights that docs/operate/console.md asks for the console's own account.
        for (const resource of ["Cluster:*", "Topic:*", "Group:*"]) {
          await root.change("/users/ann/grant", { resource, actions: "Get", decision: "Allow" });
        }
        const other = new Visitor((await open({}, ANN)).url);
        await eventually(async () => (await other.logIn(ROOT)).status === 303);
        assert.doesNotMatch(
          (await other.sees("/", /billing has 1 message waiting and no consumer/)).text,
          /NO_PERMISSION/,
        );
        await root.change("/users/ann/delete", {}, "ann");
        assert.equal(await getUser((await cluster.masters())[0], "ann"), undefined);
      },
      WITH_USERS,
      ROOT,
    ),
);

test(
  "a session ends within a minute after its user is disabled or demoted, and guessing is slowed down",
  PATIENT,
  () =>
    withScene(
      async ({ cluster }) => {
        const [broker] = await cluster.masters();
        await createUser(broker, { username: "ann", password: ANN.secretKey });
        const connect: Connect = (credentials) =>
          new Cluster({ nameServers: cluster.nameServers[0], timeoutMs: 30_000, credentials });
        const [clock, observer] = [new ManualClock(), new Observer(connect(ROOT))];
        const gate = new Gate({ clock, connect, observer, hasAccount: true, isLocal: true });
        try {
          void observer.run();
          await until(() => observer.hasLooked);
          const token = await gate.logIn(ANN);
          await clock.advance(60_000);
          assert.equal((await gate.readerOf(token))?.isSuper, false);
          await updateUser(broker, { username: "ann", userType: "Super" });
          const asSuper = await gate.logIn(ANN);
          await clock.advance(60_000);
          assert.equal((await gate.readerOf(asSuper))?.isSuper, true);
          await updateUser(broker, { username: "ann", userType: "Normal" });
          await clock.advance(60_000);
          assert.equal((await gate.readerOf(asSuper))?.isSuper, undefined);
          await updateUser(broker, { username: "ann", userStatus: "disable" });
          await clock.advance(60_000);
          assert.equal(await gate.readerOf(token), undefined);
          for (let tried = 0; tried < 5; tried++) {
            await assert.rejects(
              gate.logIn({ ...ROOT, secretKey: "x" }),
              /Wrong user/,
            );
          }
          await assert.rejects(gate.logIn(ROOT), /Too many attempts/);
          await gate.logIn(ROOT, "10.0.0.2");
        } finally {
          observer.stop();
          gate.close();
        }
      },
      WITH_USERS,
      ROOT,
    ),
);

opensslTest(
  "with a certificate it serves HTTPS, and the cookie is Secure",
  PATIENT,
  () =>
    withScene(
      async ({ open, set }) => {
        const authority = new Authority(set.directory);
        const { url } = await open({ tls: authority.issue("console") });
        const options = {
          method: "POST",
          ca: readFileSync(authority.certPath, "utf8"),
          headers: { origin: url },
          agent: false,
        };
        const response = await new Promise<IncomingMessage>((resolve, reject) => {
          const form = new URLSearchParams({ user: ROOT.accessKey, password: ROOT.secretKey });
          request(`${url}/login`, options, resolve).on("error", reject).end(form.toString());
        });
        assert.match(String(response.resume().headers["set-cookie"]), /; Secure/);
      },
      WITH_USERS,
      ROOT,
    ),
);

test(
  "under ACL 1.0 admins get the buttons, and an account that needs no password cannot log in",
  PATIENT,
  async () => {
    const home = mkdtempSync(join(tmpdir(), "rmq-console-"));
    const [admin, normal, listed] = ["operator", "onlooker", "neighbour"].map((accessKey) => ({
      ...ANN,
      accessKey,
    }));
    const accounts = [{ ...admin, admin: true }, normal, { ...listed, whiteRemoteAddress: "127.0.0.1" }];
    writeFileSync(join(home, "acl.yml"), JSON.stringify({ accounts }));
    await withScene(
      async ({ visitor, cluster, set }) => {
        const connect: Connect = (credentials) =>
          new Cluster({ nameServers: cluster.nameServers[0], timeoutMs: 30_000, credentials });
        assert.equal(await new Verifier(connect, set.master.address).isNormalUser(admin), false);
        await eventually(async () => (await visitor.logIn({ ...admin, secretKey: "wrong" })).status === 401);
        for (const account of [admin, normal]) {
          await visitor.logIn(account);
          assert.equal(
            (await visitor.sees("/topics", /Log out/)).text.includes("New topic"),
            account === admin,
          );
        }
        assert.match((await visitor.logIn({ ...listed, secretKey: "any" })).text, /does not check passwords/);
      },
      ["aclEnable=true", `rocketmqHome=${home}`, "rocketmq.acl.plain.file=acl.yml"],
      admin,
    ).finally(() => rmSync(home, { recursive: true }));
  },
);

test("a user sees the whole view only while every cluster has confirmed its right", PATIENT, () =>
  withScene(
    async ({ cluster, set }) => {
      const other = await set.member("other", "brokerClusterName=Other", "brokerName=broker-z");
      await other.start();
      const connect: Connect = (credentials) =>
        new Cluster({ nameServers: cluster.nameServers[0], timeoutMs: 30_000, credentials });
      const [clock, observer] = [new ManualClock(), new Observer(connect(ROOT), { roundMs: 100 })];
      const gate = new Gate({ clock, connect, observer, hasAccount: true, isLocal: true });
      const seesCluster = async (token: string) => (await gate.readerOf(token))!.seesCluster;
      try {
        for (const { address } of [set.master, other]) {
          await createUser(cluster.at(address), { username: "ann", password: ANN.secretKey });
        }
        await putRules(cluster.at(set.master.address), {
          username: "ann",
          rules: [allow("Cluster:*", "Get")],
        });
        void observer.run();
        await until(() => readersOf(observer.brokers).length === 2);
        const earlier = await gate.logIn(ANN);
        assert.equal(await seesCluster(earlier), false);
        await other.stop();
        await until(() => readersOf(observer.brokers).length === 1);
        assert.equal(await seesCluster(await gate.logIn(ANN)), false);
        await clock.advance(60_000);
        assert.equal(await seesCluster(earlier), false);

        await other.start();
        await putRules(cluster.at(other.address), { username: "ann", rules: [allow("Cluster:*", "Get")] });
        await until(() => readersOf(observer.brokers).length === 2);
        await clock.advance(60_000);
        assert.equal(await seesCluster(earlier), true);
      } finally {
        observer.stop();
        gate.close();
      }
    },
    WITH_USERS,
    ROOT,
  ));
