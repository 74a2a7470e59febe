// SPDX-License-Identifier: Apache-2.0
/** Two teams share a cluster. Each has all rights on its own topics and groups, and no others. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Cluster } from "../../../src/admin/cluster.ts";
import { createUser } from "../../../src/admin/users.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { answerTo } from "../../../src/requests/ask.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { linkOf, ROOT, type Scene, startScene, Visitor, WITH_USERS } from "../console/scene.ts";
import { logged } from "../../harness/logged.ts";
import { teardown } from "../../harness/teardown.ts";
import { eventually } from "../../harness/until.ts";
import { pull } from "./closed_broker.ts";

const NOTE = "note: this shows only what your rights cover\n";
/** Every name of the other team. */
const FOREIGN = /salar|hr-/;

const credentialsOf = (accessKey: string) => ({
  accessKey,
  secretKey: `the long password of ${accessKey} 73`,
});

let furnished: Promise<void> | undefined;
let directory: string;
let scene: Scene;
let root: Rmq;
let shop: Rmq;
let messageId: string;

function rmqOf({ accessKey, secretKey }: typeof ROOT): Rmq {
  const file = join(directory, accessKey);
  writeFileSync(file, secretKey, { mode: 0o600 });
  return new Rmq(scene.set.nameServer.address, ["--access-key", accessKey, "--secret-key-file", file]);
}

async function addUser(name: string, rules: Record<string, string>): Promise<Rmq> {
  const [master] = await scene.cluster.masters();
  await createUser(master, { username: name, password: credentialsOf(name).secretKey });
  for (const [resource, actions] of Object.entries(rules)) {
    await root.ok("acl", "allow", name, "--resource", resource, "--action", actions);
  }
  return rmqOf(credentialsOf(name));
}

async function furnish(): Promise<void> {
  directory = mkdtempSync(join(tmpdir(), "rmq-teams-"));
  scene = await startScene([...WITH_USERS, "traceTopicEnable=true"], ROOT);
  root = rmqOf(ROOT);
  shop = await addUser("shop", { "Topic:orders*": "All", "Group:billing*": "All" });
  for (const [topic, group] of [["orders", "billing"], ["salaries", "hr-payroll"]]) {
    await scene.topic(topic);
    const sent = await scene.producer.send({ topic, keys: "k", body: `of ${topic}` });
    if (topic === "orders") messageId = sent.messageId;
    await scene.group(group, topic);
    await scene.consumer(`${group}-mail`, topic, {
      maxReconsumeTimes: 0,
      onMessages: () => Promise.reject("bounced"),
    });
    await root.ok("quota", "set", "--topic", topic, "--send-messages", "1000");
  }
  await scene.group("hr-audit", "orders");
  const events = [
    ["Pub", 1, "", "shop", "orders", messageId, "", "k", "host", 1, 1, 0, "id", true],
    ["SubBefore", 2, "", "billing", "r1", messageId, 0, "k"],
    ["SubBefore", 3, "", "hr-audit", "r2", messageId, 0, "k"],
    ["SubAfter", "r1", messageId, 1, true, "k"],
    ["SubAfter", "r2", messageId, 1, true, "k"],
  ];
  const body = events.map((fields) => `${fields.join("\x01")}\x02`).join("");
  await scene.producer.send({ topic: "RMQ_SYS_TRACE_TOPIC", keys: messageId, body });
  await eventually(async () => (await root.json("dlq", "list")).groups.length === 2);
}

function teamTest(name: string, run: () => Promise<void>): void {
  test(name, { timeout: 120_000 }, () => {
    furnished ??= furnish();
    return furnished.then(run);
  });
}

teamTest(
  "lists show a team its own names, say so, and show all to a user with Get on the cluster",
  async () => {
    const monitor = await addUser("monitor", { "Cluster:*": "Get", "Topic:*": "Get", "Group:*": "Get" });
    for (
      const line of [
        "topic list --all",
        "topic show orders",
        "group list --all",
        "group lag",
        "dlq list",
        "quota list",
      ]
    ) {
      const { status, out, err } = await shop.run(line.split(" "));
      assert.deepEqual([status, err], [0, NOTE], line);
      assert.match(out, /orders|billing/, line);
      assert.doesNotMatch(out, FOREIGN, line);
      assert.match(await monitor.ok(...line.split(" ")), FOREIGN, line);
    }
    for (const line of ["client list", "producer list"]) {
      const { status, out, err } = await shop.run([...line.split(" "), "--json"]);
      assert.deepEqual([status, err], [0, NOTE], line);
      assert.doesNotMatch(out, /clientId/, line);
    }
  },
);

teamTest("doctor tells a team of its own groups", async () => {
  const { checks } = JSON.parse((await shop.run(["doctor", "--json"])).out);
  assert.doesNotMatch(JSON.stringify(checks), /mixedVersions/);
  const codes = checks.map(({ code }: { code: string }) => code);
  for (const code of ["checksNarrowed", "brokerOk", "groupUnattended", "deadLettersGrow"]) {
    assert.ok(codes.includes(code), code);
  }
  assert.doesNotMatch(JSON.stringify(checks), FOREIGN);
  assert.doesNotMatch(JSON.stringify(checks), /NO_PERMISSION/);
});

teamTest("a trace holds the events of the team's own topics and groups", async () => {
  const groupsFor = async (rmq: Rmq) => {
    const { events } = JSON.parse((await rmq.run(["message", "trace", messageId, "--json"])).out);
    return events.map(({ event, group }: Record<string, string>) => `${event} ${group}`);
  };
  assert.deepEqual(await groupsFor(shop), ["sent shop", "consumed billing"]);
  assert.deepEqual(await groupsFor(root), ["sent shop", "consumed billing", "consumed hr-audit"]);
  assert.deepEqual(await groupsFor(await addUser("stranger", { "Topic:other": "All" })), []);
});

teamTest("oversized events in the trace topic don't keep a message from being traced", async () => {
  const id = "0123456789ABCDEF0123456789ABCDEF";
  for (const group of ["billing", ...Array(20).fill("x".repeat(900_000))]) {
    const body = `${["SubBefore", 2, "", group, "r1", id, 0, "k"].join("\x01")}\x02`;
    await scene.producer.send({ topic: "RMQ_SYS_TRACE_TOPIC", keys: id, body });
  }
  const { events } = await root.json("message", "trace", id);
  assert.deepEqual(events.map(({ group }: { group: string }) => group.slice(0, 10)), ["billing"]);
});

teamTest("a team is warned before it takes messages from a group that it may not see", async () => {
  await shop.ok("topic", "create", "orders-shared", "--queues", "2");
  await scene.group("hr-reader", "orders-shared");
  await shop.ok("message", "send", "orders-shared", "hello", "--queue", "1");
  for (const line of ["topic update orders-shared --queues 1", "topic delete orders-shared"]) {
    const error = await shop.fails(...line.split(" "));
    assert.match(error, /1 message.*groups that you may not see/, line);
    assert.doesNotMatch(error, FOREIGN, line);
  }
});

teamTest("a parent of lite topics shows a team only its own groups", async () => {
  await shop.ok("topic", "create", "orders-lite", "--type", "LITE");
  for (const group of ["billing-lite", "hr-lite"]) {
    await root.ok("group", "create", group, "--orderly", "on", "--attribute", "lite.bind.topic=orders-lite");
  }
  const cluster = new Cluster({
    nameServers: root.nameServers,
    timeoutMs: 30_000,
    credentials: credentialsOf("shop"),
  });
  try {
    const [broker] = await cluster.masters();
    const { body } = await answerTo(broker, RequestCode.GET_PARENT_TOPIC_INFO, { topic: "orders-lite" });
    assert.deepEqual(JSON.parse(new TextDecoder().decode(body!)).groups, ["billing-lite"]);
  } finally {
    cluster.close();
  }
});

teamTest("a team is warned before it deletes a lite topic that a hidden group is bound to", async () => {
  await shop.ok("topic", "create", "orders-bound", "--type", "LITE");
  await root.ok(
    "group",
    "create",
    "hr-bound",
    "--orderly",
    "on",
    "--attribute",
    "lite.bind.topic=orders-bound",
  );
  const error = await shop.fails("topic", "delete", "orders-bound");
  assert.match(error, /groups that you may not see/);
  assert.doesNotMatch(error, FOREIGN);
});

teamTest("the console shows a team its own pages", async () => {
  const visitor = new Visitor(scene.url);
  await eventually(async () => (await visitor.logIn(credentialsOf("shop"))).status === 303);
  await visitor.sees("/", /billing has 1 message waiting/);
  const paths = [
    "/",
    "/topics?kind=all",
    "/topics/orders",
    "/groups?kind=all",
    "/groups/billing",
    "/dead-letters",
    "/dead-letters/billing-mail",
    "/find?q=k",
    "/find?q=r",
    "/messages/orders/broker-a/0/0",
    "/clients",
    "/producers",
    "/quotas",
    "/changes",
    "/api/group/list",
  ];
  const lines = await logged(async () => {
    for (const path of paths) {
      const { status, html } = await visitor.get(path);
      assert.equal(status, 200, path);
      assert.doesNotMatch(html, FOREIGN, path);
      assert.doesNotMatch(html, /NO_PERMISSION/, path);
    }
  }, "info");
  assert.deepEqual(lines.filter((line) => line.includes("[AUTHORIZATION]")), [], "pages fill the audit log");
  await shop.ok("group", "update", "billing", "--silence", "1h");
  await eventually(async () => !(await visitor.get("/groups/billing")).html.includes("notice bad"));
  await visitor.sees("/groups/hr-payroll", /You lack the right Get on hr-payroll/);
  for (const path of ["/brokers", "/users"]) {
    await visitor.sees(path, /Not allowed This page needs the right Get on the cluster/);
  }
  await visitor.sees(linkOf(await visitor.get("/"), "Your rights")!, /Topic:orders\*/);
  await visitor.change("/groups/billing/pause", {});
  await scene.visitor.logIn(ROOT);
  await scene.visitor.sees("/changes", /Pause.*billing.*shop/);
});

teamTest("a missing right is reported as such", async () => {
  const lines = [
    "group show hr-payroll",
    "group lag hr-payroll",
    "group pending hr-payroll",
    "group pause hr-payroll",
    "group create hr-payroll",
    "group mode hr-payroll orders pop",
    "dlq show hr-payroll-mail",
    "dlq resend hr-payroll-mail --all --yes",
    "topic show salaries",
    "message find salaries k",
    "message at salaries 0 0",
    "broker status",
    "broker config get",
    "broker forget broker-a 1 --yes",
    "broker elect broker-a 1",
  ];
  for (const line of lines) assert.match(await shop.fails(...line.split(" ")), /has no permission/, line);
  const application = await addUser("application", {
    "Topic:orders": "Pub,Sub",
    "Group:billing-mail": "Sub",
  });
  for (const line of ["topic list", "group list", "dlq show billing-mail"]) {
    assert.match(await application.fails(...line.split(" ")), /has no permission/, line);
  }
});

teamTest("a broker refuses a whole table to a team, and a commit under the tools' group", async () => {
  const cluster = new Cluster({
    nameServers: root.nameServers,
    timeoutMs: 30_000,
    credentials: credentialsOf("shop"),
  });
  try {
    const [broker] = await cluster.masters();
    const committing = pull("TOOLS_CONSUMER", "orders", { sysFlag: "5" });
    for (const { code, fields } of [{ code: RequestCode.GET_ALL_TOPIC_CONFIG, fields: {} }, committing]) {
      assert.equal((await answerTo(broker, code, fields)).code, ResponseCode.NO_PERMISSION);
    }
  } finally {
    cluster.close();
  }
});

// tests/system/production runs every command as a team's user, but not in these forms.
teamTest(
  "a team may delay messages, skip into dead letters, and use the other forms of commands",
  async () => {
    const lines = [
      "topic create orders2",
      "group create billing2",
      "group update billing2 --orderly on",
      "message send orders2 later --delay 2h",
      "message find orders k",
      "offset show billing",
      "group skip billing orders 0 0 --dead-letter --yes",
      `dlq show billing-mail ${messageId}`,
      "dlq drop billing --all --yes",
      "group delete billing2 --yes",
    ];
    const failures = [];
    for (const line of lines) {
      const { status, err } = await shop.run(line.split(" "));
      if (status !== 0) failures.push(`${line}: ${err}`);
    }
    assert.deepEqual(failures, []);
  },
);

teardown(async () => {
  if (furnished === undefined) return;
  await scene.stop();
  rmSync(directory, { recursive: true });
});
