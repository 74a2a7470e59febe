// SPDX-License-Identifier: Apache-2.0
/** Turns what brokers see of sends into one finding per topic or proxy. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import { printable } from "../../base/text/printable.ts";
import type { TopicSymptom } from "../../protocol/bodies/broker_health.ts";
import { isWritable } from "../../protocol/bodies/topic_config.ts";
import type { BrokerReport } from "../brokers/broker_reports.ts";
import type { Cluster } from "../cluster.ts";
import { byName } from "../names.ts";
import { type ClusterFinding, clusterFinding } from "./cluster_findings.ts";

type Seen = TopicSymptom & { readonly broker: string };

export async function sendChecks(
  cluster: Cluster,
  reports: readonly BrokerReport[],
): Promise<ClusterFinding[]> {
  const seen = reports.flatMap(({ broker, health }) =>
    health?.topicSymptoms.map((one): Seen => ({ ...one, broker: broker.name })) ?? []
  );
  const byTopic = [...Map.groupBy(seen, ({ topic }) => topic)].sort(([a], [b]) => byName(a, b));
  const ofTopics = await inParallel(byTopic, async ([topic, some]) => {
    const isReadOnly = some.some(({ kind }) => kind === "readOnly") &&
      await isReadOnlyEverywhere(cluster, topic);
    const namespaces = some.find(({ kind }) => kind === "namespacesMixed")?.detail;
    return [
      ...lossChecks(some.filter(({ kind }) => kind === "waitingDeleted")),
      ...abandonedChecks(some.filter(({ kind }) => kind === "abandoned")),
      ...namespaces
        ? [
          clusterFinding("topicNamespacesMixed", {
            topic: printable(topic),
            namespaces: printable(namespaces),
          }),
        ]
        : [],
      ...isReadOnly ? [clusterFinding("topicReadOnly", { topic: printable(topic) })] : [],
      ...refusalChecks(some.filter(({ kind }) => kind === "sendsRefused" || kind === "someSendsRefused")),
    ];
  });
  return [...proxyChecks(reports), ...ofTopics.flat()];
}

/** A topic that moves to other masters is read-only on the old ones. The checks of name servers report their failures. */
function isReadOnlyEverywhere(cluster: Cluster, topic: string): Promise<boolean> {
  return cluster.askNameServer((nameServer) => nameServer.topicRoute(topic)).then(
    (route) =>
      route?.queueDatas.every(({ perm, writeQueueNums }) => !isWritable(perm) || writeQueueNums === 0) ??
        false,
    () => false,
  );
}

function lossChecks(seen: readonly Seen[]): ClusterFinding[] {
  if (seen.length === 0) return [];
  const { topic, broker, ageMs } = seen.reduce((latest, one) => one.ageMs < latest.ageMs ? one : latest);
  const count = seen.reduce((sum, { count }) => sum + count, 0);
  return [clusterFinding("topicLostWaiting", { topic: printable(topic), broker, count, ageMs })];
}

function abandonedChecks(seen: readonly Seen[]): ClusterFinding[] {
  if (seen.length === 0) return [];
  const count = seen.reduce((sum, { count }) => sum + count, 0);
  return [clusterFinding("transactionsAbandoned", { topic: printable(seen[0].topic), count })];
}

function refusalChecks(seen: readonly Seen[]): ClusterFinding[] {
  if (seen.length === 0) return [];
  const [{ topic, broker, user, detail = "" }] = seen;
  const code = seen.some(({ kind }) => kind === "sendsRefused") ? "sendsRefused" : "someSendsRefused";
  const namesUser = user === undefined || detail.includes(user);
  return [clusterFinding(code, {
    topic: printable(topic),
    broker,
    error: printable(namesUser ? detail : `${detail} (User:${user})`),
    count: seen.reduce((sum, { count }) => sum + count, 0),
    totalCount: seen.reduce((sum, { totalCount }) => sum + totalCount, 0),
    ageMs: Math.max(...seen.map(({ ageMs }) => ageMs)),
  })];
}

function proxyChecks(reports: readonly BrokerReport[]): ClusterFinding[] {
  const byHost = Map.groupBy(
    reports.flatMap(({ health }) => health?.silentProxies ?? []),
    ({ host }) => host,
  );
  return Array.from(
    byHost,
    ([host, some]) =>
      clusterFinding("proxySilent", {
        host: printable(host),
        ageMs: Math.max(...some.map(({ ageMs }) => ageMs)),
      }),
  );
}

/** A silence must not be forgotten, so each one that hides something gets a line. */
export function silenceNotes(reports: readonly BrokerReport[]): ClusterFinding[] {
  const all = reports.flatMap(({ health }) => health?.silenced ?? []);
  return Array.from(
    Map.groupBy(all, ({ type, name }) => `${type} ${name}`).values(),
    ([{ type, name, untilMs }]) => {
      const leftMs = Math.max(0, untilMs - Date.now());
      return type === "topic"
        ? clusterFinding("topicSilenced", { topic: printable(name), leftMs })
        : clusterFinding("groupSilenced", { group: printable(name), leftMs });
    },
  );
}
