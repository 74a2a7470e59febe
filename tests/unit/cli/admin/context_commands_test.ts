// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { after, before, beforeEach, describe, test } from "node:test";
import { withContext } from "../../../../src/cli/admin/contexts.ts";
import { startTestCluster, type TestCluster } from "../../../harness/cluster.ts";
import { Rmq } from "./rmq.ts";

describe("rmq context", () => {
  let cluster: TestCluster;
  let HOME: string;
  const file = () => join(HOME, ".config/rmq/contexts.json");
  const run = (line: string, more = {}) =>
    new Rmq("").run(line.split(" "), { environment: { HOME }, ...more });

  before(async () => {
    cluster = await startTestCluster();
    await new Rmq(cluster.nameServer.address).ok("topic", "create", "orders");
  });

  beforeEach(async () => {
    HOME = mkdtempSync(join(cluster.directory, "home-"));
    assert.equal((await run(`context add prod -n ${cluster.nameServer.address} --timeout 20s`)).err, "");
  });

  after(() => cluster.stop());

  test("commands, aliases, completion and prompts use a context", async () => {
    assert.equal((await run("topic list -q --context prod")).out, "orders\n");
    assert.match((await run("admin topicList --context prod")).out, /^orders$/m);
    assert.equal((await run("__complete topic list --context p")).out, "prod\tcontext\n");
    await run("context use prod");
    assert.match((await run("context list")).out, /^prod +yes +--namesrv \S+ --timeout 20s$/m);
    assert.equal((await run("__complete topic show ord")).out, "orders\ttopic\n");
    let question = "";
    await run("topic delete orders", { ask: (text: string) => (question = text, Promise.resolve("n")) });
    assert.match(question, /^\[prod\] Delete orders/);
    await run("context rm prod");
    assert.deepEqual(withContext({}, { HOME }), {});
  });

  test("an explicit address turns off a default context, and options override a named one", async () => {
    assert.deepEqual(withContext({}, { HOME }), {});
    await run("context use prod");
    const namesrv = cluster.broker.address;
    const prod = { context: "prod", namesrv: cluster.nameServer.address, timeout: "20s" };
    assert.deepEqual(withContext({ namesrv }, { HOME, RMQ_CONTEXT: "prod" }), { namesrv });
    assert.deepEqual(withContext({}, { HOME, NAMESRV_ADDR: namesrv }), {});
    assert.deepEqual(withContext({}, { HOME, NAMESRV_ADDR: namesrv, RMQ_CONTEXT: "prod" }), prod);
    assert.deepEqual(withContext({ namesrv, context: "prod" }, { HOME }), { ...prod, namesrv });
    await run("context use --none");
    assert.deepEqual(withContext({}, { HOME }), {});
  });

  test("files are saved by absolute path, without their secrets", async () => {
    const key = join(HOME, "key");
    writeFileSync(key, "hunter2");
    const namesrv = cluster.nameServer.address;
    await run(`context add safe -n ${namesrv} --tls --access-key me --secret-key-file ${relative(".", key)}`);
    assert.deepEqual(JSON.parse(readFileSync(file(), "utf8")).contexts.safe, {
      namesrv,
      tls: true,
      "access-key": "me",
      "secret-key-file": key,
    });
    assert.equal(statSync(file()).mode & 0o777, 0o600);
  });

  test("bad names, options and files give clear errors", async () => {
    assert.match((await run(`context add prod -n ${cluster.nameServer.address}`)).err, /pass --replace/);
    assert.match((await run("context add a")).err, /--namesrv is required/);
    assert.match((await run("context add a -n host:port")).err, /invalid name server address/);
    assert.match((await run("context add a/b")).err, /invalid context name/);
    assert.match((await run("topic list --context constructor")).err, /context constructor does not exist/);
    for (
      const text of [
        "{",
        "null",
        '{"contexts":{"prod":{"namesrv":7}}}',
        '{"contexts":{"prod":{"namesrv":"x","yes":true}}}',
      ]
    ) {
      writeFileSync(file(), text);
      assert.match((await run("topic list --context prod")).err, /cannot read .*contexts\.json: .*Repair/);
    }
  });
});
