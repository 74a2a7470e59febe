// SPDX-License-Identifier: Apache-2.0
/** Finds the topics, users, rules and quotas on which servers disagree, as they do after a change has missed one. */
import { printable } from "../../../base/text/printable.ts";
import { catalog, type Finding } from "../../../admin/checks/findings.ts";
import { catalogServers } from "../../../admin/catalog/adoption.ts";
import { type Broker, type Cluster, memberName } from "../../../admin/cluster.ts";
import {
  differences,
  quotasOf,
  rulesOf,
  type Table,
  topicsOf,
  usersOf,
} from "../../../admin/definition_tables.ts";
import { userServers } from "../../../admin/user_servers.ts";
import { MASTER_ID } from "../../../protocol/bodies/topic_route.ts";

const MAX_EXAMPLES = 5;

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
  catalogNotFollowed: {
    state: "problem",
    subject: ["{server}", "{server}"],
    finding: ["does not follow the catalog ({state}): {problem}", "未跟随目录（{state}）：{problem}"],
    advice: [
      "See `rmq catalog status`. A frozen catalog needs `rmq catalog adopt`.",
      "请查看 `rmq catalog status`。目录被冻结时需要执行 `rmq catalog adopt`。",
    ],
  },
  catalogNotAdopted: {
    state: "warning",
    subject: ["{server}", "{server}"],
    finding: ["has catalogSet, but still keeps its own tables", "已设置 catalogSet，但仍使用自己的表"],
    advice: ["Run `rmq catalog adopt`.", "请执行 `rmq catalog adopt`。"],
  },
  catalogChangesLost: {
    state: "problem",
    subject: ["{server}", "{server}"],
    finding: [
      "had {count} {count|change|changes} that a recovery of the catalog has lost: {examples}",
      "曾有 {count} 项变更在目录恢复时丢失：{examples}",
    ],
    advice: [
      "`rmq catalog status` lists them for a super user. Repeat those that should hold, then run `rmq catalog adopt`.",
      "超级用户可用 `rmq catalog status` 查看。请重新执行仍需生效的变更，然后执行 `rmq catalog adopt`。",
    ],
  },
  topicsClosed: {
    state: "warning",
    subject: ["{server}", "{server}"],
    finding: [
      "keeps the messages of {count} deleted {count|topic|topics}: {examples}",
      "仍保留 {count} 个已删除主题的消息：{examples}",
    ],
    advice: [
      "Run `rmq catalog reopen` if consumers need them, or else `rmq catalog discard`.",
      "若消费者仍需要这些消息，请执行 `rmq catalog reopen`，否则执行 `rmq catalog discard`。",
    ],
  },
} as const;

export type DefinitionFinding = Finding<keyof typeof KINDS>;
const { found, describe } = catalog(KINDS);
export const describeDefinitionFinding = describe;

/** Compares the masters of each cluster, whose slaves copy them. Other checks report the servers that fail. */
export async function definitionFindings(shared: Cluster): Promise<DefinitionFinding[]> {
  const cluster = shared.asking();
  const servers = await userServers(cluster, {}).catch(() => []);
  const nameServers = servers.filter((server) => server.cluster === "");
  const masters = servers.filter((server) => server.id === MASTER_ID && !nameServers.includes(server));
  const clusters = Map.groupBy(masters, (master) => master.cluster);
  const findings = await catalogFindings(cluster);
  for (const [name, brokers] of clusters) {
    // Name servers that clusters share have the users of all of them.
    const withUsers = clusters.size === 1 ? [...brokers, ...nameServers] : brokers;
    const read = (some: readonly Broker[], tableOf: (server: Broker) => Promise<Table>) =>
      some.length < 2 ? [] : cluster.each(some, tableOf).catch(() => []);
    const report = (code: Extract<keyof typeof KINDS, `${string}Differ`>, texts: readonly string[]) => {
      if (texts.length === 0) return;
      const examples = texts.slice(0, MAX_EXAMPLES).join("; ") + (texts.length > MAX_EXAMPLES ? "; …" : "");
      findings.push(
        found(code, { cluster: printable(name), count: texts.length, examples: printable(examples) }),
      );
    };
    // A topic need not exist on every master.
    report(
      "topicsDiffer",
      differences(await read(brokers, (master) => topicsOf(master)), { mayBeMissing: true }),
    );
    const passwords = new Map<string, string[]>();
    report("usersDiffer", differences(await read(withUsers, (server) => usersOf(server, passwords))));
    report("rulesDiffer", differences(await read(withUsers, rulesOf)));
    report("quotasDiffer", differences(await read(brokers, quotasOf)));
  }
  return findings;
}

/** Slaves copy their masters, so only their lost changes count. */
async function catalogFindings(cluster: Cluster): Promise<DefinitionFinding[]> {
  if (await cluster.catalogSet() === undefined) return [];
  const findings: DefinitionFinding[] = [];
  for (const { status, ...member } of await catalogServers(cluster, {}).catch(() => [])) {
    if (status === undefined) continue;
    const { state, problem, closedTopics, lost } = status;
    const server = printable(memberName(member));
    if (lost !== undefined) {
      const examples = printable(lost.changes.slice(0, MAX_EXAMPLES).join("; ")) || "…";
      findings.push(found("catalogChangesLost", { server, count: lost.count, examples }));
    }
    if (member.id !== MASTER_ID) continue;
    if (state === "apart") findings.push(found("catalogNotAdopted", { server }));
    else if (state !== "current" || problem !== undefined) {
      findings.push(
        found("catalogNotFollowed", { server, state, problem: printable(problem ?? "it has no copy") }),
      );
    }
    if (closedTopics.length === 0) continue;
    const examples = printable(closedTopics.slice(0, MAX_EXAMPLES).join(", "));
    findings.push(found("topicsClosed", { server, count: closedTopics.length, examples }));
  }
  return findings;
}
