// SPDX-License-Identifier: Apache-2.0
/** Finds the topics, users, rules and quotas on which servers disagree, as they do after a change has missed one. */
import { printable } from "../../../base/text/printable.ts";
import { catalog, type Finding } from "../../../admin/checks/findings.ts";
import type { Answers, Broker, Cluster } from "../../../admin/cluster.ts";
import { byName } from "../../../admin/names.ts";
import { quotaUses } from "../../../admin/quotas.ts";
import { kindOfTopic } from "../../../admin/topics/topic_facts.ts";
import { userServers } from "../../../admin/user_servers.ts";
import { listAcls, listUsers } from "../../../admin/users.ts";
import { MASTER_ID } from "../../../protocol/bodies/topic_route.ts";
import { HIDDEN_PASSWORD } from "../../../protocol/bodies/users.ts";
import { topicConfigs } from "../../../requests/topics.ts";

const MAX_EXAMPLES = 5;
const MISSING = "missing";

const finding = [
  "{count} {count|differs|differ} between servers: {examples}",
  "{count} 项在各服务器上不一致：{examples}",
] as const;

const KINDS = {
  topicsDiffer: {
    state: "warning",
    subject: ["topics of {cluster}", "{cluster} 的主题"],
    finding,
    advice: [
      "Set the right values on all masters with `rmq topic update`.",
      "请用 `rmq topic update` 在所有主节点上设置正确的值。",
    ],
  },
  usersDiffer: {
    state: "problem",
    subject: ["users of {cluster}", "{cluster} 的用户"],
    finding,
    advice: [
      "Repeat `rmq user delete` for a deleted user. Then run `rmq user copy` with a broker that is right.",
      "对已删除的用户再次执行 `rmq user delete`，然后以数据正确的 Broker 为源执行 `rmq user copy`。",
    ],
  },
  rulesDiffer: {
    state: "problem",
    subject: ["rules of {cluster}", "{cluster} 的规则"],
    finding,
    advice: [
      "Compare them with `rmq acl list`. Then run `rmq user copy` with a broker that is right.",
      "请用 `rmq acl list` 比较，然后以数据正确的 Broker 为源执行 `rmq user copy`。",
    ],
  },
  quotasDiffer: {
    state: "warning",
    subject: ["quotas of {cluster}", "{cluster} 的配额"],
    finding,
    advice: [
      "Unless that is intended, repeat `rmq quota set` or `rmq quota delete`.",
      "若非有意如此，请再次执行 `rmq quota set` 或 `rmq quota delete`。",
    ],
  },
} as const;

export type DefinitionFinding = Finding<keyof typeof KINDS>;
const { found, describe } = catalog(KINDS);
export const describeDefinitionFinding = describe;

/** One server's definitions as text, by name. */
type Table = ReadonlyMap<string, string>;

/** Compares the masters of each cluster, whose slaves copy them. Other checks report the servers that fail. */
export async function definitionFindings(shared: Cluster): Promise<DefinitionFinding[]> {
  const cluster = shared.asking();
  const servers = await userServers(cluster, {}).catch(() => []);
  const nameServers = servers.filter((server) => server.cluster === "");
  const masters = servers.filter((server) => server.id === MASTER_ID && !nameServers.includes(server));
  const clusters = Map.groupBy(masters, (master) => master.cluster);
  const findings: DefinitionFinding[] = [];
  for (const [name, brokers] of clusters) {
    // Name servers that clusters share have the users of all of them.
    const withUsers = clusters.size === 1 ? [...brokers, ...nameServers] : brokers;
    const read = (some: readonly Broker[], tableOf: (server: Broker) => Promise<Table>) =>
      some.length < 2 ? [] : cluster.each(some, tableOf).catch(() => []);
    const report = (code: keyof typeof KINDS, texts: readonly string[]) => {
      if (texts.length === 0) return;
      const examples = texts.slice(0, MAX_EXAMPLES).join("; ") + (texts.length > MAX_EXAMPLES ? "; …" : "");
      findings.push(
        found(code, { cluster: printable(name), count: texts.length, examples: printable(examples) }),
      );
    };
    // A topic need not exist on every master.
    report("topicsDiffer", differences(await read(brokers, topicsOf), { mayBeMissing: true }));
    const passwords = new Map<string, string[]>();
    report("usersDiffer", differences(await read(withUsers, (server) => usersOf(server, passwords))));
    report("rulesDiffer", differences(await read(withUsers, rulesOf)));
    report("quotasDiffer", differences(await read(brokers, quotasOf)));
  }
  return findings;
}

/** @returns a text such as `alice: missing (broker-a), Normal, enabled (broker-b)` for each name that differs */
function differences(tables: Answers<Broker, Table>, { mayBeMissing = false } = {}): string[] {
  const texts: string[] = [];
  for (const name of new Set(tables.flatMap(([, table]) => [...table.keys()]))) {
    const compared = mayBeMissing ? tables.filter(([, table]) => table.has(name)) : tables;
    const byValue = Map.groupBy(compared, ([, table]) => table.get(name) ?? MISSING);
    if (byValue.size === 1) continue;
    const values = [...byValue].map(([value, some]) =>
      `${value} (${some.map(([one]) => one.name).join(",")})`
    );
    texts.push(`${name}: ${values.join(", ")}`);
  }
  return texts.sort(byName);
}

/** Queue counts and permissions belong to each set, and are left out. */
async function topicsOf(master: Broker): Promise<Table> {
  const topics = [...await topicConfigs(master)].filter(([topic]) =>
    kindOfTopic(topic, new Set()) === "user"
  );
  return new Map(topics.map(([topic, { order, attributes }]) => {
    const pairs = [...new Map([["message.type", "NORMAL"], ...attributes])].map((pair) => pair.join("="));
    return [topic, [...pairs.sort(byName), ...order ? ["ordered"] : []].join(" ")];
  }));
}

/** @param passwords of each user, as seen so far. A finding tells them apart by their rank, and never shows them. */
async function usersOf(server: Broker, passwords: Map<string, string[]>): Promise<Table> {
  const table = new Map<string, string>();
  for (const user of await listUsers(server)) {
    const { username, password = HIDDEN_PASSWORD, userType = "Normal", userStatus = "enable" } = user;
    const known = passwords.get(username) ?? [];
    if (password !== HIDDEN_PASSWORD && !known.includes(password)) {
      passwords.set(username, [...known, password]);
    }
    const rank = passwords.get(username)?.indexOf(password) ?? 0;
    table.set(username, `${userType} ${userStatus}d${rank > 0 ? ` with password ${rank + 1}` : ""}`);
  }
  return table;
}

async function rulesOf(server: Broker): Promise<Table> {
  return new Map(
    (await listAcls(server)).flatMap(({ username, rules }) =>
      rules.map(({ policyType, resource, decision, actions, sourceIps }) => [
        `${username} on ${resource}${policyType === "Default" ? " by default" : ""}`,
        [decision, ...actions.toSorted(), ...sourceIps.toSorted()].join(" "),
      ])
    ),
  );
}

async function quotasOf(master: Broker): Promise<Table> {
  const uses = await quotaUses(master);
  return new Map(
    uses.map(({ type, name, quota, limit }) => [`${quota} of ${type.toLowerCase()} ${name}`, String(limit)]),
  );
}
