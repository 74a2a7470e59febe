// SPDX-License-Identifier: Apache-2.0
/** Checks the health of a cluster: the one set of facts behind `rmq doctor`, `rmq top` and the console. */
import type { KnownBroker } from "../../protocol/bodies/absent_brokers.ts";
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import { absentBrokers } from "../../requests/brokers.ts";
import { agreementChecks } from "./agreement_checks.ts";
import { brokerChecks, failureCheck } from "./broker_checks.ts";
import { drainedBrokers } from "../brokers/broker_drain.ts";
import { brokerReports } from "../brokers/broker_reports.ts";
import { AllFailedError, type Broker, type Cluster } from "../cluster.ts";
import { type ClusterFinding, clusterFinding } from "./cluster_findings.ts";
import { consumerChecks } from "./consumer_checks.ts";
import { memberChecks, rootCause } from "./member_checks.ts";
import { keepChecks } from "./keep_checks.ts";
import { mirrorChecks } from "./mirror_checks.ts";
import { missingOf } from "../missing_brokers.ts";
import { byName } from "../names.ts";
import { sendChecks, silenceNotes } from "./send_checks.ts";
import { describeError } from "./sentences.ts";
import { controllerChecks } from "./set_checks.ts";
import { nameServerBuild, versionChecks } from "./version_checks.ts";

export interface CheckOptions {
  /** Brokers that the caller has seen leave. They count if the name servers are Apache's, which forget them. */
  readonly seenLeaving?: readonly KnownBroker[];
}

export interface ClusterHealth {
  readonly findings: ClusterFinding[];
  /** The brokers that should be registered and are not; undefined if no name server responds. */
  readonly missing?: readonly KnownBroker[];
}

/** Checks servers and consumer groups. Unreachable servers are findings; `cluster.failures` stays as it is. */
export function clusterHealth(cluster: Cluster, options: CheckOptions = {}): Promise<ClusterHealth> {
  return check(cluster.asking(), options, true);
}

/** Like `clusterHealth`, for the servers alone. */
export async function clusterChecks(cluster: Cluster): Promise<ClusterFinding[]> {
  return (await check(cluster.asking(), {}, false)).findings;
}

async function check(cluster: Cluster, options: CheckOptions, checksGroups: boolean): Promise<ClusterHealth> {
  const { seenLeaving = [] } = options;
  const { findings, absent, builds } = await nameServerChecks(cluster);
  if (!findings.some(({ state }) => state === "ok")) return { findings };

  const registered = await cluster.brokers().catch((error) => {
    findings.push(clusterFinding("noBrokers", { error: describeError(error) }));
    return [];
  });
  const reports = await brokerReports(registered);
  // Only the servers' settings name the controllers.
  const { findings: ofControllers, sets, controllerCount } = cluster.isPartial
    ? { findings: [clusterFinding("checksNarrowed", {})], sets: new Map(), controllerCount: 0 }
    : await controllerChecks(cluster);
  const missing = missingOf(registered, absent ?? seenLeaving, sets);
  return {
    missing,
    findings: [
      ...findings,
      ...ofControllers,
      ...await memberChecks({ ...reports, registered, missing, sets, controllerCount }),
      ...await Promise.all(
        reports.failures.map(({ broker, error }) => rootCause(cluster, broker, failureCheck(broker, error))),
      ),
      ...reports.answers.flatMap(brokerChecks),
      ...versionChecks(reports.answers, builds),
      ...agreementChecks(reports.answers),
      ...await drainChecks(cluster, registered),
      ...checksGroups ? keepChecks(reports.answers) : [],
      ...checksGroups ? await mirrorChecks(reports.answers) : [],
      ...checksGroups ? await sendChecks(cluster, reports.answers) : [],
      ...checksGroups ? await consumerChecks(cluster, reports.answers) : [],
      ...checksGroups ? silenceNotes(reports.answers) : [],
    ],
  };
}

/** @returns `absent`: the brokers that name servers have seen leave; undefined if none keeps such a list */
async function nameServerChecks(cluster: Cluster) {
  const answers = await cluster.eachNameServer(async (nameServer, address) => {
    const startMs = performance.now();
    const { brokerAddrTable } = await nameServer.clusterInfo();
    const tookMs = Math.ceil(performance.now() - startMs);
    const names = [...brokerAddrTable].flatMap(([name, { brokerAddrs }]) =>
      [...brokerAddrs].map(([id, at]) => `${name}[${id}]=${at}`)
    );
    const [absent, build] = await Promise.all([
      absentBrokers(cluster.at(address)),
      nameServerBuild(cluster, address),
    ]);
    return { tookMs, names: names.sort(byName), absent, build };
  }).catch((error) => error instanceof AllFailedError ? [] : Promise.reject(error));
  const findings: ClusterFinding[] = [
    ...answers.map(([address, { tookMs, names }]) =>
      clusterFinding("nameServerOk", { address, tookMs, count: names.length })
    ),
    ...cluster.failures.map(({ address, error }) =>
      clusterFinding("nameServerUnreachable", { address, error })
    ),
  ];
  if (new Set(answers.map(([, { names }]) => names.join())).size > 1) {
    const registered = answers.map(([address, { names }]) => `${address} ${names.join(",") || "-"}`).join(
      "; ",
    );
    findings.push(clusterFinding("nameServersDiffer", { registered }));
  }
  const lists = answers.map(([, { absent }]) => absent).filter((list) => list !== undefined);
  const isRegistered = ({ address }: KnownBroker) =>
    answers.some(([, { names }]) => names.some((name) => name.endsWith(`=${address}`)));
  return {
    findings,
    builds: answers.map(([address, { build }]) => [address, build] as const),
    absent: lists.length === 0 ? undefined : lists.flat().filter((one) => !isRegistered(one)),
  };
}

async function drainChecks(cluster: Cluster, registered: readonly Broker[]): Promise<ClusterFinding[]> {
  // The checks of name servers report their failures.
  const names = await drainedBrokers(cluster).catch((): string[] => []);
  const masters = Map.groupBy(registered.filter(({ id }) => id === MASTER_ID), (one) => one.cluster);
  return [...masters.values()].flatMap((some) => {
    const drained = some.filter(({ name }) => names.includes(name));
    const code = drained.length === some.length ? "allDrained" : "drained";
    return drained.map(({ name }) => clusterFinding(code, { broker: name }));
  });
}
