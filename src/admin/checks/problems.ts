// SPDX-License-Identifier: Apache-2.0
/** Joins the findings that one fault causes, so that the console and `rmq top` show each problem once. */
import type { ClusterFinding } from "./cluster_findings.ts";
import { CONSUMER_KINDS } from "./consumer_findings.ts";
import { KEEP_GROUP_KINDS, KEEP_TOPIC_KINDS } from "./keep_findings.ts";
import { TOPIC_KINDS } from "./send_findings.ts";

type Code = ClusterFinding["code"];

/** Findings about one broker set, as an effect comes before its causes. */
const OF_A_SET: readonly Code[] = [
  "setWaits",
  "setWaitsForAll",
  "noMaster",
  "sendsLackSlaves",
  "setWithoutStandby",
  "slavesMissing",
  "setGone",
  "accessLeaseLapsed",
  "damageWaiting",
  "brokerGone",
  "memberSilent",
  "brokerSilent",
  "brokerUnreachable",
  "brokerTlsFailed",
  "sendsRejectedForSpace",
  "keptFilledDisk",
  "brokerDiskFailed",
  "brokerDiskHangs",
  "slaveDetached",
  "setIncomplete",
  "setWithoutSpare",
  "slavesConnecting",
];
const OF_A_GROUP = [
  ...Object.keys({ ...CONSUMER_KINDS, ...KEEP_GROUP_KINDS }) as Code[],
  "groupAtPendingLimit",
]
  .filter((code) => code !== "sessionsMissed");
const OF_A_TOPIC = Object.keys({ ...TOPIC_KINDS, ...KEEP_TOPIC_KINDS });
/** All servers that use the same thing report its failure. */
const SHARED: readonly Code[] = [
  "controllerUnusable",
  "nameServerUnreachable",
  "tiersDown",
  "allDrained",
  "brokerRefusesCheck",
];
const ORDER: readonly string[] = ["noBrokers", ...OF_A_SET, ...OF_A_TOPIC, ...OF_A_GROUP];

export interface Problem<F extends ClusterFinding = ClusterFinding> {
  /** The key stays the same for as long as the problem lasts. */
  readonly key: string;
  readonly state: "problem" | "warning";
  /** The headline first. */
  readonly findings: readonly F[];
}

/** Problems before warnings, and servers before groups. */
export function problemsOf<F extends ClusterFinding>(findings: readonly F[]): Problem<F>[] {
  const isEmpty = findings.some(({ code }) => code === "noBrokers");
  const byKey = Map.groupBy(findings.filter(({ state }) => state !== "ok"), (one) => keyOf(one, isEmpty));
  const problems = Array.from(byKey, ([key, some]): Problem<F> => ({
    key,
    state: some.some(({ state }) => state === "problem") ? "problem" : "warning",
    findings: some.toSorted((a, b) => ORDER.indexOf(a.code) - ORDER.indexOf(b.code)),
  }));
  return problems.sort((a, b) => Number(b.state === "problem") - Number(a.state === "problem"));
}

export function isOfTopic({ code }: ClusterFinding): boolean {
  return OF_A_TOPIC.includes(code);
}

export function isOfGroup({ code }: ClusterFinding): boolean {
  return OF_A_GROUP.includes(code);
}

/** @param isEmpty no broker is registered, which explains all that is missing */
function keyOf(finding: ClusterFinding, isEmpty: boolean): string {
  const { code, check, values } = finding;
  if (OF_A_SET.includes(code)) {
    return isEmpty ? "noBrokers" : `set ${String(values.broker).replace(/\[\d+\]$/, "")}`;
  }
  if (isOfTopic(finding)) return `topic ${values.topic}`;
  if (isOfGroup(finding)) return `group ${values.group}`;
  return code === "noBrokers" || SHARED.includes(code) ? code : `${code} ${check}`;
}
