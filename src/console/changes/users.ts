// SPDX-License-Identifier: Apache-2.0
import { accessRemedy, changeAccess } from "../../admin/catalog/access_changes.ts";
import type { Broker, Cluster } from "../../admin/cluster.ts";
import { userServers } from "../../admin/user_servers.ts";
import {
  createUser,
  deleteRules,
  deleteUser,
  getAcl,
  getUser,
  putRules,
  updateUser,
} from "../../admin/users.ts";
import {
  ACTIONS,
  DECISIONS,
  findWord,
  HIDDEN_PASSWORD,
  POLICY_TYPES,
  type Rule,
  ruleFromJson,
  USER_STATUSES,
  USER_TYPES,
  type UserInfo,
} from "../../protocol/bodies/users.ts";
import type { Text } from "../text/locale.ts";
import { Refusal, type View } from "../view.ts";
import { href } from "../web/href.ts";
import {
  answersOf,
  type Change,
  type Changes,
  clusterField,
  differencesOf,
  type Field,
  type Input,
  namesOf,
  type Plan,
} from "./change.ts";

export const USER_CHANGES: Changes = {
  "/new/user": create,
  "/users/:user/settings": update,
  "/users/:user/delete": remove,
  "/users/:user/grant": grant,
  "/users/:user/revoke": revoke,
};

type Values = Record<string, string | undefined>;

interface UserChange {
  readonly effect: Text;
  read(broker: Broker): Promise<Values>;
  after(before: Values): Values;
  write(broker: Broker): Promise<void>;
}

/**
 * Each broker has users and quotas, so a change concerns all of them, slaves included.
 * @param serversOf by default the servers that have users, which name servers may be too
 */
export async function planOf(
  input: Input,
  cluster: Cluster,
  { effect, read, after, write }: UserChange,
  serversOf = userServers,
): Promise<Plan> {
  await cluster.willChange(input.choice, await accessRemedy(cluster));
  const states = await cluster.each(await serversOf(cluster, input.choice), read);
  const brokers = states.map(([broker]) => broker);
  return {
    effect: [`${effect[0]} on ${namesOf(brokers)}`, `在 ${namesOf(brokers)} 上${effect[1]}`],
    differences: differencesOf(
      states.map(([broker, before]) => ({ broker, before, after: after(before) })),
      (values) => values,
    ),
    apply: (cluster) => answersOf(changeAccess(cluster, brokers, write)),
  };
}

async function accountAt(broker: Broker, username: string): Promise<Values> {
  const user = await getUser(broker, username);
  if (user === undefined) throw new Error(`there is no user ${username}`);
  return { userType: user.userType, userStatus: user.userStatus };
}

function userOf(username: string, input: Input): UserInfo {
  const password = input.exact("password") || undefined;
  return {
    username,
    password,
    userType: findWord(USER_TYPES, input.text("type")),
    userStatus: findWord(USER_STATUSES, input.text("status")),
  };
}

const withUser = ({ password, userType, userStatus }: UserInfo) => (before: Values): Values => ({
  password: password && HIDDEN_PASSWORD,
  userType: userType ?? before.userType,
  userStatus: userStatus ?? before.userStatus,
});

function create(view: View): Change {
  const { t, w } = view;
  return {
    title: t("New user", "新建用户"),
    back: "/users",
    fields: [
      { name: "name", label: w.name, isRequired: true },
      { name: "password", label: w.password, kind: "password", isRequired: true },
      { name: "type", label: w.type, choices: USER_TYPES, value: "Normal" },
      ...clusterField(view),
    ],
    async plan(input, cluster) {
      const name = input.required("name");
      const user = userOf(name, input);
      const plan = await planOf(input, cluster, {
        effect: [`Create user ${name}`, `创建用户 ${name}`],
        async read(broker) {
          if (await getUser(broker, name)) throw new Error(`user ${name} already exists`);
          return {};
        },
        after: withUser(user),
        write: (broker) => createUser(broker, user),
      });
      return { ...plan, next: href("users", name) };
    },
  };
}

function update(view: View): Change {
  const { t, w, params: { user: name } } = view;
  const unset = ["", t("unchanged", "不变")] as const;
  return {
    title: t(`Settings of ${name}`, `${name} 的设置`),
    fields: [
      { name: "password", label: t("New password", "新密码"), kind: "password" },
      { name: "type", label: w.type, choices: [unset, ...USER_TYPES] },
      { name: "status", label: w.status, choices: [unset, ...USER_STATUSES] },
      ...clusterField(view),
    ],
    plan: (input, cluster) =>
      planOf(input, cluster, {
        effect: [`Change user ${name}`, `修改用户 ${name}`],
        read: (broker) => accountAt(broker, name),
        after: withUser(userOf(name, input)),
        write: (broker) => updateUser(broker, userOf(name, input)),
      }),
  };
}

function remove(view: View): Change {
  const { t, params: { user: name } } = view;
  return {
    title: t(`Delete ${name}`, `删除 ${name}`),
    fields: clusterField(view),
    async plan(input, cluster) {
      if (name === view.user) {
        throw new Refusal("Log in as another user to delete this one.", "请以其他用户登录后再删除此用户。");
      }
      const plan = await planOf(input, cluster, {
        effect: [`Delete user ${name} and its rules`, `删除用户 ${name} 及其规则`],
        read: (broker) => accountAt(broker, name),
        after: () => ({}),
        write: (broker) => deleteUser(broker, name),
      });
      return { ...plan, nameToType: name, next: "/users" };
    },
  };
}

const ruleName = ({ resource, policyType }: Pick<Rule, "resource" | "policyType">) =>
  `${resource} (${policyType})`;
const ruleText = ({ decision, actions, sourceIps }: Rule) =>
  [decision, actions.join(","), ...sourceIps].join(" ");

async function rulesAt(broker: Broker, username: string): Promise<Values> {
  return Object.fromEntries(
    (await getAcl(broker, username)).rules.map((rule) => [ruleName(rule), ruleText(rule)]),
  );
}

function ruleFields(view: View): Field[] {
  return [
    {
      name: "resource",
      label: view.t("Resource", "资源"),
      hint: "Topic:orders, Group:billing*, Cluster:*",
      isRequired: true,
    },
    { name: "policyType", label: view.w.type, choices: POLICY_TYPES, value: "Custom", isRare: true },
    ...clusterField(view),
  ];
}

function ruleKeyOf(input: Input) {
  return {
    resource: input.required("resource"),
    policyType: findWord(POLICY_TYPES, input.text("policyType")) ?? "Custom",
  };
}

function grant(view: View): Change {
  const { t, w, params: { user: username } } = view;
  return {
    title: t(`Add a rule for ${username}`, `为 ${username} 添加规则`),
    fields: [
      ...ruleFields(view),
      { name: "actions", label: t("Actions", "操作"), hint: ACTIONS.join(", "), isRequired: true },
      { name: "decision", label: t("Decision", "决策"), choices: DECISIONS },
      {
        name: "sourceIps",
        label: w.address,
        hint: t("Addresses or networks; empty: any", "地址或网段，留空表示不限"),
      },
    ],
    async plan(input, cluster) {
      const key = ruleKeyOf(input);
      const json = {
        ...key,
        actions: input.words("actions"),
        sourceIps: input.words("sourceIps"),
        decision: input.required("decision"),
      };
      const rule = { ...ruleFromJson(json), policyType: key.policyType };
      return await planOf(input, cluster, {
        effect: [
          `Set the rule of ${username} for ${rule.resource}`,
          `设置 ${username} 对 ${rule.resource} 的规则`,
        ],
        read: (broker) => rulesAt(broker, username),
        after: (before) => ({ ...before, [ruleName(rule)]: ruleText(rule) }),
        write: (broker) => putRules(broker, { username, rules: [rule] }),
      });
    },
  };
}

function revoke(view: View): Change {
  const { t, params: { user: username } } = view;
  return {
    title: t(`Delete a rule of ${username}`, `删除 ${username} 的规则`),
    fields: ruleFields(view),
    async plan(input, cluster) {
      const key = ruleKeyOf(input);
      return await planOf(input, cluster, {
        effect: [
          `Delete the rule of ${username} for ${key.resource}`,
          `删除 ${username} 对 ${key.resource} 的规则`,
        ],
        read: (broker) => rulesAt(broker, username),
        after: (before) => ({ ...before, [ruleName(key)]: undefined }),
        write: (broker) => deleteRules(broker, username, key.resource, key.policyType),
      });
    },
  };
}
