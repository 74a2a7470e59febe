// SPDX-License-Identifier: Apache-2.0
/** What people type, although the manual writes it differently. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { clusterOptionsOf } from "../../../../src/cli/admin/cluster_options.ts";
import { startTestCluster } from "../../../harness/cluster.ts";
import { Rmq } from "./rmq.ts";

describe("a command line", () => {
  let cluster: Awaited<ReturnType<typeof startTestCluster>>;
  let rmq: Rmq;

  before(async () => {
    cluster = await startTestCluster();
    rmq = new Rmq(cluster.nameServer.address);
  });
  after(() => cluster.stop());

  test("a name server without a port gets the default one", () => {
    const { nameServers } = clusterOptionsOf({ namesrv: "localhost;[::1];127.0.0.1:1" }, {});
    assert.equal(nameServers, "localhost:9876;[::1]:9876;127.0.0.1:1");
  });

  test("connection options may come before the command", async () => {
    const elsewhere = new Rmq("not an address:");
    const n = ["-n", cluster.nameServer.address];
    const expected = await rmq.ok("topic", "list");
    assert.equal(await elsewhere.ok(...n, "topic", "list"), expected);
    assert.equal(await elsewhere.ok("topic", `--namesrv=${n[1]}`, "--timeout", "9s", "list"), expected);
    assert.match(await elsewhere.ok("broker", ...n, "list"), /broker-a/);
    assert.match(await elsewhere.ok("--json", ...n, "broker", "config", "get", "brokerName"), /^\{/);
  });

  test("help takes a command", async () => {
    for (const command of [["topic"], ["topic", "create"], ["namesrv"], ["doctor"]]) {
      assert.equal(await rmq.ok("help", ...command), await rmq.ok(...command, "--help"));
    }
  });

  test("a misspelt topic or group gets a suggestion", async () => {
    await rmq.ok("topic", "create", "payments");
    await rmq.ok("group", "create", "billing");
    for (const line of [["topic", "show", "paymnts"], ["message", "send", "Payments", "x"]]) {
      assert.match(await rmq.fails(...line), /does not exist; did you mean payments\?/);
    }
    assert.match(await rmq.fails("group", "show", "biling"), /does not exist; did you mean billing\?/);
    assert.match(await rmq.fails("topic", "show", "unheard"), /topic unheard does not exist\. See/);
  });
});
