// SPDX-License-Identifier: Apache-2.0
/** Redirects producers away from a broker, and back. */
import { setTimeout } from "node:timers/promises";
import { ROUTE_POLL_MS } from "../../protocol/client_timing.ts";
import { brokerState } from "./broker_state.ts";
import { runtimeInfo } from "../../requests/brokers.ts";
import { describeError } from "../checks/sentences.ts";
import { type Answers, type Broker, Cluster } from "../cluster.ts";
import { lagOf } from "../groups/group_facts.ts";
import { onlineGroup, producers } from "../../requests/groups.ts";
import { askMqttMove, mqttSessions } from "../mqtt.ts";
import { allConsumeStats } from "../../requests/offsets.ts";
import { INNER_PRODUCER } from "../../requests/heartbeats.ts";
import { isWritable } from "../../protocol/bodies/topic_config.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";

const POLL_MS = 1000;
const MOVE_POLL_MS = 200;

/** A topic that is writable on every broker, so its route shows which brokers are drained. */
const COMMON_TOPIC = "SELF_TEST_TOPIC";

/** @param broker a name or an address */
export async function previewDrain(cluster: Cluster, broker: string): Promise<Broker> {
  return (await cluster.masters({ broker }))[0];
}

/** @returns the number of topics that each name server changed */
export function applyDrain(cluster: Cluster, { name }: Broker): Promise<Answers<string, number>> {
  return cluster.eachNameServer((nameServer) => nameServer.wipeWritePerm(name));
}

export async function previewResume(cluster: Cluster, broker: string): Promise<Broker> {
  return (await cluster.brokers({ broker }))[0];
}

/** @returns the number of topics that each name server changed */
export async function applyResume(cluster: Cluster, broker: Broker): Promise<Answers<string, number>> {
  const answers = await cluster.eachNameServer((nameServer) => nameServer.addWritePerm(broker.name));
  await askMqttMove(broker, { action: "stop" }).catch((error) => {
    cluster.warn(
      broker.name,
      `if its MQTT sessions were moved, it still takes no new ones: ${describeError(error)}`,
    );
  });
  return answers;
}

/**
 * Moves a master's MQTT sessions to the masters that are not drained.
 * @returns how many have moved @throws Error if some remain
 */
export async function moveMqttSessions(
  cluster: Cluster,
  master: Broker,
  stopRequested: Promise<void>,
  onProgress: (remainingCount: number) => void,
): Promise<number> {
  if (!(await runtimeInfo(master)).has("mqttAddress")) return 0;
  const choice = { cluster: master.cluster };
  const masters = await cluster.masters(choice);
  const drained = [master.name, ...await drainedBrokers(cluster)];
  const takers = [];
  for (const other of masters) {
    if (!drained.includes(other.name) && await askMqttMove(other)) takers.push(other.name);
  }
  if (takers.length === 0) {
    throw new Error(
      "MQTT sessions need another master that has mqttPort, runs rmq 0.4.0 or later, and is not drained.",
    );
  }
  const sets = [...masters, ...await cluster.noteAbsences(choice)].map(({ name }) => name);
  let status = await askMqttMove(master, { action: "start", takers: takers.join(";"), sets: sets.join(";") });
  let action = "status";
  void stopRequested.then(() => {
    action = "stop";
  });
  while (status?.isRunning) {
    onProgress(status.remainingCount);
    await setTimeout(MOVE_POLL_MS);
    status = await askMqttMove(master, { action });
  }
  if (status === undefined) {
    throw new Error(`${master.name} must be a master with rmq 0.4.0 or later to move MQTT sessions.`);
  }
  const { problem, remainingCount, movedCount } = status;
  if (problem === null && remainingCount === 0) return movedCount;
  const cause = problem ?? "it has restarted";
  throw new Error(
    `${master.name} keeps ${remainingCount} MQTT sessions: ${cause}. The command can be repeated.`,
  );
}

/** The names of the brokers to which no producer is routed. */
export async function drainedBrokers(cluster: Cluster): Promise<string[]> {
  const route = await cluster.askNameServer((nameServer) => nameServer.topicRoute(COMMON_TOPIC));
  return (route?.queueDatas ?? []).filter(({ perm }) => !isWritable(perm)).map(({ brokerName }) =>
    brokerName
  );
}

/** @throws Error if a name server lists the broker as writable again */
export async function requireDrained(cluster: Cluster, brokerName: string): Promise<void> {
  const answers = await cluster.eachNameServer((nameServer) => nameServer.topicRoute(COMMON_TOPIC));
  for (const [address, route] of answers) {
    const queues = route?.queueDatas.find((one) => one.brokerName === brokerName);
    if (queues === undefined || !isWritable(queues.perm)) continue;
    throw new Error(
      `${address} lists ${brokerName} as writable again: one of them restarted or reconnected, or the ` +
        "broker was resumed. Drain it again.",
    );
  }
}

export interface DrainWait {
  readonly waitMs: number;
  readonly stopRequested: Promise<void>;
  onProgress(progress: { lag: number; isQuiet: boolean; mayComeMore: boolean }): void;
}

/**
 * @returns false on timeout or interrupt
 * @throws Error if the broker has become writable again
 */
export async function untilEmpty(
  cluster: Cluster,
  master: Broker,
  { waitMs, stopRequested, onProgress }: DrainWait,
): Promise<boolean> {
  const drainedMs = performance.now();
  const endMs = drainedMs + waitMs;
  let isStopped = false;
  void stopRequested.then(() => {
    isStopped = true;
  });
  let logEnd = -1;
  for (;;) {
    const { logMaxOffset } = brokerState(await runtimeInfo(master));
    const lag = await onlineLag(master);
    const isQuiet = logMaxOffset === logEnd;
    const mayComeMore = performance.now() < drainedMs + ROUTE_POLL_MS && await hasProducers(master);
    if (lag === 0 && isQuiet && !mayComeMore) {
      await requireDrained(cluster, master.name);
      return true;
    }
    onProgress({ lag, isQuiet, mayComeMore });
    logEnd = logMaxOffset;
    if (isStopped || performance.now() >= endMs) return false;
    await setTimeout(Math.min(POLL_MS, Math.max(1, endMs - performance.now())));
  }
}

/** MQTT clients know no routes, so they publish on a drained broker until they connect to another. */
export async function onlineMqttClientCount(master: Broker): Promise<number> {
  if (!(await runtimeInfo(master)).has("mqttAddress")) return 0;
  return (await mqttSessions(master, { prefix: "", only: "online", topic: undefined, limit: 1 }))?.total ?? 0;
}

/** Ignores the Java client's internal producer. Assumes true for brokers before 4.9.4, which cannot say. */
async function hasProducers(master: Broker): Promise<boolean> {
  if (await onlineMqttClientCount(master) > 0) return true;
  try {
    return [...(await producers(master)).keys()].some((group) => group !== INNER_PRODUCER);
  } catch (error) {
    const isUnknown = error instanceof ResponseError &&
      error.code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED;
    if (isUnknown) return true;
    throw error;
  }
}

/** The total lag of online groups. Offline groups would never catch up. */
async function onlineLag(master: Broker): Promise<number> {
  let total = 0;
  for (const [group, byTopic] of (await allConsumeStats(master)).groups) {
    const positions = byTopic.flatMap(({ offsetTable }) => offsetTable.map(([, position]) => position));
    const lag = positions.reduce((sum, position) => sum + lagOf(position).lag, 0);
    if (lag > 0 && await onlineGroup(master, group) !== undefined) total += lag;
  }
  return total;
}
