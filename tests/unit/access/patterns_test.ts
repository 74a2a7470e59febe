// SPDX-License-Identifier: Apache-2.0
/** What the patterns of rules and white lists match, and which are refused. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ANY_TOPIC, type Need, onCluster, onGroup, onTopic } from "../../../src/access/access.ts";
import { parseAclFile } from "../../../src/access/plain/acl_file.ts";
import { plainScheme } from "../../../src/access/plain/scheme.ts";
import { parseWhiteList } from "../../../src/access/plain/white_list.ts";
import { RuleSet } from "../../../src/access/users/rules.ts";
import { userScheme } from "../../../src/access/users/scheme.ts";
import type { Rule } from "../../../src/protocol/bodies/users.ts";
import { hostAddress, parseIp } from "../../../src/remoting/host_address.ts";
import { allow, deny } from "./closed_broker.ts";

const ruleOn = (resource: string, given: Partial<Rule> = {}): Rule => ({
  policyType: "Custom",
  resource,
  actions: ["Pub"],
  sourceIps: [],
  decision: "Allow",
  ...given,
});
const onMqtt = (topic: string, clientId: string): Need => ({
  ...onTopic(topic.split("/")[0], "Pub"),
  mqtt: { topic, clientId },
});

test("the most specific rule decides, with an index as without one", () => {
  const ordered = [
    ...["Topic:ab/c", "Topic:ab/%c/*", "Topic:ab/*", "Topic:ab", "Topic:ab*", "Topic:a*", "Topic:*", "*"].map(
      (resource) => ruleOn(resource),
    ),
    ruleOn("Topic:ab/c", { policyType: "Default" }),
  ];
  const fillers = Array.from({ length: 17 }, (_, at) => ruleOn(`Group:ab${at}`));
  for (const others of [[], fillers]) {
    const deciding = (rules: Rule[], need: Need) =>
      new RuleSet([...rules.toReversed(), ...others]).deciding(need, undefined);
    for (const at of ordered.keys()) {
      assert.deepEqual(deciding(ordered.slice(at), onMqtt(at === 1 ? "ab/x/1" : "ab/c", "x")), ordered[at]);
    }
    const needs = [
      onTopic("ab", "Pub"),
      onTopic("abc", "Pub"),
      onTopic("ba", "Pub"),
      onGroup("ab", "Pub"),
      onTopic("ab", "Sub"),
      onMqtt("ab/cd", "x"),
    ];
    assert.deepEqual(needs.map((need) => deciding(ordered, need)?.resource), [
      "Topic:ab",
      "Topic:ab*",
      "Topic:*",
      "*",
      undefined,
      "Topic:ab/*",
    ]);
    const allows = (clientId: string) =>
      deciding([ordered[1]], onMqtt(`ab/${clientId}/1`, clientId)) !== undefined;
    assert.deepEqual(["x", "$&", "", "x/y", "+", "#"].filter(allows), ["x", "$&"]);
  }
});

test("a rule's networks are matched bit by bit, within their family", () => {
  const matching = (network: string, ...addresses: string[]) =>
    addresses.filter((ip) =>
      new RuleSet([ruleOn("*", { sourceIps: ["1.1.1.1", network] })]).allowsSomewhere(
        onTopic("T", "Pub"),
        parseIp(ip)!,
      )
    );
  assert.deepEqual(
    matching(" 10.0.2.0/23 ", "10.0.1.255", "10.0.2.0", "10.0.3.255", "10.0.4.0", "11.0.2.0"),
    ["10.0.2.0", "10.0.3.255"],
  );
  assert.deepEqual([
    matching("10.0.0.1", "10.0.0.1", "10.0.0.0"),
    matching("10.0.0.1/32", "10.0.0.1"),
    matching("::/0", "::1", "9.9.9.9"),
  ], [["10.0.0.1"], ["10.0.0.1"], ["::1"]]);
});

test("an invalid rule is refused", () => {
  const invalid: [Rule[], RegExp][] = [
    [
      ["Topic:", "Queue:T", " Topic:T", "T", `Topic:${"x".repeat(507)}`, "Topic:a\nb"].map((resource) =>
        ruleOn(resource)
      ),
      /resource is null/,
    ],
    [
      ["10.0.0.1/33", "10.0.0.1/8x", "a/10.0.0.1", "10.0.0"].map((network) =>
        ruleOn("*", { sourceIps: [network] })
      ),
      /source ip is invalid/,
    ],
    [[ruleOn("*", { actions: [] })], /actions is empty/],
    [[ruleOn("*", { sourceIps: Array(1001).fill("::1") })], /1000 addresses at most/],
  ];
  for (const [rules, error] of invalid) {
    for (const rule of rules) assert.throws(() => new RuleSet([rule]), error, rule.resource);
  }
  assert.equal(
    new RuleSet([ruleOn(`Topic:${"x".repeat(506)}`, { sourceIps: Array(1000).fill("::1") })]).list.length,
    1,
  );
});

test("only a rule that allows sending or consuming gives room in a broker", () => {
  const rules = [
    ruleOn("*"),
    ruleOn("Topic:T", { actions: ["Get", "Sub"] }),
    ruleOn("Topic:T", { actions: ["All"] }),
    ruleOn("Group:G"),
    ruleOn("*", { actions: ["Get"] }),
    ruleOn("*", { decision: "Deny" }),
  ];
  assert.deepEqual(rules.map((rule) => new RuleSet([ruleOn("Cluster:c"), rule]).allowsMessages), [
    true,
    true,
    true,
    false,
    false,
    false,
  ]);
  assert.ok(!new RuleSet([rules[5]]).allowsSomewhere(onTopic("T", "Pub"), parseIp("::1")!));
  assert.equal(RuleSet.shared([ruleOn("*")]), RuleSet.shared([ruleOn("*")]));
});

test("a white list matches whole addresses of its family", () => {
  const addresses = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.1.1", "a00:1::1", "a00:1::1ff"];
  const matches = (pattern: string) =>
    addresses.map((ip) => Number(parseWhiteList(pattern)(parseIp(ip)!))).join("");
  const cases = {
    " ": "000000",
    " * ": "111111",
    "*.*.*.*": "111111",
    "10.0.0.2-3": "011000",
    "10.0.*": "111100",
    "10.0.0.{1, 3} ": "101000",
    " 10.0.0.1, 10.0.1.1": "100100",
    "a00:*": "000011",
    "a00:1::*": "000011",
    "a00:1::2-200": "000001",
  };
  assert.deepEqual(Object.keys(cases).map(matches), Object.values(cases));
  for (
    const pattern of [
      "*.0.0.1",
      "10.0.0",
      "10.0.0.1-2-3",
      "10.0.0.1-256",
      "10.0.0.{1}x",
      "x{10.0.0.{1}",
      "10.0.0.1,",
    ]
  ) {
    assert.throws(() => parseWhiteList(pattern), /is not an address pattern/, pattern);
  }
});

const fileWith = (lines: string) =>
  parseAclFile(`accounts:\n- accessKey: account\n  ${lines.replaceAll("\n", "\n  ")}`);

test("a file of ACL 1.0 that can't be understood is refused, and an odd value is a warning", () => {
  const refused = {
    "secretKey: 123456": /should longer than 6/,
    "secretKey: *secret1": /alias can't be resolved/,
    "secretKey: [": /line \d is not valid YAML/,
    "secretKey: secret1\ntopicPerms: T=PUB": /topicPerms must be a list/,
    "secretKey: secret1\ngroupPerms: {a: b}": /groupPerms must be a list/,
    "secretKey: secret1\ntopicPerms: [T]": /Parse resource permission failed/,
  };
  for (const [lines, error] of Object.entries(refused)) assert.throws(() => fileWith(lines), error);
  assert.throws(() => parseAclFile("- accounts"), /expected the keys accounts/);
  const warns = (secret: string) => fileWith(`secretKey: ${secret}`).warnings.length > 0;
  const rewritten = ["01234567", "0xABCDEF1", "10_00_000", "1234.5670", "12.34e56", "2024-01-31"];
  assert.deepEqual(
    [...rewritten, "12345678", "01234568", "a01234567", "0x123456z", "1234.567", '"01234567"'].filter(warns),
    rewritten,
  );
  const isAdmin = (word: string) => fileWith(`secretKey: secret1\nadmin: ${word}`).accounts[0].isSuper;
  assert.deepEqual(["TRUE", "yes", "on", "none", "only", "~"].filter(isAdmin), ["TRUE", "yes", "on"]);
  assert.deepEqual(
    fileWith("secretKey: secret1\ntopicPerms: ~\ngroupPerms: null\ndefaultTopicPerm: ALL").warnings,
    ['the unknown permission "ALL" of account counts as DENY'],
  );
});

test("an account's own entries replace its defaults, which open no internal topic", () => {
  const schemeWith = (lines: string) => {
    const [account] = fileWith(`secretKey: secret1\n${lines}`).accounts;
    return plainScheme({ byKey: new Map([["account", account]]) } as never, {
      accessKey: "inner",
      secretKey: "s",
    });
  };
  const trace = (action: "Pub" | "Sub") => onTopic("RMQ_SYS_TRACE_TOPIC", action);
  const needs = [
    onTopic("T", "Pub"),
    onTopic("T", "Sub"),
    onTopic("U", "Pub"),
    onGroup("G", "Sub"),
    onTopic("rmq_sys_x", "Pub"),
    trace("Pub"),
    trace("Sub"),
    ANY_TOPIC,
    onCluster("c", "Get"),
    onCluster("c", "Update"),
  ];
  const allowed = (lines: string) =>
    needs.map((need) =>
      Number(schemeWith(lines).denial("account", need, { request: "1" } as never) === undefined)
    ).join("");
  assert.equal(allowed("topicPerms: [T=DENY]"), "0000010010");
  assert.equal(allowed("defaultTopicPerm: PUB\ntopicPerms: [T = SUB]"), "0110010110");
  assert.equal(allowed("topicPerms: [T=DENY]\ngroupPerms: [G=SUB]"), "0001010110");
  const scheme = schemeWith("");
  assert.deepEqual([scheme.identity("inner"), scheme.identity("other"), scheme.lacksUsers()], [
    { secret: "s", isSuper: true, isDisabled: false },
    undefined,
    false,
  ]);
});

test("a pattern denies the messages of internal topics, but allows only to look at those topics", () => {
  const decides = (rule: Rule) =>
    (["Pub", "Sub", "Get"] as const).filter((action) =>
      new RuleSet([rule]).deciding(onTopic("rmq_sys_x", action), undefined)
    ).join();
  assert.deepEqual(
    [allow("Topic:rmq*", "All"), deny("Topic:rmq*", "All"), allow("Topic:rmq_sys_x", "All")].map(decides),
    ["Get", "Pub,Sub,Get", "Pub,Sub,Get"],
  );
  assert.ok(new RuleSet([allow("Group:*", "Sub")]).deciding(onGroup("rmq_sys_x", "Sub"), undefined));
});

test("a group's rule decides on its dead letters only if no rule names them, and from its own addresses", () => {
  const ofGroup = { ...allow("Group:G", "Get"), sourceIps: ["10.0.0.1"] };
  const decision = (host: string | undefined, ...others: Rule[]) =>
    new RuleSet([ofGroup, ...others]).deciding(
      onTopic("%DLQ%G", "Sub"),
      host === undefined ? undefined : parseIp(host),
    )?.decision;
  assert.deepEqual([
    decision("10.0.0.1"),
    decision("10.0.0.2"),
    decision(undefined),
    decision("10.0.0.1", deny("Topic:%DLQ%*", "Sub")),
  ], ["Allow", undefined, "Allow", "Deny"]);
});

test("equal rules have one text in any order, and of two for one resource the last counts", () => {
  const rules = ["Topic:a", "Topic:bb", "Topic:c", "Group:a", "Topic:a*", "Topic:b*"].map((resource) =>
    ruleOn(resource)
  );
  const set = new RuleSet([ruleOn("topic:a", { decision: "Deny" }), ...rules]);
  assert.equal(set.text, new RuleSet(rules.toReversed()).text);
  assert.deepEqual(set.list.map(({ resource }) => resource), [
    "Group:a",
    "Topic:a",
    "Topic:bb",
    "Topic:c",
    "Topic:a*",
    "Topic:b*",
  ]);
});

test("a rule on an MQTT topic covers that topic alone, and none of a RocketMQ client", () => {
  const covers = (resource: string, need: Need) =>
    new RuleSet([ruleOn(resource)]).deciding(need, undefined) !== undefined;
  assert.deepEqual([
    covers("Topic:a/b", onMqtt("a/b", "x/y")),
    covers("Topic:a/b", onMqtt("a/bc", "x")),
    covers("Topic:a/*", onTopic("a", "Pub")),
    covers("Topic:a/*", onMqtt("b/a/", "x")),
  ], [true, false, false, false]);
  assert.ok(covers("Group:a/b", onGroup("a/b", "Pub")));
});

test("the sets of rules that are kept for sharing are small and few", () => {
  const rulesOf = (count: number, name = "T") =>
    Array.from({ length: count }, (_, at) => ruleOn(`Topic:${name}${at}`));
  assert.deepEqual(
    [32, 33].map((count) => RuleSet.shared(rulesOf(count)) === RuleSet.shared(rulesOf(count))),
    [true, false],
  );
  const first = RuleSet.shared(rulesOf(1));
  for (let count = 0; count < 256; count++) RuleSet.shared(rulesOf(1, `other${count}`));
  assert.notEqual(RuleSet.shared(rulesOf(1)), first);
});

test("one rule among several is enough for a right on any resource, and a refusal tells a denial from a missing rule", () => {
  const rules = [
    ruleOn("Topic:A", { decision: "Deny" }),
    ruleOn("Topic:B"),
    ruleOn("Topic:C", { actions: ["Get"] }),
  ];
  assert.ok(new RuleSet(rules).allowsSomewhere(onTopic("T", "Pub"), parseIp("::1")!));
  const scheme = userScheme({ get: () => ({ rules: new RuleSet(rules) }) } as never, {} as never);
  const reasonFor = (topic: string) =>
    scheme.denial("team", onTopic(topic, "Pub"), { source: hostAddress("::1", 1), request: "" })!.split(
      ", ",
    )[1];
  assert.deepEqual(["A", "C"].map(reasonFor), ["the decision is deny.", "no matched policies."]);
});

test("each spelling of every address matches all, and numbers that 4.x rewrites are recognized at any length", () => {
  assert.ok(parseWhiteList("*:*:*:*:*:*:*:*")(parseIp("10.0.0.1")!));
  const warns = (secret: string) => fileWith(`secretKey: ${secret}`).warnings.length > 0;
  assert.deepEqual(["123456.0", "12_345_678", "x1234.50", "1234.50x"].filter(warns), [
    "123456.0",
    "12_345_678",
  ]);
});
