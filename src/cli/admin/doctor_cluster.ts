// SPDX-License-Identifier: Apache-2.0
/** The cluster checks of `rmq doctor`. */
import { haRuntimeInfo, runtimeInfo } from "../../client/admin/brokers.ts";
import { isWritable } from "../../protocol/bodies/topic_config.ts";
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import { counted, formatPercent, listed } from "../command/text.ts";
import { COMMON_TOPIC } from "./broker_drain.ts";
import { ALMOST_FULL_DISK, brokerState, FULL_DISK, shortVersion } from "../../client/admin/broker_state.ts";
import { AllFailedError, type Broker, type Cluster, memberName } from "../../client/admin/cluster.ts";
import type { Check } from "./doctor_machine.ts";
import { describeError } from "../../client/admin/sentences.ts";
import { byName } from "../../client/admin/names.ts";

/** More clock skew than this distorts delays and searches by time. */
const MAX_SKEW_MS = 3000;

export async function clusterChecks(cluster: Cluster): Promise<Check[]> {
  const checks = await nameServerChecks(cluster);
  if (!checks.some(({ state }) => state === "ok")) return checks;
  let brokers: Broker[];
  try {
    brokers = await cluster.brokers();
  } catch (error) {
    return [...checks, { check: "brokers", state: "warning", finding: describeError(error) }];
  }
  return [
    ...checks,
    ...await brokerChecks(cluster, brokers),
    ...groupChecks(brokers),
    ...await replicationChecks(cluster, brokers),
    ...await drainedChecks(cluster, brokers),
  ];
}

async function nameServerChecks(cluster: Cluster): Promise<Check[]> {
  const known = new Map<string, string>();
  const answers = await orEmpty(() =>
    cluster.eachNameServer(async (nameServer, address) => {
      const startMs = performance.now();
      const { brokerAddrTable } = await nameServer.clusterInfo();
      const names = [...brokerAddrTable].flatMap(([name, { brokerAddrs }]) =>
        [...brokerAddrs].map(([id, at]) => `${name}[${id}]=${at}`)
      );
      known.set(address, listed(names.sort(byName)));
      return { tookMs: performance.now() - startMs, count: names.length };
    })
  );
  const checks: Check[] = answers.map(([address, { tookMs, count }]) => ({
    check: `name server ${address}`,
    state: "ok",
    finding: `responded in ${Math.ceil(tookMs)} ms, ${counted(count, "broker")} registered`,
  }));
  for (const { peer, error } of cluster.failures) {
    const advice = "Start the name server, or set its address with -n or NAMESRV_ADDR.";
    checks.push({ check: `name server ${peer}`, state: "problem", finding: error, advice });
  }
  cluster.failures.length = 0;
  if (new Set(known.values()).size > 1) {
    checks.push({
      check: "name servers",
      state: "problem",
      finding: `registered brokers differ: ${
        [...known].map(([address, names]) => `${address} ${names}`).join("; ")
      }`,
      advice: "List all name servers in each broker's namesrvAddr. After a restart, allow 30 seconds.",
    });
  }
  return checks;
}

async function orEmpty<T>(ask: () => Promise<T[]>): Promise<T[]> {
  try {
    return await ask();
  } catch (error) {
    if (error instanceof AllFailedError) return [];
    throw error;
  }
}

async function brokerChecks(cluster: Cluster, brokers: readonly Broker[]): Promise<Check[]> {
  const answers = await orEmpty(() =>
    cluster.each(brokers, async (broker) => {
      const info = await runtimeInfo(broker);
      return { info, askedMs: Date.now() };
    })
  );
  const checks: Check[] = cluster.failures.map(({ peer, address, error }) => ({
    check: `broker ${peer}`,
    state: "problem",
    finding: error,
    advice: `The broker advertises ${address} to clients. Check brokerIP1 and that the port is open.`,
  }));
  cluster.failures.length = 0;
  const versions = new Map<string, string[]>();
  for (const [broker, { info, askedMs }] of answers) {
    const state = brokerState(info);
    const version = shortVersion(state.version);
    versions.set(version, [...versions.get(version) ?? [], broker.name]);
    checks.push(...oneBroker(broker, info, askedMs));
  }
  if (versions.size > 1) {
    const finding = [...versions].map(([version, names]) => `${version} (${listed(names)})`).join(", ");
    checks.push({ check: "versions", state: "warning", finding: `mixed broker versions: ${finding}` });
  }
  return checks;
}

function oneBroker(broker: Broker, info: ReadonlyMap<string, string>, askedMs: number): Check[] {
  const check = `broker ${memberName(broker)}`;
  const state = brokerState(info);
  const checks: Check[] = [];
  const disk = state.diskUse ?? 0;
  if (disk >= FULL_DISK) {
    checks.push({
      check,
      state: disk >= ALMOST_FULL_DISK ? "problem" : "warning",
      finding: `disk is ${formatPercent(disk)} full`,
      advice: "Free disk space, or lower fileReservedTime and run `rmq broker clean log`.",
    });
  }
  const clockMs = clockOf(info, state.startedMs);
  if (clockMs !== undefined && Math.abs(clockMs - askedMs) > MAX_SKEW_MS) {
    const seconds = Math.round(Math.abs(clockMs - askedMs) / 1000);
    checks.push({
      check,
      state: "warning",
      finding: `clock is ${seconds} s ${clockMs > askedMs ? "ahead of" : "behind"} this machine`,
      advice: "Synchronize all clocks with chronyd or ntpd.",
    });
  }
  if (Number(info.get("putMessageFailedTimes") ?? 0) > 0) {
    checks.push({
      check,
      state: "warning",
      finding: `${info.get("putMessageFailedTimes")} messages could not be stored since startup`,
      advice: "See the broker's log for the cause.",
    });
  }
  if (checks.length > 0) return checks;
  const finding = `${broker.address}, version ${shortVersion(state.version)}, disk ${
    state.diskUse === undefined ? "unknown" : formatPercent(state.diskUse)
  }`;
  return [{ check, state: "ok", finding }];
}

/** Brokers do not report their clock, so derive it from start time plus uptime. */
function clockOf(info: ReadonlyMap<string, string>, startedMs: number): number | undefined {
  const match = /([\d,.]+) days, (\d+) hours, (\d+) minutes, (\d+) seconds/.exec(info.get("runtime") ?? "");
  if (match === null || startedMs <= 0) return undefined;
  const [days, hours, minutes, seconds] = match.slice(1).map((text) => Number(text.replace(/[,.]/g, "")));
  return startedMs + (((days * 24 + hours) * 60 + minutes) * 60 + seconds) * 1000;
}

async function drainedChecks(cluster: Cluster, brokers: readonly Broker[]): Promise<Check[]> {
  const route = await cluster.askNameServer((nameServer) => nameServer.topicRoute(COMMON_TOPIC));
  const drained = route?.queueDatas.filter(({ perm }) => !isWritable(perm)).map(({ brokerName }) =>
    brokerName
  );
  return brokers.filter(({ name, id }) => id === MASTER_ID && drained?.includes(name)).map(({ name }) => ({
    check: `broker ${name}`,
    state: "warning",
    finding: "drained: name servers route no producers to it",
    advice: `Run \`rmq broker resume ${name}\`, and check that brokerPermission allows writes.`,
  }));
}

/** Finds masters with registered slaves that are not replicating. */
async function replicationChecks(cluster: Cluster, brokers: readonly Broker[]): Promise<Check[]> {
  const slavesOf = (master: Broker) =>
    brokers.filter((one) =>
      one.id !== MASTER_ID && one.name === master.name && one.cluster === master.cluster
    );
  const masters = brokers.filter((one) => one.id === MASTER_ID && slavesOf(one).length > 0);
  if (masters.length === 0) return [];
  const answers = await orEmpty(() => cluster.each(masters, haRuntimeInfo));
  // Apache 4.9 does not support the request, and unreachable brokers are already reported.
  cluster.failures.length = 0;
  return answers.flatMap(([master, info]) => {
    const [running, following] = [slavesOf(master).length, info.isMaster ? info.slaves.length : 0];
    if (following >= running) return [];
    return [{
      check: `slaves of ${master.name}`,
      state: "problem",
      finding: `only ${following} of ${running} replicating`,
      advice: "Run `rmq broker replication` to find the missing slave, then see its log.",
    }];
  });
}

/** Finds broker groups without a master. */
function groupChecks(brokers: readonly Broker[]): Check[] {
  const names = [...new Set(brokers.map(({ name }) => name))];
  return names.filter((name) => !brokers.some((one) => one.name === name && one.id === MASTER_ID)).map((
    name,
  ) => ({
    check: `broker ${name}`,
    state: "problem",
    finding: "no master is registered, so it accepts no messages",
    advice: "Restart the master.",
  }));
}
