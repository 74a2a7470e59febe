// SPDX-License-Identifier: Apache-2.0
import { type Need, onTopic } from "../../../access/access.ts";
import { formatResource, parseResource, RuleSet } from "../../../access/users/rules.ts";
import { rmqCommand } from "../../../base/text/command_line.ts";
import { UsageError } from "../../../base/usage_error.ts";
import type { AdminPeer } from "../../../requests/ask.ts";
import { deleteRules, getAcl, getUser, listAcls, putRules } from "../../../admin/users.ts";
import { type Action, ACTIONS, type Rule, type UserInfo } from "../../../protocol/bodies/users.ts";
import { parseIp } from "../../../remoting/host_address.ts";
import type { Given } from "../../command/args.ts";
import { confirm } from "../../command/confirm.ts";
import { adminCommand, brokerOptions, FAILURES, yesOption } from "../command.ts";
import { wordOption } from "./user_commands.ts";
import { CHANGED_JSON, changeEverywhere, readEverywhere, userOperand } from "./user_servers.ts";

const RULE_JSON = '"policyType", "resource", "actions", "sourceIps", "decision"';

const rightOptions = {
  send: { value: "TOPIC", multiple: true, help: "Sending to a topic; may be repeated" },
  consume: { value: "TOPIC", multiple: true, help: "Consuming a topic; may be repeated" },
  group: { value: "GROUP", multiple: true, help: "Consuming as a member of a group; may be repeated" },
  resource: {
    value: "RESOURCE",
    multiple: true,
    help: "Topic:NAME, Group:NAME, Cluster:NAME or *; needs --action",
  },
  action: { value: "ACTIONS", help: `Separated by commas: ${ACTIONS.join(", ")}` },
} as const;

const defaultOption = {
  default: { help: "Use the Default policy, which applies if no other rule matches" },
} as const;

const list = adminCommand({
  name: "list",
  summary: "List the rules of all users or of one",
  operands: [{ ...userOperand, isOptional: true }],
  options: brokerOptions,
  examples: [["acl list alice", "List a user's rules"]],
  json: `{"rules": [{"username", ${RULE_JSON}, "servers": [names]}],
 ${FAILURES}}`,
  async run(context) {
    const { cluster, operands: [name], out } = context;
    const { items: rules, where } = await readEverywhere(context, async (server) => {
      const acls = name === undefined
        ? await listAcls(server)
        : [{ username: name, rules: await rulesOf(server, name) }];
      return acls.flatMap(({ username, rules }) => rules.map((rule) => ({ username, ...rule })));
    });
    if (out.isJson) return await out.json({ rules, failures: cluster.failures });
    if (rules.length === 0) return await out.line(cluster.nothing("No rules.", "there are rules"));
    await out.table({
      columns: ["USER", "RULE", "SERVERS"].map((head) => ({ head })),
      rows: rules.map((rule) => [rule.username, describeRule(rule), where(rule.servers)]),
    });
  },
});

function ruleCommand(decision: Rule["decision"], summary: string, examples: [string, string][]) {
  return adminCommand({
    name: decision.toLowerCase(),
    summary,
    help: "A name that ends in * is a prefix. A user has one rule per resource; the actions are added to it.",
    operands: [userOperand],
    options: {
      ...rightOptions,
      from: {
        value: "NETWORK",
        multiple: true,
        help: "Only from this address or CIDR network; may be repeated",
      },
      replace: { help: "Replace the existing rule for the resource" },
      ...defaultOption,
      ...brokerOptions,
    },
    examples,
    json: `{"username", ${CHANGED_JSON}}`,
    async run(context) {
      const { given, operands: [username] } = context;
      const policyType = given.default ? "Default" : "Custom";
      const rules = Array.from(
        givenRights(given),
        ([resource, actions]): Rule => ({ policyType, resource, actions, sourceIps: given.from, decision }),
      );
      await changeEverywhere(context, `Changed the rules of ${username}`, { username }, async (server) => {
        const existing = await rulesOf(server, username);
        await putRules(server, {
          username,
          rules: given.replace ? rules : rules.map((rule) => merged(rule, existing)),
        });
      });
    },
  });
}

const allow = ruleCommand("Allow", "Give a user rights", [
  ["acl allow alice --send orders", "Let a producer send"],
  ["acl allow bob --consume 'orders*' --group billing --from 10.0.0.0/8", "Let a consumer read"],
  ["acl allow monitor --resource '*' --action Get", "Give read-only access to everything"],
]);

const deny = ruleCommand("Deny", "Make an exception to a broader rule", [
  ["acl deny bob --consume orders-audit", "Exclude one topic from orders*"],
]);

const remove = adminCommand({
  name: "delete",
  summary: "Delete a user's rule for a resource, or all of its rules",
  operands: [userOperand, { name: "RESOURCE", isOptional: true }],
  options: { ...defaultOption, ...brokerOptions, ...yesOption },
  examples: [["acl delete alice Topic:orders --yes", "Delete one rule without a prompt"]],
  json: `{"username", ${CHANGED_JSON}}`,
  async run(context) {
    const { given, operands: [username, text], surroundings } = context;
    if (text === undefined && given.default) throw new UsageError("--default needs a RESOURCE.");
    const resource = text === undefined ? undefined : givenResource(text);
    const policyType = given.default ? "Default" : "Custom";
    const isChosen = (rule: Rule) =>
      resource === undefined || (rule.resource === resource && rule.policyType === policyType);
    const chosen = async (server: AdminPeer) => (await rulesOf(server, username)).filter(isChosen);
    if ((await readEverywhere(context, chosen)).items.length === 0) {
      const none = `${username} has no such rule; see ${rmqCommand`acl list ${username}`}.`;
      throw new Error(context.cluster.nothing(none, `${username} has such a rule`));
    }
    const what = `${resource === undefined ? "all rules" : `the rule for ${resource}`} of ${username}`;
    await confirm(surroundings, given.yes, `Delete ${what}`);
    await changeEverywhere(context, `Deleted ${what}`, { username }, async (server) => {
      if ((await chosen(server)).length > 0) await deleteRules(server, username, resource, policyType);
    });
  },
});

const check = adminCommand({
  name: "check",
  summary: "Show whether a user may do something, and which rule decides",
  help:
    "Evaluates the stored rules of ACL 2.0, whether or not they are enforced. Exits with 1 if anything is denied.",
  operands: [userOperand],
  options: {
    ...rightOptions,
    from: { value: "ADDRESS", help: "The client's IP address; needed if a rule depends on it" },
    ...brokerOptions,
  },
  examples: [["acl check alice --send orders", "Check a producer's right"]],
  json: `{"username", "allowed", "checks": [{"resource", "action", "allowed", "reason",
 "rule": {${RULE_JSON}} or null, "servers": [names]}],
 ${FAILURES}}`,
  async run(context) {
    const { cluster, given, operands: [username], out } = context;
    const ip = given.from === undefined ? undefined : parseIp(given.from);
    if (given.from !== undefined && ip === undefined) {
      throw new UsageError(`--from takes an IP address, not ${given.from}.`);
    }
    const needs = [...givenRights(given)].flatMap(([resource, actions]) =>
      actions.map((action) => needOf(resource, action))
    );
    const { items: checks, where } = await readEverywhere(context, async (server) => {
      const user = await getUser(server, username);
      const rules = user === undefined ? [] : (await getAcl(server, username)).rules;
      return needs.map((need) => ({
        resource: `${need.type}:${need.name}`,
        action: need.actions[0],
        ...verdictOf(user, rules, need, ip),
      }));
    });
    const allowed = checks.every((one) => one.allowed);
    if (out.isJson) await out.json({ username, allowed, checks, failures: cluster.failures });
    else {
      await out.table({
        columns: ["ACTION", "RESOURCE", "RESULT", "DECIDED BY", "SERVERS"].map((head) => ({ head })),
        rows: checks.map((
          one,
        ) => [one.action, one.resource, one.allowed ? "allowed" : "denied", one.reason, where(one.servers)]),
      });
    }
    return allowed ? undefined : 1;
  },
});

export const aclCommands = [list, allow, deny, remove, check];

async function rulesOf(server: AdminPeer, username: string): Promise<readonly Rule[]> {
  if (await getUser(server, username) === undefined) throw new Error(`unknown user ${username}`);
  return (await getAcl(server, username)).rules;
}

/** Actions by resource. @throws UsageError */
function givenRights(given: Given<typeof rightOptions>): Map<string, Action[]> {
  if ((given.resource.length === 0) !== (given.action === undefined)) {
    throw new UsageError("--resource and --action must be used together.");
  }
  const rights = new Map<string, Action[]>();
  const add = (text: string, action: Action) => {
    const resource = givenResource(text);
    rights.set(resource, [...rights.get(resource) ?? [], action]);
  };
  for (const topic of given.send) add(`Topic:${topic}`, "Pub");
  for (const topic of given.consume) add(`Topic:${topic}`, "Sub");
  for (const group of given.group) add(`Group:${group}`, "Sub");
  for (const word of given.action?.split(",") ?? []) {
    for (const resource of given.resource) add(resource, wordOption("--action", ACTIONS, word));
  }
  if (rights.size === 0) throw new UsageError("pass --send, --consume, --group or --resource.");
  return rights;
}

function givenResource(text: string): string {
  try {
    return formatResource(parseResource(text));
  } catch {
    throw new UsageError(`invalid resource "${text}": expected Topic:NAME, Group:NAME, Cluster:NAME or *.`);
  }
}

function needOf(resource: string, action: Action): Need {
  const { type, name, isPrefix } = parseResource(resource);
  if (type === undefined || isPrefix) {
    throw new UsageError(`${resource} is a pattern; check one name at a time.`);
  }
  if (action === "All") throw new UsageError("name the actions to check instead of All.");
  if (type === "Topic" && name.includes("/")) {
    return { ...onTopic(name.split("/")[0], action), mqtt: { topic: name, clientId: "%c" } };
  }
  return type === "Topic" ? onTopic(name, action) : { type, name, actions: [action] };
}

/** @throws Error if merging would change the meaning of the existing rule's actions */
function merged(rule: Rule, existing: readonly Rule[]): Rule {
  const old = existing.find(({ resource, policyType }) =>
    resource === rule.resource && policyType === rule.policyType
  );
  if (old === undefined) return rule;
  if (
    old.decision !== rule.decision || old.sourceIps.toSorted().join() !== rule.sourceIps.toSorted().join()
  ) {
    throw new Error(`the user already has the rule "${describeRule(old)}"; pass --replace to replace it`);
  }
  return { ...rule, actions: [...new Set([...old.actions, ...rule.actions])] };
}

function verdictOf(
  user: UserInfo | undefined,
  rules: readonly Rule[],
  need: Need,
  ip: Uint8Array | undefined,
) {
  if (user === undefined) return { allowed: false, reason: "unknown user", rule: null };
  if (user.userStatus === "disable") return { allowed: false, reason: "disabled user", rule: null };
  if (user.userType === "Super") return { allowed: true, reason: "super user", rule: null };
  const rule = new RuleSet(rules).deciding(need, ip) ?? null;
  if (ip === undefined && rule !== null && rule.sourceIps.length > 0) {
    throw new UsageError(`the rule "${describeRule(rule)}" depends on the client's address; pass --from.`);
  }
  return {
    allowed: rule?.decision === "Allow",
    reason: rule === null ? "no matching rule" : describeRule(rule),
    rule,
  };
}

function describeRule({ decision, actions, resource, sourceIps, policyType }: Rule): string {
  const from = sourceIps.length === 0 ? "" : ` from ${sourceIps.join(",")}`;
  return `${decision} ${actions.join(",")} on ${resource}${from}${
    policyType === "Default" ? " (default)" : ""
  }`;
}
