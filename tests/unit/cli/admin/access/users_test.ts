// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { loadNameServerConfiguration } from "../../../../../src/config/name_server_config.ts";
import { sourceOfPairs } from "../../../../../src/config/sources.ts";
import { startNameServer } from "../../../../../src/namesrv/name_server.ts";
import { CLOSED, inDirectory, passwordOf, ROOT_USER } from "../../../access/closed_broker.ts";
import { startTestCluster } from "../../../../harness/cluster.ts";
import { eventually } from "../../../../harness/until.ts";
import { register, Rmq } from "../rmq.ts";

const INNER = `innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"${
  passwordOf("inner")
}"}`;

test(
  "users and rules on a closed name server, a master and a slave that joins later",
  { timeout: 120_000 },
  () =>
    inDirectory(async (directory) => {
      const keysOf = (name: string, password: string) => {
        writeFileSync(join(directory, name), password);
        return ["--access-key", name, "--secret-key-file", join(directory, name)];
      };
      const pairs = [
        "listenPort=0",
        "bindAddress=127.0.0.1",
        `kvConfigPath=${directory}/kv.json`,
        `configStorePath=${directory}/config`,
      ];
      const overriding = [
        sourceOfPairs("test", [...pairs, "namesrvAuthenticationEnabled=true", ROOT_USER, INNER]),
      ];
      const nameServer = await startNameServer(
        loadNameServerConfiguration({ overriding }).configuration.settings,
      );
      const running: { stop(): Promise<void> }[] = [nameServer];
      const startBroker = async (...more: string[]) => {
        const cluster = await startTestCluster(
          ...CLOSED,
          INNER,
          `namesrvAddr=${nameServer.address}`,
          "brokerIP2=127.0.0.1",
          ...more,
        );
        running.unshift(cluster);
        return cluster.broker;
      };
      try {
        const master = await startBroker("metricsExporterType=PROM", "metricsPromExporterPort=0");
        const rmq = new Rmq(nameServer.address);
        const root = (line: string) => [...line.split(" "), ...keysOf("root", passwordOf("root"))];
        assert.match(await rmq.fails("topic", "list"), /username cannot be null.*--access-key/);
        await assert.rejects(
          register(nameServer.address, "unsigned", 0, master.address),
          /username cannot be null/,
        );

        await rmq.ok(...root("topic create orders"));
        const { password, servers } = await rmq.json(...root("user create alice"));
        assert.deepEqual(servers, ["broker-a", nameServer.address]);
        const alice = (line: string) => [...line.split(" "), ...keysOf("alice", password)];
        assert.match(await rmq.fails(...alice("message send orders hi")), /no matched policies/);
        const metrics = await (await fetch(`http://127.0.0.1:${master.metricsPort}/metrics`)).text();
        assert.match(metrics, /^rmq_access_refusals_total\{.*reason="no_permission".*\} [1-9]/m);
        await rmq.json(...root("acl allow alice --send orders*"));
        await rmq.ok(...root("acl allow alice --consume orders*"));
        await rmq.ok(...alice("message send orders hi"));
        assert.match(await rmq.fails(...alice("kv put a b c")), /no permission/);

        const { checks } = await rmq.json(...alice("acl check alice --send orders"));
        assert.equal(checks[0].reason, "Allow Pub,Sub on Topic:orders*");
        assert.match(await rmq.fails(...root("acl deny alice --send orders*")), /pass --replace/);
        await rmq.ok(...root("acl deny alice --send orders --from 127.0.0.0/8"));
        assert.match(await rmq.fails(...alice("message send orders hi")), /the decision is deny/);
        assert.match((await rmq.run(root("acl check alice --send orders"))).err, /pass --from/);
        assert.equal((await rmq.run(root("acl check alice --send orders --from 127.0.0.1"))).status, 1);
        await rmq.json(...root("acl delete alice Topic:orders --yes"));
        assert.match(await rmq.ok("__complete", ...root("acl list"), "al"), /^alice/);

        const holders = async () => (await rmq.json(...root("acl list"))).rules[0].servers;
        await startBroker("brokerId=1", "brokerRole=SLAVE");
        await eventually(async () => (await holders()).includes("broker-a[1]"));
        await startBroker("brokerName=broker-b");
        await rmq.json(...root("user copy broker-a --yes"));
        assert.ok((await holders()).includes("broker-b"));
        await rmq.json(...root("user update alice --status disable"));
        assert.deepEqual((await rmq.rows(...root("user list")))[0], ["alice", "Normal", "disabled", "all"]);
        await rmq.json(...root("user delete alice --yes"));
        assert.doesNotMatch(JSON.stringify(await rmq.json(...root("user list"))), /alice|password/);
      } finally {
        for (const server of running) await server.stop();
      }
    }),
);
