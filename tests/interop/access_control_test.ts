// SPDX-License-Identifier: Apache-2.0
/**
 * Admin commands against an Apache broker with access control. Only 5.x is tested: 4.9.7 checks the same
 * signatures, but fails to load its validator.
 */
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { Rmq } from "../unit/cli/admin/rmq.ts";
import { type ApacheVersion, startApacheBroker } from "../harness/processes/apache.ts";
import { PATIENCE_MS } from "../harness/processes/child.ts";
import { consoleLogsIn } from "./console/against_apache.ts";
import {
  newBrokerSite,
  startNameServer,
  Workspace,
  writeBrokerConfig,
} from "../harness/processes/servers.ts";
import { interopTest } from "./suite.ts";

const ADMIN = "operator";
const SECRET = "correct horse";
const CLUSTER = "ClusterA";
const VERSION: ApacheVersion = "5.5.0";

/** Broker configuration that requires authentication. */
function closedBroker(home: string): Record<string, string | boolean> {
  const user = { username: ADMIN, password: SECRET };
  const packages = "org.apache.rocketmq.auth";
  const provider = (kind: string, name: string) => `${packages}.${kind}.provider.${name}Provider`;
  return {
    authenticationEnabled: true,
    authenticationProvider: provider("authentication", "DefaultAuthentication"),
    authenticationMetadataProvider: provider("authentication", "LocalAuthenticationMetadata"),
    authorizationEnabled: true,
    authorizationProvider: provider("authorization", "DefaultAuthorization"),
    authorizationMetadataProvider: provider("authorization", "LocalAuthorizationMetadata"),
    authConfigPath: join(home, "auth"),
    initAuthenticationUser: JSON.stringify(user),
    innerClientAuthenticationCredentials: JSON.stringify({ accessKey: ADMIN, secretKey: SECRET }),
  };
}

async function inClosedCluster(
  go: (rmq: Rmq, keys: (accessKey: string, secret: string) => Promise<string[]>) => Promise<void>,
): Promise<void> {
  const workspace = await Workspace.create();
  const ends: (() => Promise<unknown>)[] = [];
  try {
    const nameServer = await startNameServer(`apache-${VERSION}`, workspace);
    ends.push(() => nameServer.child.kill());
    const home = await workspace.directory("home");
    const properties = closedBroker(home);
    const namesrv = nameServer.address;
    const site = await newBrokerSite(workspace, { name: "broker-c", cluster: CLUSTER, namesrv, properties });
    const broker = await startApacheBroker(VERSION, await writeBrokerConfig(site, workspace), home);
    ends.push(() => broker.kill());
    await go(new Rmq(namesrv), async (accessKey, secret) => {
      const file = join(await workspace.directory("key"), "secret");
      await writeFile(file, `${secret}\n`);
      return ["--access-key", accessKey, "--secret-key-file", file];
    });
  } finally {
    await Promise.all(ends.map((end) => end()));
    await workspace.remove();
  }
}

/** Repeats a command until it succeeds: a new topic takes a moment to be known. */
async function soon(rmq: Rmq, ...args: string[]): Promise<string> {
  const deadline = Date.now() + PATIENCE_MS;
  for (;;) {
    const { status, out, err } = await rmq.run(args);
    if (status === 0) return out;
    if (Date.now() > deadline) throw new Error(`rmq ${args.join(" ")}: ${err}`);
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
}

interopTest(
  "commands authenticate to an Apache broker",
  { needs: [VERSION] },
  async () => {
    await inClosedCluster(async (rmq, keys) => {
      const admin = await keys(ADMIN, SECRET);
      await soon(rmq, "broker", "list", ...admin);

      for (const refused of [[], await keys(ADMIN, "wrong"), await keys("nobody", SECRET)]) {
        const { status, err } = await rmq.run(["topic", "create", "orders", "-c", CLUSTER, ...refused]);
        assert.equal(status, 1);
        assert.match(err, /Pass --access-key and --secret-key-file/, `${refused}: ${err}`);
        assert.doesNotMatch(err, new RegExp(SECRET));
      }

      await rmq.ok("topic", "create", "orders", "-c", CLUSTER, "--queues", "2", ...admin);
      await rmq.ok("group", "create", "billing", "-c", CLUSTER, ...admin);
      await soon(rmq, "message", "send", "orders", "für alle", "--key", "k1", ...admin);
      assert.match(await rmq.ok("topic", "stats", "orders", ...admin), /QUEUE/);
      assert.match(await soon(rmq, "message", "find", "orders", "k1", ...admin), /für alle/);
      assert.match(await rmq.ok("message", "tail", "orders", ...admin), /für alle/);
      assert.match(await rmq.ok("broker", "config", "get", "brokerName", ...admin), /broker-c/);
      await rmq.ok("group", "lag", ...admin);
      await consoleLogsIn(rmq.nameServers, { accessKey: ADMIN, secretKey: SECRET }, "broker-c");
      await rmq.ok("topic", "delete", "orders", "--yes", ...admin);

      // Keys from mqadmin's tools.yml.
      const home = dirname(dirname(admin.at(-1)!));
      await mkdir(join(home, "conf"), { recursive: true });
      await writeFile(join(home, "conf", "tools.yml"), `accessKey: ${ADMIN}\nsecretKey: ${SECRET}\n`);
      const environment = { NAMESRV_ADDR: rmq.nameServers, ROCKETMQ_HOME: home };
      const { status, err } = await rmq.run(["admin", "getBrokerConfig", "-c", CLUSTER], { environment });
      assert.deepEqual([status, err], [0, ""]);
    });
  },
);
