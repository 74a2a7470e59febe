// SPDX-License-Identifier: Apache-2.0
/** The engine against a real etcd, and against servers that only pretend. */
import assert from "node:assert/strict";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { listenOn } from "../../../src/base/net/hosts.ts";
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import { ABSENT } from "../../../src/controller/engine.ts";
import { EtcdCluster, type EtcdOptions } from "../../../src/controller/etcd/cluster.ts";
import { ClusterIds } from "../../../src/controller/etcd/cluster_ids.ts";
import { EtcdEngine } from "../../../src/controller/etcd/engine.ts";
import { etcdMembers, etcdTest } from "../../system/failover/etcd.ts";
import { isOnPath, LOCAL, type Server } from "../../system/failover/server.ts";
import { Authority, openssl } from "../../harness/certificates.ts";
import { eventually } from "../../harness/until.ts";
import { Workspace } from "../../harness/processes/servers.ts";

/** Collects what a test opens. */
class Rig {
  readonly #clusters: EtcdCluster[] = [];
  readonly #closers: (() => unknown)[] = [];

  static async with(use: (rig: Rig, directory: string) => Promise<void>): Promise<void> {
    const [rig, workspace] = [new Rig(), await Workspace.create()];
    try {
      await use(rig, workspace.path);
    } finally {
      for (const cluster of rig.#clusters) cluster.close();
      await Promise.all(rig.#closers.map((close) => close()));
      await workspace.remove();
    }
  }

  async run(members: readonly Server[]): Promise<void> {
    for (const member of members) this.#closers.push(() => member.kill()), await member.start();
  }

  connect(endpoints: readonly string[], options: Partial<EtcdOptions> = {}) {
    const etcd = new EtcdCluster({ endpoints, tls: {}, ...options }, systemClock);
    this.#clusters.push(etcd);
    return { etcd, engine: new EtcdEngine(etcd, "g") };
  }

  async pretend(listener: RequestListener): Promise<string> {
    const server = createServer(listener);
    await listenOn(server, { host: "127.0.0.1", port: 0 });
    this.#closers.push(() => (server.close(), server.closeAllConnections()));
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }
}

/** Repeats a call until it succeeds: etcd starts slowly, and a busy machine exceeds the time limit of a call. */
async function patiently<T>(call: () => Promise<T>): Promise<T> {
  let value: T;
  await eventually(() => call().then((result) => (value = result, true), () => false));
  return value!;
}

/** A call that timed out is repeated. */
async function refused(call: () => Promise<unknown>, reason: RegExp): Promise<void> {
  let message = "";
  await eventually(async () => {
    message = await call().then(() => "served", (error) => error.message);
    return !message.includes("no answer");
  });
  assert.match(message, reason);
}

etcdTest(
  "three members swap and lease, also with one frozen; without a quorum nothing is read",
  () =>
    Rig.with(async (rig, directory) => {
      const { members, endpoints } = await etcdMembers(directory, [LOCAL, LOCAL, LOCAL]);
      await rig.run(members);
      const { engine, etcd } = rig.connect(endpoints);
      const read = (...keys: string[]) => patiently(() => engine.read(keys));
      await patiently(() => engine.swap("sets/订单", ABSENT, "one"));
      await patiently(() => engine.swap("sets/订单2", ABSENT, "other"));
      await patiently(() => new EtcdEngine(etcd, "g2").swap("sets/x", ABSENT, "foreign"));
      const [first, ...none] = await read("sets/订单");
      assert.deepEqual([first.key, first.value, none], ["sets/订单", "one", []]);

      members[0].freeze();
      await patiently(() => engine.swap(first.key, first.revision, "two"));
      assert.equal(await patiently(() => engine.swap(first.key, first.revision, "three")), false);
      const lease = await patiently(() => engine.grant(600));
      await patiently(() => engine.put("controllers/1", "here", lease));
      assert.equal(await patiently(() => engine.renew(lease)), true);
      assert.deepEqual((await read("sets/", "controllers/")).map(({ value }) => value), [
        "two",
        "other",
        "here",
      ]);
      await eventually(() =>
        engine.revoke(lease).then(() => true, ({ message }) => /not found/.test(message))
      );
      assert.equal(await patiently(() => engine.renew(lease)), false);
      assert.deepEqual(await read("controllers/"), []);

      await members[1].kill();
      await assert.rejects(engine.read(["sets/"]), /etcd can't be used \(http:.*no answer.*ECONNREFUSED/);
    }),
);

etcdTest(
  "TLS with a client certificate, and a password whose token expires",
  () =>
    Rig.with(async (rig, directory) => {
      const ca = new Authority(directory);
      const [server, named] = [ca.issue("etcd", { names: "IP:127.0.0.1" }), ca.issue("named")];
      const [certPath, keyPath] = ["client.pem", "client.key"].map((name) => join(directory, name));
      openssl(
        ...["req", "-config", "/dev/null", "-x509", "-nodes", "-subj", "/O=rmq", "-newkey", "rsa:2048"],
        ...["-addext", "extendedKeyUsage=clientAuth", "-CA", ca.certPath, "-CAkey", ca.keyPath],
        ...["-out", certPath, "-keyout", keyPath],
      );
      const args = [`--cert-file=${server.certPath}`, `--key-file=${server.keyPath}`, "--client-cert-auth"];
      args.push(`--trusted-ca-file=${ca.certPath}`, "--bcrypt-cost=4");
      const { members, endpoints } = await etcdMembers(directory, [LOCAL], { scheme: "https", args });
      await rig.run(members);
      const tls = { trustCertPath: ca.certPath, certPath, keyPath, verifiesHostname: true };
      const user = { name: "rmq", password: "pässword" };
      const { engine, etcd } = rig.connect(endpoints, { tls, user });
      await patiently(() => engine.swap("sets/a", ABSENT, "before users"));

      const perm = { permType: "READWRITE", key: btoa("/rmq/g/"), range_end: btoa("/rmq/g0") };
      await etcd.call("auth/role/add", { name: "rmq" });
      await etcd.call("auth/role/grant", { name: "rmq", perm });
      for (const name of ["rmq", "root"]) {
        await etcd.call("auth/user/add", { name, password: user.password });
        await etcd.call("auth/user/grant", { user: name, role: name });
      }
      await etcd.call("auth/enable", {});
      const lease = await patiently(() => engine.grant(600));
      await patiently(() => engine.put("controllers/1", "with a password", lease));
      assert.equal(await patiently(() => engine.renew(lease)), true);
      // A restart of etcd ends all tokens.
      await members[0].kill();
      await members[0].start();
      assert.equal((await patiently(() => engine.read(["sets/", "controllers/"]))).length, 2);

      const readWith = (options: Partial<EtcdOptions>, urls = endpoints) => {
        const { engine } = rig.connect(urls, { tls, user, ...options });
        return () => engine.read(["sets/"]);
      };
      await refused(readWith({ user: { ...user, password: "wrong" } }), /invalid user ID or password/);
      await refused(readWith({ user: undefined }), /user name is empty|permission denied/);
      await refused(readWith({ tls: { ...tls, ...named } }), /CommonName/);
      await refused(
        readWith({ tls: { ...tls, trustCertPath: new Authority(directory, "other").certPath } }),
        /not trusted/,
      );
      await refused(
        readWith({}, [endpoints[0].replace("127.0.0.1", "localhost")]),
        /not name localhost|not trusted/,
      );
      await refused(() => new EtcdEngine(etcd, "other").read(["sets/"]), /permission denied/);
    }),
  !isOnPath("openssl") && "openssl is not installed",
);

test("a swap that was sent twice is never reported as not written", () =>
  Rig.with(async (rig) => {
    let stored = "mine";
    const broken = () => rig.pretend((request) => request.socket.destroy());
    const working = await rig.pretend((_, response) => {
      const kvs = [{ key: btoa("/rmq/g/k"), value: btoa(stored), mod_revision: "9" }];
      response.end(JSON.stringify({ header: {}, responses: [{ response_range: { kvs } }] }));
    });
    const swap = async () => rig.connect([await broken(), working]).engine.swap("k", "1", "mine");
    assert.equal(await patiently(swap), true);
    stored = "a later one";
    await refused(swap, /outcome of a write is unknown/);
    assert.equal(await patiently(() => rig.connect([working]).engine.swap("k", "1", "mine")), false);
  }));

test("calls go to the leader, and a member that keeps its status to itself is not silent", () =>
  Rig.with(async (rig) => {
    const paths = new Map<string, string[]>();
    const member = (id: string) =>
      rig.pretend(({ url }, response) => {
        paths.set(id, [...paths.get(id) ?? [], url!]);
        const isDenied = id === "1" && url === "/v3/maintenance/status";
        response.statusCode = isDenied ? 403 : 200;
        const status = { header: { member_id: id }, leader: "3" };
        response.end(JSON.stringify(isDenied ? { code: 7, message: "permission denied" } : status));
      });
    const { etcd } = rig.connect([await member("1"), await member("2"), await member("3")]);
    const answering = async () => (await patiently(() => etcd.call("kv/range", {}))).body.header!.member_id;
    await eventually(async () =>
      await answering() === "3" && paths.get("1")?.includes("/v3/cluster/member/list") === true
    );
  }));

test("members whose first calls hang, as if forwarded to a frozen leader, are asked again", () =>
  Rig.with(async (rig) => {
    const member = () => {
      const seen = new Set<string>();
      return rig.pretend(({ url }, response) => {
        if (url!.endsWith("/status") || seen.has(url!)) response.end('{"header":{}}');
        seen.add(url!);
      });
    };
    const { etcd } = rig.connect([await member(), await member()]);
    // Each attempt has a path of its own, so no attempt profits from an earlier one.
    let count = 0;
    assert.ok((await patiently(() => etcd.call(`call/${count++}`, {}))).wasRepeated);
  }));

test("a server that is not etcd is named, and never taken for an empty one", () =>
  Rig.with(async (rig) => {
    const cases: [string, RegExp][] = [
      ["<html>\n", /not a response of etcd 3.4 or later: <html>/],
      ["{}", /not a response of etcd/],
      ["null", /not a response of etcd/],
      ['{"header":{}}', /incompletely/],
      ["x".repeat(17 << 20), /exceeds/],
    ];
    for (const [body, reason] of cases) {
      const { engine } = rig.connect([await rig.pretend((_, response) => response.end(body))]);
      await refused(() => engine.read(["sets/"]), reason);
    }
  }));

etcdTest(
  "a lease is not renewed in silence while etcd refuses writes, and the check stores nothing",
  () =>
    Rig.with(async (rig, directory) => {
      const { members, endpoints } = await etcdMembers(directory, [LOCAL]);
      await rig.run(members);
      const { engine, etcd } = rig.connect(endpoints);
      const lease = await patiently(() => engine.grant(600));
      const header = async () =>
        (await patiently(() => etcd.call("maintenance/status", {}))).body.header as Record<string, string>;
      const { revision, member_id: memberID } = await header();
      const alarm = async (action: string) => {
        const body = JSON.stringify({ action, memberID, alarm: "NOSPACE" });
        await (await fetch(`${endpoints[0]}/v3/maintenance/alarm`, { method: "POST", body })).text();
      };
      await alarm("ACTIVATE");
      await refused(() => engine.renew(lease), /database space exceeded.*etcdctl alarm disarm/);
      await alarm("DEACTIVATE");
      assert.equal(await patiently(() => engine.renew(lease)), true);
      await alarm("ACTIVATE");
      const renewTenTimes = async () => {
        for (let count = 0; count < 10; count++) await engine.renew(lease);
      };
      await refused(renewTenTimes, /database space exceeded/);
      await assert.rejects(engine.renew(lease));
      assert.equal((await header()).revision, revision);
    }),
);

etcdTest(
  "members of two clusters are refused, also once the first is gone",
  () =>
    Rig.with(async (rig, directory) => {
      const [one, other] = [
        await etcdMembers(join(directory, "a"), [LOCAL]),
        await etcdMembers(join(directory, "b"), [LOCAL]),
      ];
      await rig.run([...one.members, ...other.members]);
      for (const { endpoints } of [one, other]) {
        await patiently(() => rig.connect(endpoints).engine.read(["sets/"]));
      }
      const { engine } = rig.connect([...one.endpoints, ...other.endpoints]);
      const isRefused = () =>
        engine.read(["sets/"]).then(() => false, ({ message }) => /different etcd clusters/.test(message));
      await eventually(isRefused);
      await one.members[0].kill();
      assert.ok(await isRefused());
    }),
);

test("a cluster that was replaced is accepted, although one of its old members stays away", () => {
  const ids = new ClusterIds();
  for (const origin of ["a", "b", "c"]) ids.note(origin, "1");
  for (const origin of ["a", "b"]) ids.note(origin, "2");
  ids.requireOne();
  ids.note("c", "1");
  assert.throws(() => ids.requireOne(), /c has cluster_id 1/);
});
