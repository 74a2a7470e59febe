// SPDX-License-Identifier: Apache-2.0
/** Turns what brokers see of consumer groups into one finding per group and symptom. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import { printable } from "../../base/text/printable.ts";
import { type GroupSymptom, SIMILAR_MS, type SymptomKind } from "../../protocol/bodies/broker_health.ts";
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import { mqttNameOf } from "../../protocol/mqtt_groups.ts";
import { definitionChecks } from "./agreement_checks.ts";
import type { BrokerReport } from "../brokers/broker_reports.ts";
import type { Broker, Cluster } from "../cluster.ts";
import { type ClusterFinding, clusterFinding } from "./cluster_findings.ts";
import { holdupOf, isHarmless } from "../groups/group_holdup.ts";
import { exactStatuses } from "../groups/group_status.ts";
import { groupConfigs } from "../../requests/groups.ts";
import { byName } from "../names.ts";
import { symptomsFromOffsets } from "./offset_symptoms.ts";
import { describeError } from "./sentences.ts";

const HOUR_MS = 3_600_000;
/** Each takes a request. */
const MAX_REASONS = 20;
/** New dead letters are a problem for this long, like their alert; then a warning. */
const DYING_MS = 600_000;

/** Brokers may see a backlog differently. The group is reported for the first of these that any of them sees. */
const BACKLOG_KINDS: readonly SymptomKind[] = [
  "throttled",
  "stalled",
  "absent",
  "paused",
  "unattended",
  "late",
];
const LOSS_KINDS: readonly SymptomKind[] = ["expired", "deletedForSpace", "sessionsMissed"];

interface Seen extends GroupSymptom {
  readonly broker: string;
  readonly retentionMs: number;
}

export async function consumerChecks(
  cluster: Cluster,
  reports: readonly BrokerReport[],
): Promise<ClusterFinding[]> {
  const checks: ClusterFinding[] = [];
  const seen: Seen[] = [];
  const readers = reports.filter(({ broker: { name, id } }) =>
    !reports.some(({ broker }) => broker.name === name && broker.id < id)
  );
  const tables = await inParallel(reports, async (report) => {
    const { broker, health } = report;
    const add = (symptoms: readonly GroupSymptom[]) =>
      seen.push(
        ...symptoms.map((one) => ({
          ...one,
          broker: broker.name,
          retentionMs: one.retentionMs ?? health?.retentionMs ?? 0,
        })),
      );
    const isReader = readers.includes(report);
    // A former master still knows what it has deleted.
    add(
      health?.symptoms.filter(({ kind }) => isReader || LOSS_KINDS.includes(kind)) ??
        [],
    );
    if (!isReader || (health !== undefined && readers.length === 1)) return [];
    try {
      const configs = await groupConfigs(broker);
      if (health === undefined) add(await symptomsFromOffsets(broker, configs));
      return broker.id === MASTER_ID ? [[broker, configs] as [typeof broker, typeof configs]] : [];
    } catch (error) {
      checks.push(clusterFinding("groupsUnchecked", { broker: broker.name, error: describeError(error) }));
      return [];
    }
  });
  const byGroup = Map.groupBy(await withoutKnownTopics(cluster, seen), ({ group }) => group);
  const ofGroups = [...byGroup].sort(([a], [b]) => byName(a, b)).flatMap(([, some]) => checksOfGroup(some));
  return [
    ...checks,
    ...await withReasons(ofGroups, readers.map(({ broker }) => broker)),
    ...definitionChecks(tables.flat()),
  ];
}

/** Adds to the first stalled groups what holds them up. */
function withReasons(
  findings: readonly ClusterFinding[],
  readers: readonly Broker[],
): Promise<ClusterFinding[]> {
  const stalled = findings.filter(({ code }) => code === "groupStalled").slice(0, MAX_REASONS);
  return inParallel(findings, async (finding) => {
    if (!stalled.includes(finding)) return finding;
    const { broker, group, topic } = finding.values;
    const reader = readers.find(({ name }) => name === broker)!;
    // The finding stands without its reason.
    const [status] = await exactStatuses(reader, String(group), String(topic)).catch(() => []) ?? [];
    const holdup = status && holdupOf(status);
    return holdup === undefined || isHarmless(holdup.code)
      ? finding
      : { ...finding, reason: holdup.sentence };
  });
}

/** A broker can't know whether another has the topic. */
async function withoutKnownTopics(cluster: Cluster, seen: readonly Seen[]): Promise<readonly Seen[]> {
  const suspects = new Set(seen.filter(({ kind }) => kind === "unknownTopic").map(({ topic }) => topic));
  // Routes are open to every user; a list of topics may leave some out.
  const routeless = await inParallel(
    [...suspects],
    (topic) =>
      cluster.askNameServer((nameServer) => nameServer.topicRoute(topic)).then(
        (route) => route ? [] : [topic],
        () => [],
      ),
  );
  const unknown = new Set(routeless.flat());
  return seen.filter(({ kind, topic }) => kind !== "unknownTopic" || unknown.has(topic));
}

function checksOfGroup(seen: readonly Seen[]): ClusterFinding[] {
  const backlogKind = BACKLOG_KINDS.find((kind) => seen.some((one) => one.kind === kind));
  const byKind = Map.groupBy(seen, ({ kind }) => BACKLOG_KINDS.includes(kind) ? backlogKind! : kind);
  return Array.from(byKind, ([kind, some]) => {
    const worst = some.filter((one) => one.kind === kind).reduce((a, b) =>
      b.ageMs > a.ageMs + SIMILAR_MS ? b : a
    );
    const latestMs = Math.min(...some.map(({ ageMs }) => ageMs));
    const values = {
      group: printable(worst.group),
      topic: printable(worst.topic),
      broker: worst.broker,
      count: some.reduce((sum, { count }) => sum + count, 0),
      ageMs: worst.ageMs,
    };
    if (kind === "failing") {
      const totalCount = some.reduce((sum, { totalCount = 0 }) => sum + totalCount, 0);
      return clusterFinding("groupFailing", { ...values, totalCount });
    }
    return findingOf(kind, values, worst, latestMs);
  });
}

function findingOf(
  kind: Exclude<SymptomKind, "failing">,
  values: { group: string; topic: string; broker: string; count: number; ageMs: number },
  { detail = "", retentionMs }: Seen,
  latestMs: number,
): ClusterFinding {
  const isShare = mqttNameOf(values.group) !== undefined;
  switch (kind) {
    case "paused":
      return clusterFinding("groupPaused", values);
    case "unattended":
      return clusterFinding(isShare ? "shareUnattended" : "groupUnattended", values);
    case "absent":
      return clusterFinding(isShare ? "shareAbsent" : "groupAbsent", values);
    case "stalled":
      return clusterFinding("groupStalled", values);
    case "throttled":
      return clusterFinding("groupThrottled", { ...values, quota: printable(detail) });
    case "stranded":
      return clusterFinding("groupStranded", values);
    case "late":
      return clusterFinding("groupLate", values);
    case "sessionsNearExpiry":
    case "nearExpiry": {
      const [hours, retentionHours] = [values.ageMs, retentionMs].map((ms) =>
        Number((ms / HOUR_MS).toFixed(ms < 2 * HOUR_MS ? 2 : 0))
      );
      return clusterFinding(kind === "nearExpiry" ? "groupNearExpiry" : kind, {
        ...values,
        hours,
        retentionHours,
      });
    }
    case "expired":
      return clusterFinding("groupMissedExpired", { ...values, ageMs: latestMs });
    case "deletedForSpace":
      return clusterFinding("groupMissedDeleted", { ...values, ageMs: latestMs });
    case "sessionsMissed":
      return clusterFinding(kind, { count: values.count, ageMs: latestMs });
    case "filtersAll":
      return clusterFinding("groupFiltersAll", { ...values, filter: printable(detail) });
    case "subscriptionsDiffer":
      return clusterFinding("groupSubscriptionsDiffer", { ...values, subscriptions: printable(detail) });
    case "skipsWanted":
      return clusterFinding("groupSkipsWanted", values);
    case "sharedClientId":
      return clusterFinding("groupSharesClientId", { ...values, client: printable(detail) });
    case "unknownTopic":
      return clusterFinding("groupTopicUnknown", values);
    case "deadLetters":
      return clusterFinding(latestMs < DYING_MS ? "deadLettersGrow" : "deadLetters", {
        ...values,
        ageMs: latestMs,
      });
  }
}
