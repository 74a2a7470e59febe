// SPDX-License-Identifier: Apache-2.0
/** Says who holds the messages that are kept until consumed, and when they fill a disk. */
import { printable } from "../../base/text/printable.ts";
import type { KeptBacklog } from "../../protocol/bodies/kept_messages.ts";
import { MQTT_READER } from "../../protocol/keep.ts";
import { DLQ_PREFIX, isDlqTopic } from "../../protocol/message/retry_topic.ts";
import type { BrokerReport } from "../brokers/broker_reports.ts";
import { type ClusterFinding, clusterFinding } from "./cluster_findings.ts";

const PROBLEM_MS = 86_400_000;
/** Applies only if the largest backlog is overdue: a younger one may be a burst. */
const WARNING_MS = 30 * 86_400_000;
const MAX_BACKLOGS = 20;

export function keepChecks(reports: readonly BrokerReport[]): ClusterFinding[] {
  const overdue = reports.flatMap(({ health }) => health?.kept?.backlogs ?? []).filter(({ isOverdue }) =>
    isOverdue
  );
  const backlogs = Array.from(
    Map.groupBy(overdue, ({ topic, group }) => `${topic}@${group}`).values(),
    (some) =>
      some.reduce((a, b) => ({
        ...a,
        count: a.count + b.count,
        bytes: a.bytes + b.bytes,
        ageMs: Math.max(a.ageMs, b.ageMs),
      })),
  );
  return [
    ...reports.flatMap(diskChecks),
    ...reports.flatMap(retentionChecks),
    ...backlogs.sort((a, b) => b.bytes - a.bytes).slice(0, MAX_BACKLOGS).map(backlogFinding),
  ];
}

function diskChecks({ broker, health }: BrokerReport): ClusterFinding[] {
  const leftMs = health?.kept?.fullInMs ?? Infinity;
  const largest = health?.kept?.backlogs[0];
  if (largest === undefined || leftMs >= (largest.isOverdue ? WARNING_MS : PROBLEM_MS)) return [];
  const code = leftMs === 0 ? "keptFilledDisk" : leftMs < PROBLEM_MS ? "keptFillsDiskSoon" : "keptFillsDisk";
  if (largest.group === MQTT_READER) {
    return [clusterFinding("sessionsFillDisk", { broker: broker.name, leftMs, bytes: largest.bytes })];
  }
  const group = printable(largest.group);
  return [{
    ...clusterFinding(code, {
      broker: broker.name,
      leftMs,
      topic: printable(largest.topic),
      bytes: largest.bytes,
    }),
    ...group !== "" && { reason: [`It waits for ${group}.`, `它在等待 ${group} 消费。`] as const },
  }];
}

function retentionChecks({ broker, health }: BrokerReport): ClusterFinding[] {
  return (health?.topicSymptoms ?? []).filter(({ kind }) => kind === "retentionLost").map((
    { topic, ageMs },
  ) =>
    clusterFinding("topicRetentionLost", { topic: printable(topic), broker: broker.name, retentionMs: ageMs })
  );
}

function backlogFinding({ topic, group, count, bytes, ageMs }: KeptBacklog): ClusterFinding {
  const values = { topic: printable(topic), count, bytes, ageMs };
  if (group !== "") return clusterFinding("groupHolds", { ...values, group: printable(group) });
  if (!isDlqTopic(topic)) return clusterFinding("topicUnread", values);
  return clusterFinding("deadLettersKept", { ...values, group: values.topic.slice(DLQ_PREFIX.length) });
}
