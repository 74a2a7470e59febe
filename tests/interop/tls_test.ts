// SPDX-License-Identifier: Apache-2.0
/**
 * A cluster that requires TLS and users: an `rmq` name server and master, and an Apache master with an `rmq`
 * slave. All read the same `tls.properties`. Stock clients and mqadmin use it.
 */
import assert from "node:assert/strict";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Rmq } from "../unit/cli/admin/rmq.ts";
import { Authority, mutualTlsKeys, pairsOf, tlsArguments } from "../harness/certificates.ts";
import { testUnless } from "../harness/skips.ts";
import { teardown } from "../harness/teardown.ts";
import { eventually } from "../harness/until.ts";
import { Child } from "../harness/processes/child.ts";
import { accessControlKeys } from "../harness/closed_broker.ts";
import { Driver } from "./driver.ts";
import { buildGo, whyNoGo } from "./go_program.ts";
import {
  type Make,
  newBrokerSite,
  startBroker,
  startNameServer,
  Workspace,
} from "../harness/processes/servers.ts";
import { interopTest, lazily, VERSIONS } from "./suite.ts";

const ADMIN = { accessKey: "operator", secretKey: "correct-horse-battery" };
const USER = { user: "shop", password: "staple-in-the-shop" };
const CLUSTER = "Closed";
const GO_SOURCE = fileURLToPath(new URL("go_tls", import.meta.url));
const OPTIONS = { needs: ["5.5.0"], isLong: true, onlyRmq: true } as const;
/** The Go client can't present a certificate. */
const FOR_GO = { "tls.server.need.client.auth": "optional" };

const running: { kill(): Promise<unknown> }[] = [];

/** The `rmq` servers, which need no Java. */
const world = lazily(async () => {
  const workspace = await Workspace.create();
  const ca = new Authority(workspace.path);
  const [file, secretFile] = ["tls.properties", "secret"].map((name) => join(workspace.path, name));
  const verifying = [
    "tls.test.mode.enable=false",
    "tls.server.authClient=true",
    "tls.client.authServer=true",
  ];
  writeFileSync(file, [...pairsOf(mutualTlsKeys(ca)), ...verifying].join("\n"));
  writeFileSync(secretFile, ADMIN.secretKey);
  const tls = { "tls.config.file": file, "tls.server.mode": "enforcing", "tls.enable": "true" };
  const common = { ...tls, bindAddress: "127.0.0.1" };
  const { address: namesrv, child } = await startNameServer("rmq", workspace, { ...common, ...FOR_GO });
  running.push(child);

  const options = [...tlsArguments(ca), "--access-key", ADMIN.accessKey, "--secret-key-file", secretFile];
  /** Repeats an `rmq` command until it succeeds and prints `text`. */
  const soon = (line: string, text = "") =>
    eventually(async () => {
      const { status, out } = await new Rmq(namesrv).run([...line.split(" "), ...options]);
      return status === 0 && out.includes(text);
    });
  const addBroker = async (make: Make, name: string, more = {}) => {
    const properties = { ...common, ...accessControlKeys(ADMIN), ...more };
    const site = await newBrokerSite(workspace, { name, cluster: CLUSTER, namesrv, properties });
    running.push(await startBroker(make, site, workspace));
    await soon("broker list --json", site.address);
    return site.address;
  };
  await addBroker("rmq", "broker-a", FOR_GO);
  return { workspace, namesrv, tls, soon, addBroker };
});

const drivers = new Map(VERSIONS.map((version) => [
  version,
  lazily(async () => {
    const { workspace, tls } = await world.get();
    const driver = await Driver.start(version, workspace, tls);
    running.push(driver);
    const home = readdirSync(workspace.path).find((name) => name.startsWith(`driver-${version}`))!;
    writeFileSync(join(workspace.path, home, "conf", "tools.yml"), JSON.stringify(ADMIN, null, 1));
    return driver;
  }),
]));

const mixed = lazily(async () => {
  const { namesrv, addBroker } = await world.get();
  const [driver] = await Promise.all([drivers.get("5.5.0")!.get(), addBroker("apache-5.5.0", "broker-b")]);
  const where = ["-n", namesrv, "-c", CLUSTER];
  await driver.adminUntil(/broker-a[^]*broker-b/, "clusterList", "-n", namesrv);
  const twice = /success[^]*success/;
  assert.match(await driver.admin("createUser", ...where, "-u", USER.user, "-p", USER.password), twice);
  const rule = ["-r", "Topic:orders*,Group:orders*", "-a", "Pub,Sub,Get", "-d", "Allow"];
  await driver.adminUntil(twice, "createAcl", ...where, "-s", `User:${USER.user}`, ...rule);
  return await world.get();
});

testUnless(whyNoGo(GO_SOURCE))(
  "the Go client sends and consumes with TLS and a user",
  { timeout: 300_000 },
  async () => {
    const { workspace, namesrv, soon } = await world.get();
    await soon("topic create go -b broker-a");
    const program = await buildGo(GO_SOURCE, workspace);
    const client = new Child(program, [namesrv, "go", ...Object.values(ADMIN)], { name: "go-client" });
    await client.waitForLine(/^received hello$/).finally(() => client.kill());
  },
);

for (const version of VERSIONS) {
  const options = { ...OPTIONS, needs: [...OPTIONS.needs, version] };
  interopTest(`mqadmin and clients of ${version} use both brokers with TLS and users`, options, async () => {
    const [{ namesrv }, driver] = await Promise.all([mixed.get(), drivers.get(version)!.get()]);
    const topic = `orders${version[0]}`;
    await driver.adminUntil(
      /success[^]*success/,
      ..."updateTopic -r 1 -w 1 -t".split(" "),
      topic,
      "-n",
      namesrv,
      "-c",
      CLUSTER,
    );
    const args = { namesrv, topic, queues: 2, ...USER };
    await driver.mustRun("SignedRoundTrip", args);
    const { failure = "" } = await driver.run("SignedRoundTrip", { ...args, password: "wrong" });
    assert.match(failure, /check signature failed/);
  });
}

interopTest("an rmq slave follows an Apache master that requires TLS and users", OPTIONS, async () => {
  const { soon, addBroker } = await mixed.get();
  await soon("topic create copied -b broker-b");
  await soon("message send copied paid");
  const slave = await addBroker("rmq", "broker-b", {
    brokerId: 1,
    brokerRole: "SLAVE",
    slaveReadEnable: true,
  });
  await soon(`message tail copied -b ${slave}`, "paid");
});

teardown(async () => {
  await Promise.all(running.map((one) => one.kill()));
  await (await world.started())?.workspace.remove();
});
