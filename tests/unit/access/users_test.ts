// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { onTopic } from "../../../src/access/access.ts";
import { copyUsers } from "../../../src/access/users/copy.ts";
import { openUsers, usersOnDisk } from "../../../src/access/users/open.ts";
import { RuleSet } from "../../../src/access/users/rules.ts";
import { userOf } from "../../../src/access/users/user.ts";
import { Users } from "../../../src/access/users/users.ts";
import type { Rule } from "../../../src/protocol/bodies/users.ts";
import { encodeJson } from "../../../src/protocol/java_json.ts";
import { parseIp } from "../../../src/remoting/host_address.ts";
import { bodyBytes } from "../../harness/memory_connection.ts";
import {
  allow,
  CLOSED,
  type ClosedBroker,
  inDirectory,
  passwordOf,
  signed,
  withBroker,
} from "./closed_broker.ts";

const deciding = (rules: Rule[], topic: string, host = "10.0.0.1") =>
  new RuleSet(rules).deciding(onTopic(topic, "Sub"), parseIp(host));

test("a large set of rules decides like a scan of them", () => {
  const names = ["a", "ab", "abc", "b", "a/x", "a/x/y", "a/%c", "a/%c/", "%c/y"];
  const resources = [
    "*",
    "Topic:*",
    "Group:a",
    ...names.flatMap((name) => [`Topic:${name}`, `Topic:${name}*`]),
  ];
  const rules = new RuleSet(resources.map((resource, at) => allow(resource, at % 3 === 0 ? "Pub" : "All")));
  for (const topic of ["a", "ab", "abcd", "c", "a/x", "a/x/y", "a/me", "a/me/z", "a/you", "me/y"]) {
    const need = { ...onTopic(topic.split("/")[0], "Sub"), mqtt: { topic, clientId: "me" } };
    const first = rules.list.find((rule) => new RuleSet([rule]).deciding(need, undefined));
    assert.deepEqual(rules.deciding(need, undefined), first, topic);
  }
});

test("the most specific rule decides, and Default rules come last", () => {
  const rules = ["Topic:abc", "Topic:abc*", "Topic:a*", "Topic:*", "*"].map((resource) =>
    allow(resource, "Sub")
  );
  rules.push({ ...rules[0], policyType: "Default" });
  for (const [at, rule] of rules.entries()) {
    assert.deepEqual(deciding(rules.slice(at).reverse(), "abc"), rule);
  }
  assert.equal(
    deciding([allow("Topic:abc", "Pub"), allow("Group:abc", "All"), allow("Topic:ab", "All")], "abc"),
    undefined,
  );
});

test("retry topics are their group, and patterns do not open internal topics", () => {
  assert.ok(deciding([allow("Group:g", "Sub")], "%RETRY%g"));
  for (
    const topic of ["%RETRY%g", "SCHEDULE_TOPIC_XXXX", "RMQ_SYS_TRANS_HALF_TOPIC", "rmq_sys_wheel_timer"]
  ) {
    assert.equal(deciding([allow("Topic:*", "All")], topic), undefined);
  }
  assert.ok(deciding([allow("Topic:SCHEDULE_TOPIC_XXXX", "Sub")], "SCHEDULE_TOPIC_XXXX"));
});

test("source addresses are compared as bytes", () => {
  const rules = [{ ...allow("*", "All"), sourceIps: ["10.0.16.0/20", "0:0:0:0:0:0:0:1", "fd00::/8"] }];
  const inside = ["10.0.16.0", "10.0.31.255", "::1", "fdff::1"];
  const hosts = [...inside, "10.0.15.255", "10.0.32.0", "::2", "253.0.0.0"];
  assert.deepEqual(hosts.filter((host) => deciding(rules, "t", host)), inside);
});

test("invalid changes are refused with Apache's remarks", () =>
  withBroker(CLOSED, async (broker) => {
    const acl = (more: object) => ({ policies: [{ entries: [{ ...allow("*", "Pub"), ...more }] }] });
    const cases: [number, string, object, string][] = [
      [3001, " ", {}, "29 The username is blank"],
      [3001, "root", { password: "x" }, "16 The user is existed"],
      [3001, "new", { password: "******" }, "16 password can not be blank"],
      [3002, "new", {}, "16 The user is not exist"],
      [3002, "root", { password: "******" }, "0 "],
      [
        3002,
        "root",
        { userStatus: "disabled" },
        '16 The user status "disabled" is unknown; use one of enable, disable.',
      ],
      [3003, "root", {}, "16 User:root is the last super user; create another one first."],
      [3006, "new", acl({}), "16 The subject of User:new is not exist."],
      [3006, "root", acl({ actions: ["Any"] }), "16 The actions can not be Any."],
      [3006, "root", acl({ actions: [] }), "16 The actions is empty."],
      [3006, "root", acl({ resource: "Topik:x" }), "16 The resource is null."],
      [3006, "root", acl({ sourceIps: ["10.0.0.0/33"] }), "16 The source ip is invalid."],
      [3006, "root", acl({ sourceIps: "10.0.0.1" }), "16 The source ip is invalid."],
      [3006, "root", acl({ decision: "Alow" }), "16 The decision is null or illegal."],
      [3008, "root", {}, "16 The acl is not exist."],
    ];
    for (const [code, username, json, expected] of cases) {
      const fields = { username, subject: `User:${username}` };
      const answer = await broker.ask(signed("root", { code, fields, body: encodeJson(json) }));
      assert.equal(`${answer.code} ${answer.remark ?? ""}`, expected);
    }
  }));

test("stored passwords are private, encrypted once there is a key, and survive a change of key", () =>
  inDirectory(async (directory) => {
    const file = usersOnDisk(join(directory, "users.json"));
    const open = (...keys: string[]) => {
      const keyFile = join(directory, "key");
      writeFileSync(keyFile, keys.map((key) => `${key.repeat(32)}\n`).join(""));
      return openUsers(file, {
        initialUser: undefined,
        innerCredentials: undefined,
        passwordKeyFile: keys.length > 0 ? keyFile : "",
      }, []);
    };
    (await open()).put(userOf({ username: "__proto__", password: "hush-hush" }, [allow("*", "Get")]));
    assert.equal(statSync(file.path).mode & 0o777, 0o600);
    await open("a");
    assert.doesNotMatch(readFileSync(file.path, "utf8"), /hush-hush/);
    for (const keys of [[], ["b"]]) {
      await assert.rejects(open(...keys), /users.json can't be read: its passwords are encrypted/);
    }
    await assert.rejects(open(""), /at least 32 characters/);
    await open("b", "a");
    const { secret, rules } = (await open("b")).get("__proto__")!;
    assert.deepEqual([secret, rules.list], ["hush-hush", [allow("*", "Get")]]);
    writeFileSync(file.path, "");
    await assert.rejects(open("b"), /not valid JSON/);
  }));

test("a change that can't be written has no effect", () => {
  const users = new Users({
    path: "users.json",
    read: () => undefined,
    write: () => assert.fail("disk full"),
  }, undefined);
  assert.throws(() => users.put(userOf({ username: "alice", password: "x" })), /can't be written: disk full/);
  assert.equal(users.get("alice"), undefined);
});

test("a slave copies changes without passwords in clear, but not the loss of all users", async () => {
  let writeCount = 0;
  const slave = new Users({ path: "", read: () => undefined, write: () => void writeCount++ }, undefined);
  const answers: string[] = [];
  const copyFrom = (master: ClosedBroker) =>
    copyUsers(slave, {
      async body(code, fields) {
        const body = bodyBytes(await master.ask(signed("root", { code, fields })));
        assert.doesNotMatch(new TextDecoder().decode(body), /password-of/);
        answers.push(new TextDecoder().decode(body));
        return body;
      },
    }, passwordOf("root"));
  await withBroker(CLOSED, async (master) => {
    for (const name of ["alice", "bob"]) await master.addUser(name, allow("*", "Get"));
    await copyFrom(master);
    answers.length = 0;
    await copyFrom(master);
    assert.equal(answers.length, 1);
    assert.deepEqual([slave.get("bob")?.secret, writeCount], [passwordOf("bob"), 1]);
    await master.asRoot(3003, { username: "bob" });
    await copyFrom(master);
  });
  await withBroker(CLOSED, (master) => assert.rejects(copyFrom(master), /has lost its users/));
  assert.deepEqual(slave.table.users.map(({ username }) => username), ["alice", "root"]);
});
