// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { parseAclFile } from "../../../src/access/plain/acl_file.ts";
import { parseWhiteList } from "../../../src/access/plain/white_list.ts";
import { parseIp } from "../../../src/remoting/host_address.ts";
import { logged } from "../../harness/logged.ts";
import { MemoryConnection } from "../../harness/memory_connection.ts";
import { CLOSED, type ClosedBroker, inDirectory, send, signed, withBroker } from "./closed_broker.ts";

const FILE = `# Our accounts
globalWhiteRemoteAddresses:
- 10.9.*.*
accounts:
- accessKey: operator
  secretKey: password-of-operator
  admin: true
- accessKey: service
  secretKey: password-of-service
  whiteRemoteAddress: 10.8.0.1
  defaultTopicPerm: SUB
  topicPerms: [out=PUB, both=PUB|SUB, closed=DENY, typo=pub, "x*=PUB"]
  groupPerms:
  - g=SUB
`;

function withAccounts(pairs: string[], use: (broker: ClosedBroker, path: string) => Promise<void>) {
  return inDirectory(async (home) => {
    mkdirSync(join(home, "conf", "acl"), { recursive: true });
    const path = join(home, "conf", "acl", "team.yml");
    writeFileSync(path, FILE);
    await withBroker([`rocketmqHome=${home}`, ...pairs], (broker) => use(broker, path));
  });
}

test("an account sends and consumes the same before and after its migration", async () => {
  for (const pairs of [["aclEnable=true"], [...CLOSED, "migrateAuthFromV1Enabled=true"]]) {
    await withAccounts(pairs, async (broker) => {
      const allowed = [];
      for (const topic of ["out", "both", "closed", "typo", "xy", "%RETRY%h", "RMQ_SYS_TRACE_TOPIC"]) {
        const requests = { pub: send(topic), sub: { code: 30, fields: { topic, queueId: "0" } } };
        for (const [action, request] of Object.entries(requests)) {
          if (await broker.codeOf(signed("service", request)) === 0) allowed.push(`${action} ${topic}`);
        }
      }
      assert.equal(
        allowed.join(),
        "pub out,pub both,sub both,sub xy,pub RMQ_SYS_TRACE_TOPIC,sub RMQ_SYS_TRACE_TOPIC",
      );
    });
  }
});

test("refusals have the code and the remarks of ACL 1.0", () =>
  withAccounts(["aclEnable=true"], async (broker) => {
    const cases = {
      "No accessKey is configured": send("out"),
      "No acl config for nobody": signed("nobody", send("out")),
      "Check signature failed for accessKey=service": signed("service", send("out"), "wrong"),
      "No default permission for topic:xy": signed("service", send("xy")),
      "No permission for topic:closed": signed("service", send("closed")),
      "Need admin permission for request code=54, but accessKey=service is not": signed("service", {
        code: 54,
      }),
    };
    for (const [text, request] of Object.entries(cases)) {
      assert.deepEqual(await broker.ask(request), {
        code: 1,
        remark: `org.apache.rocketmq.acl.common.AclException: ${text}, ACL 1.0`,
      });
    }
  }));

test("white lists open everything but accounts, users and configuration", () =>
  withAccounts(["aclEnable=true"], async (broker) => {
    const [global, own] = ["10.9.1.1:1", "10.8.0.1:1"].map((remote) => new MemoryConnection({ remote }));
    assert.equal(await broker.codeOf(send("closed"), global), 0);
    assert.equal(await broker.codeOf(signed("service", send("closed"), "wrong"), own), 0);
    assert.equal(await broker.codeOf(send("closed"), own), 1);
    for (const code of [25, 50, 51, 53, 54, 3001]) {
      assert.match((await broker.ask({ code }, global)).remark!, /No accessKey/);
    }
  }));

test("files are reloaded; a broken one is reported once and changes nothing", () =>
  withAccounts(["aclEnable=true"], async (broker, path) => {
    const connection = new MemoryConnection();
    const sendAfter = (text: string) => {
      writeFileSync(path, text);
      broker.clock.advance(3000);
      return broker.codeOf(signed("service", send("out")), connection);
    };
    assert.equal(await sendAfter(FILE), 0);
    const broken = FILE.replace("password-of-service", "password-of-service: x");
    const lines = await logged(async () => assert.equal(await sendAfter(broken), 0));
    assert.match(
      lines.join("\n"),
      /^\S+team.yml: line 9 is not valid YAML \(\w+\); the previous accounts stay in effect$/,
    );
    assert.equal(await sendAfter(FILE.replace("out=PUB", "out=SUB")), 1);
  }));

test("requests change accounts in their own files and keep comments", () =>
  withAccounts(["aclEnable=true"], async (broker, path) => {
    const change = (code: number, fields: Record<string, string>) =>
      broker.codeOf(signed("operator", { code, fields }));
    assert.equal(await change(50, { accessKey: "service", topicPerms: "new=PUB" }), 0);
    assert.match(readFileSync(path, "utf8"), /^# Our accounts[^]*new=PUB[^]*g=SUB[^]*counter: 1\n/);
    assert.equal(
      await change(50, { accessKey: "numeric", secretKey: "01234567", defaultTopicPerm: "PUB" }),
      0,
    );
    assert.equal(await broker.codeOf(signed("numeric", send("any"), "01234567")), 0);
    assert.equal(await change(50, { accessKey: "service", topicPerms: "new=pub" }), 209);
    assert.equal(await change(50, { accessKey: "service", secretKey: "short" }), 209);
    assert.deepEqual(
      [await change(51, { accessKey: "numeric" }), await change(51, { accessKey: "numeric" })],
      [0, 210],
    );
    assert.equal(await change(53, { globalWhiteAddrs: "*", aclFileFullPath: `${path}.other` }), 211);
    assert.equal(await change(53, { globalWhiteAddrs: "10.0.0.{1,2},10.1.*.*" }), 0);
    assert.equal(await broker.codeOf(send("any")), 0);
  }));

test("a numeric secret stays text, with a warning where 4.x differs", () => {
  const { accounts, warnings } = parseAclFile(
    "accounts:\n- accessKey: service\n  secretKey: 01234567\n  whiteRemoteAddress:\n  topicPerms: null",
  );
  assert.deepEqual([accounts[0].secret, warnings.length], ["01234567", 1]);
});

test("address patterns", () => {
  const cases = [
    ["10.0.0.1, 10.0.0.2", "10.0.0.2", "10.0.0.3"],
    ["10.0.0.{1,22}", "10.0.0.22", "10.0.0.2"],
    ["10.0.1-9.*", "10.0.9.255", "10.0.10.0"],
    ["10.0.*", "10.0.7.7", "10.1.0.0"],
    ["fd00::1:ff-200", "fd00::1:100", "fd00::1:201"],
    ["fd00:1:*", "fd00:1:2::3", "253.0.0.1"],
  ];
  for (const [pattern, ...hosts] of cases) {
    assert.deepEqual(hosts.map((host) => parseWhiteList(pattern)(parseIp(host)!)), [true, false], pattern);
  }
  for (const pattern of ["10.0.0.0/8", "host", "10.0.0.1-300", "10.0.0.1,"]) {
    assert.throws(() => parseWhiteList(pattern), /not an address pattern/);
  }
});
