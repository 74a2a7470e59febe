// SPDX-License-Identifier: Apache-2.0
/** Checks one broker by what it reports, or by how asking it has failed. */
import { printable } from "../../base/text/printable.ts";
import type { BrokerHealth, Obstacle } from "../../protocol/bodies/broker_health.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { GROUPS_AT_PENDING_LIMIT } from "../../requests/master_api.ts";
import { type BrokerReport, uptimeMs } from "../brokers/broker_reports.ts";
import { ALMOST_FULL_DISK, brokerState, FULL_DISK, versionText } from "../brokers/broker_state.ts";
import { type Broker, memberName } from "../cluster.ts";
import { type ClusterFinding, clusterFinding } from "./cluster_findings.ts";
import { describeError } from "./sentences.ts";

/** More clock skew than this distorts delays and searches by time. */
const MAX_SKEW_MS = 3000;
const LATE_TIMERS_MS = 60_000;
const CERTIFICATE_WARNING_MS = 30 * 86_400_000;

/** Missing slaves concern the whole set; see `member_checks.ts`. */
const OBSTACLE_CODES = {
  diskFull: "sendsRejectedForSpace",
  diskFailed: "brokerDiskFailed",
  diskHangs: "brokerDiskHangs",
  replaced: "twoMasters",
  accessLease: "accessLeaseLapsed",
  // `doctor` asks every server about the catalog.
  catalog: undefined,
  tooFewSlaves: undefined,
  notInSync: undefined,
} as const satisfies Record<Obstacle["cause"], ClusterFinding["code"] | undefined>;

export function failureCheck(member: Broker, cause: unknown): ClusterFinding {
  const values = { broker: memberName(member), address: member.address, error: describeError(cause) };
  if (cause instanceof ResponseError) {
    const lacksLease = cause.code === ResponseCode.SERVICE_NOT_AVAILABLE && /out of touch/.test(cause.remark);
    return clusterFinding(lacksLease ? "accessLeaseLapsed" : "brokerRefusesCheck", values);
  }
  if (/certificate/i.test(values.error)) return clusterFinding("brokerTlsFailed", values);
  return clusterFinding(/did not answer/.test(values.error) ? "brokerSilent" : "brokerUnreachable", values);
}

export function brokerChecks(report: BrokerReport): ClusterFinding[] {
  const { broker: member, info, health } = report;
  const broker = memberName(member);
  const checks = [
    ...diskChecks(broker, report),
    ...runtimeChecks(broker, report),
    ...health === undefined ? [] : healthChecks(broker, health),
  ];
  if (checks.length > 0 || health?.obstacle !== undefined) return checks;
  const { diskUse } = brokerState(info);
  const disk = diskUse === undefined ? "-" : `${Math.round(diskUse * 100)}%`;
  return [clusterFinding("brokerOk", { broker, address: member.address, version: versionText(info), disk })];
}

function* diskChecks(broker: string, { info, health }: BrokerReport): Generator<ClusterFinding> {
  const { diskUse = 0 } = brokerState(info);
  // An obstacle says more, and explains the failed puts.
  if (health?.obstacle?.cause.startsWith("disk")) return;
  if (diskUse >= FULL_DISK) {
    const code = diskUse >= ALMOST_FULL_DISK ? "brokerDiskFull" : "brokerDiskFilling";
    yield clusterFinding(code, { broker, percent: Math.round(diskUse * 100) });
  }
  const count = Number(info.get("putMessageFailedTimes") ?? 0);
  if (count > 0 && health?.obstacle === undefined) yield clusterFinding("putsFailed", { broker, count });
}

function* runtimeChecks(broker: string, report: BrokerReport): Generator<ClusterFinding> {
  const { info, askedMs } = report;
  // Brokers do not report their clock, so derive it from start time plus uptime.
  const [{ startedMs }, upMs] = [brokerState(info), uptimeMs(report)];
  const skewMs = upMs === undefined || startedMs <= 0 ? 0 : startedMs + upMs - askedMs;
  if (Math.abs(skewMs) > MAX_SKEW_MS) {
    const seconds = Math.round(Math.abs(skewMs) / 1000);
    yield clusterFinding(skewMs > 0 ? "clockAhead" : "clockBehind", { broker, seconds });
  }
  const error = info.get("tieredStorage") ?? "up";
  if (error !== "up" && error !== "starting") yield clusterFinding("tiersDown", { broker, error });
  const lateMs = Number(info.get("timerReadBehind") ?? 0) * 1000;
  if (lateMs > LATE_TIMERS_MS && info.get("brokerActive") === "true") {
    yield clusterFinding("timersLate", { broker, lateMs });
  }
  for (const group of info.get(GROUPS_AT_PENDING_LIMIT)?.split(";") ?? []) {
    yield clusterFinding("groupAtPendingLimit", { broker, group });
  }
}

function* healthChecks(broker: string, health: BrokerHealth): Generator<ClusterFinding> {
  const { obstacle, otherMasterCount, pausedMqttSubscriptions: count, certificateExpiryMs: endMs } = health;
  const code = obstacle && OBSTACLE_CODES[obstacle.cause];
  if (code !== undefined) yield clusterFinding(code, { broker, error: obstacle!.text });
  if (otherMasterCount > 0 && code !== "twoMasters") yield clusterFinding("twoMasters", { broker });
  for (const [isLost, places] of Map.groupBy(health.damage, ({ isLost }) => isLost)) {
    const [{ place, reason }] = places;
    yield clusterFinding(isLost ? "damageLost" : "damageWaiting", {
      broker,
      count: places.length,
      place,
      reason,
    });
  }
  if (health.repairCount > 0) yield clusterFinding("damageRepaired", { broker, count: health.repairCount });
  for (const { path, sizeBytes, mayBeOnlyCopy } of health.asideStores) {
    const values = { broker, path: printable(path), megabytes: Math.ceil(sizeBytes / 2 ** 20) };
    yield clusterFinding(mayBeOnlyCopy ? "asideStoreKept" : "asideStoreExpiring", values);
  }
  // The text of a full disk's obstacle names the holder too.
  if (health.logHold !== undefined && !obstacle?.text.includes(health.logHold.holder)) {
    const { holder, reason } = health.logHold;
    yield clusterFinding("logFileHeld", { broker, holder: printable(holder), error: printable(reason) });
  }
  if (count > 0) yield clusterFinding("mqttPaused", { broker, count });
  if (endMs !== undefined && endMs < Date.now() + CERTIFICATE_WARNING_MS) {
    const date = new Date(endMs).toISOString().split("T")[0];
    const code = endMs < Date.now() ? "brokerCertificateExpired" : "brokerCertificateExpiring";
    yield clusterFinding(code, { broker, date });
  }
}
