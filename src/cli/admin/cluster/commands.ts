// SPDX-License-Identifier: Apache-2.0
import { runtimeInfo } from "../../../requests/brokers.ts";
import { MASTER_ID } from "../../../protocol/bodies/topic_route.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import { type BrokerState, brokerState } from "../../../admin/brokers/broker_state.ts";
import type { Broker, Cluster } from "../../../admin/cluster.ts";
import { adminCommand } from "../command.ts";
import { byName } from "../../../admin/names.ts";
import { formatPercent, formatRate } from "../../command/text.ts";
import { backupCommand, restoreCommand } from "./backup.ts";
import { catchUpCommand } from "./catch_up.ts";
import { secretsCommand } from "./container_secrets.ts";
import { deployCommand } from "./deploy.ts";
import { destroyCommand } from "./destroy.ts";
import { fetchCommand } from "./fetch.ts";
import { initCommand } from "./init.ts";
import { removeCommand } from "./remove.ts";
import { replaceCommand } from "./replace.ts";
import { rotateCommand } from "./rotate.ts";
import { upCommand } from "./up.ts";
import { restartCommand, upgradeCommand } from "./upgrade.ts";

const list = adminCommand({
  name: "list",
  summary: "List clusters with their size and throughput",
  examples: [
    ["cluster list", "Query the name server at 127.0.0.1:9876"],
    ["cluster list -n 10.0.0.1:9876 --json", "Query another name server and print JSON"],
  ],
  json: `{"clusters": [{"cluster", "brokers": [names], "masters", "slaves", "topics",
  "inPerSecond", "outPerSecond", "inToday", "outToday", "fullestDisk"}], "masterless": [names], "failures"}`,
  async run(context) {
    const { cluster, out } = context;
    const masterless = await cluster.masterless();
    const brokers = await cluster.brokers();
    const names = [...new Set(brokers.map((broker) => broker.cluster))].sort(byName);
    const topicCounts = new Map<string, number | null>();
    for (const name of names) topicCounts.set(name, await topicCount(cluster, name));
    const states = await cluster.each(brokers, async (broker) => brokerState(await runtimeInfo(broker)));
    const clusters = names.map((name) => ({
      cluster: name,
      ...summed(
        brokers.filter((broker) => broker.cluster === name),
        states.filter(([broker]) => broker.cluster === name),
      ),
      topics: topicCounts.get(name) ?? null,
    }));
    if (out.isJson) return await out.json({ clusters, masterless, failures: cluster.failures });
    await out.table({
      columns: [
        { head: "CLUSTER", isFlexible: true },
        { head: "MASTERS", isNumber: true },
        { head: "SLAVES", isNumber: true },
        { head: "TOPICS", isNumber: true },
        { head: "IN/S", isNumber: true },
        { head: "OUT/S", isNumber: true },
        { head: "IN-TODAY", isNumber: true, isOptional: true },
        { head: "OUT-TODAY", isNumber: true, isOptional: true },
        { head: "DISK", isNumber: true },
      ],
      rows: clusters.map((one) => [
        one.cluster,
        one.masters,
        one.slaves,
        one.topics ?? "-",
        formatRate(one.inPerSecond),
        formatRate(one.outPerSecond),
        one.inToday,
        one.outToday,
        one.fullestDisk === null ? "-" : formatPercent(one.fullestDisk),
      ]),
    });
  },
});

/** Null if the name server has `enableTopicList=false`. */
async function topicCount(cluster: Cluster, name: string): Promise<number | null> {
  try {
    return (await cluster.askNameServer((nameServer) => nameServer.topicsByCluster(name))).length;
  } catch (error) {
    if (error instanceof ResponseError) return null;
    throw error;
  }
}

/** Rates and counts cover masters only, since slaves hold the same messages. */
function summed(brokers: readonly Broker[], states: readonly [Broker, BrokerState][]) {
  const masters = states.filter(([broker]) => broker.id === MASTER_ID).map(([, state]) => state);
  const sum = (value: (state: BrokerState) => number) =>
    masters.reduce((total, state) => total + value(state), 0);
  const disks = states.map(([, state]) => state.diskUse).filter((use) => use !== undefined);
  return {
    brokers: [...new Set(brokers.map(({ name }) => name))],
    masters: brokers.filter(({ id }) => id === MASTER_ID).length,
    slaves: brokers.filter(({ id }) => id !== MASTER_ID).length,
    inPerSecond: sum((state) => state.inPerSecond),
    outPerSecond: sum((state) => state.outPerSecond),
    inToday: sum((state) => state.inToday),
    outToday: sum((state) => state.outToday),
    fullestDisk: disks.length === 0 ? null : Math.max(...disks),
  };
}

export const clusterCommands = [
  list,
  initCommand,
  upCommand,
  deployCommand,
  restartCommand,
  upgradeCommand,
  replaceCommand,
  removeCommand,
  rotateCommand,
  backupCommand,
  restoreCommand,
  fetchCommand,
  destroyCommand,
  catchUpCommand,
  secretsCommand,
];
