// SPDX-License-Identifier: Apache-2.0
/**
 * Checks that each broker set has the members that it should have, and that its slaves follow. A finding about the
 * whole set is left out where findings about its members say the same.
 */
import { inParallel } from "../../base/loop/in_parallel.ts";
import { printable } from "../../base/text/printable.ts";
import type { KnownBroker } from "../../protocol/bodies/absent_brokers.ts";
import type { ReplicasInfo } from "../../protocol/bodies/replicas_info.ts";
import { slaveProblemTexts } from "../../protocol/bodies/slave_problem.ts";
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import { type BrokerReport, type Reports, uptimeMs } from "../brokers/broker_reports.ts";
import { livingMaster, ownProblem } from "../brokers/broker_sets.ts";
import { haRuntimeInfo } from "../../requests/brokers.ts";
import { type Broker, type Cluster, memberName } from "../cluster.ts";
import { type ClusterFinding, clusterFinding } from "./cluster_findings.ts";
import { byName } from "../names.ts";
import { controlledSetChecks, spareChecks } from "./set_checks.ts";

/** A slave learns of its master when it next registers, which Apache brokers do every 30 seconds. */
const CONNECT_GRACE_MS = 40_000;

export interface Members extends Reports {
  readonly registered: readonly Broker[];
  readonly missing: readonly KnownBroker[];
  readonly sets: ReadonlyMap<string, ReplicasInfo>;
  readonly controllerCount: number;
  readonly connectGraceMs?: number;
}

export async function memberChecks(all: Members): Promise<ClusterFinding[]> {
  const names = new Set([...[...all.registered, ...all.missing].map(({ name }) => name), ...all.sets.keys()]);
  const checks = await inParallel([...names].sort(byName), (name) =>
    checksOfSet(name, {
      ...all,
      registered: all.registered.filter((one) => one.name === name),
      missing: all.missing.filter((one) => one.name === name),
      answers: all.answers.filter(({ broker }) => broker.name === name),
      failures: all.failures.filter(({ broker }) => broker.name === name),
    }));
  return checks.flat();
}

/** @param members only those of this set */
async function checksOfSet(name: string, members: Members): Promise<ClusterFinding[]> {
  const { registered, missing, answers, failures, controllerCount } = members;
  const broker = printable(name);
  const set = members.sets.get(name);
  const master = answers.find((report) => report.broker.id === MASTER_ID);
  const gone = missing.map((one) => goneCheck(one, registered.length === 0 && set === undefined));
  if (set !== undefined && livingMaster(set) === undefined) {
    return [...controlledSetChecks(broker, set, controllerCount, []), ...gone];
  }
  if (set === undefined && registered.length === 0) return gone;
  const masterless = registered.some(({ id }) => id === MASTER_ID)
    ? []
    : [clusterFinding("noMaster", { broker })];

  // While the master does not respond, its slaves have nothing else to say.
  const detached = master === undefined ? [] : answers.filter((one) => one !== master && isDetached(one));
  const causes = [...gone, ...detached.map((one) => detachedCheck(one.broker, one.health!.roleProblem!))];
  const explained = [...missing, ...[...detached, ...failures].map((one) => one.broker)];
  const ofSet = set === undefined
    ? master === undefined || explained.length > 0 ? [] : await replicationChecks(master, members)
    : controlledSetChecks(broker, set, controllerCount, explained.map(({ address }) => address));
  const obstacle = master?.health?.obstacle;
  if (obstacle?.cause !== "tooFewSlaves") {
    const neededCount = Number(master?.health?.setSettings.get("minInSyncReplicas"));
    return [...masterless, ...ofSet, ...causes, ...set ? spareChecks(broker, set, neededCount) : []];
  }
  const others = ofSet.filter(({ code }) => code !== "setWithoutStandby" && code !== "setOk");
  const { text: error, slaveProblem } = obstacle;
  const errorZh = slaveProblem === undefined ? error : slaveProblemTexts(slaveProblem)[1];
  return [clusterFinding("sendsLackSlaves", { broker, error, errorZh }), ...others, ...causes];
}

function goneCheck(member: KnownBroker, isLast: boolean): ClusterFinding {
  const { name, id, address, leftMs } = member;
  const values = {
    broker: printable(memberName(member)),
    name: printable(name),
    id,
    address: printable(address),
  };
  if (leftMs === undefined) return clusterFinding("memberSilent", values);
  const goneMs = Math.max(0, Date.now() - leftMs);
  return clusterFinding(isLast && id === MASTER_ID ? "setGone" : "brokerGone", { ...values, goneMs });
}

/** A slave with a problem of its own disk is reported for that. */
function isDetached({ health }: BrokerReport): boolean {
  return health?.roleProblem !== undefined && !health.obstacle?.cause.startsWith("disk");
}

function detachedCheck(broker: Broker, problem: string): ClusterFinding {
  return clusterFinding("slaveDetached", {
    broker: memberName(broker),
    error: printable(problem),
  });
}

/** A slave loses its access lease when it can't follow, and then refuses the request that would show why. */
export async function rootCause(
  cluster: Cluster,
  broker: Broker,
  failure: ClusterFinding,
): Promise<ClusterFinding> {
  if (failure.code !== "accessLeaseLapsed" || broker.id === MASTER_ID) return failure;
  const problem = await ownProblem(cluster, { brokerAddress: broker.address });
  return problem === undefined ? failure : detachedCheck(broker, problem);
}

/** Finds registered slaves that are not replicating and don't say why, such as Apache's. */
async function replicationChecks(master: BrokerReport, members: Members): Promise<ClusterFinding[]> {
  const running = members.registered.length - 1;
  // Apache 4.9 lacks the request.
  const info = running === 0 || master.isPartial
    ? undefined
    : await haRuntimeInfo(master.broker).catch(() => undefined);
  const following = info?.isMaster ? info.slaves.length : 0;
  if (info === undefined || following >= running) return [];
  const values = { broker: master.broker.name, following, running };
  const youngestMs = Math.min(...members.answers.map((report) => uptimeMs(report) ?? Infinity));
  const seconds = Math.ceil(((members.connectGraceMs ?? CONNECT_GRACE_MS) - youngestMs) / 1000);
  return [
    seconds > 0
      ? clusterFinding("slavesConnecting", { ...values, seconds })
      : clusterFinding("slavesMissing", values),
  ];
}
