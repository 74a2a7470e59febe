// SPDX-License-Identifier: Apache-2.0
import { runtimeInfo } from "../../../requests/brokers.ts";
import { formatAge, formatBytes, formatMoment, formatPercent, formatRate } from "../../command/text.ts";
import { brokerCleanCommand } from "./clean.ts";
import { brokerConfigCommands } from "./config.ts";
import { drainCommand, resumeCommand } from "./drain.ts";
import { brokerReplicationCommand } from "./replication.ts";
import { brokerSetCommands } from "./sets.ts";
import {
  ALMOST_FULL_DISK,
  type BrokerState,
  brokerState,
  FULL_DISK,
  versionText,
} from "../../../admin/brokers/broker_state.ts";
import { type Broker, identityOf } from "../../../admin/cluster.ts";
import { adminCommand, brokerOptions } from "../command.ts";

const list = adminCommand({
  name: "list",
  summary: "List brokers with their throughput and disk usage",
  options: { ...brokerOptions, yesterday: { help: "Add yesterday's message counts" } },
  examples: [
    ["broker list", "List masters (ID 0) and slaves"],
    ["broker list -c DefaultCluster --json", "List one cluster's brokers as JSON"],
  ],
  json: `{"brokers": [{"cluster", "broker", "id", "address", "version", "rmqVersion", "rmqCommit",
  "startedMs", "inPerSecond", "outPerSecond", "inToday", "outToday", "diskUse", "logMinOffset",
  "logMaxOffset", "earliestMessageMs", "dispatchBehindBytes", "inYesterday", "outYesterday"}],
 "masterless": [names], "failures"}`,
  async run(context) {
    const { cluster, given, out } = context;
    const masterless = await cluster.masterless(given);
    const brokers = await cluster.brokers(given);
    const infos = await cluster.each(brokers, runtimeInfo);
    const states = infos.map(([broker, info]) => [broker, brokerState(info), versionText(info)] as const);
    if (out.isJson) {
      const facts = states.map(([broker, state]) => ({ ...identityOf(broker), ...state }));
      return await out.json({ brokers: facts, masterless, failures: cluster.failures });
    }
    const nowMs = Date.now();
    await out.table({
      columns: [
        { head: "CLUSTER", isFlexible: true, isOptional: true },
        { head: "BROKER", isFlexible: true },
        { head: "ID", isNumber: true },
        { head: "ADDRESS" },
        { head: "VERSION" },
        { head: "IN/S", isNumber: true },
        { head: "OUT/S", isNumber: true },
        { head: "IN-TODAY", isNumber: true, isOptional: true },
        { head: "OUT-TODAY", isNumber: true, isOptional: true },
        ...given.yesterday
          ? [{ head: "IN-YESTERDAY", isNumber: true }, { head: "OUT-YESTERDAY", isNumber: true }] as const
          : [],
        { head: "DISK", isNumber: true },
        { head: "UP", isNumber: true },
        { head: "COMMIT", isOptional: true },
      ],
      rows: states.map(([broker, state, version]) => [
        broker.cluster,
        broker.name,
        broker.id,
        broker.address,
        version,
        formatRate(state.inPerSecond),
        formatRate(state.outPerSecond),
        state.inToday,
        state.outToday,
        ...given.yesterday ? [state.inYesterday, state.outYesterday] : [],
        diskCell(state),
        formatAge(state.startedMs, nowMs),
        state.rmqCommit ?? "-",
      ]),
    });
  },
});

function diskCell({ diskUse }: BrokerState) {
  if (diskUse === undefined) return "-";
  const text = formatPercent(diskUse);
  if (diskUse >= ALMOST_FULL_DISK) return { text, colour: "red" } as const;
  return diskUse >= FULL_DISK ? { text, colour: "yellow" } as const : text;
}

const status = adminCommand({
  name: "status",
  summary: "Show the status of brokers",
  operands: [{ name: "BROKER", isOptional: true, kind: "broker" }],
  options: {
    ...brokerOptions,
    all: { short: "a", help: "Show every runtime statistic" },
  },
  examples: [
    ["broker status broker-a", "Show a summary"],
    ["broker status broker-a --all", "Show all statistics under their Apache names"],
  ],
  json: `{"brokers": [{"cluster", "broker", "id", "address", "runtime": {name: text}}], "failures"}`,
  async run({ cluster, given, operands, out }) {
    const brokers = await cluster.brokers({ ...given, broker: operands[0] ?? given.broker });
    const answers = await cluster.each(brokers, runtimeInfo);
    if (out.isJson) {
      const facts = answers.map(([broker, info]) => ({
        ...identityOf(broker),
        runtime: Object.fromEntries([...info].sort()),
      }));
      return await out.json({ brokers: facts, failures: cluster.failures });
    }
    for (const [at, [broker, info]] of answers.entries()) {
      if (at > 0) await out.line();
      await out.line(out.colour(`${broker.name} ${broker.address}`, "bold"));
      await out.facts(given.all ? [...info].sort(([a], [b]) => a < b ? -1 : 1) : mainFacts(broker, info));
    }
  },
});

function mainFacts(broker: Broker, info: ReadonlyMap<string, string>) {
  const state = brokerState(info);
  const nowMs = Date.now();
  return [
    ["Cluster", broker.cluster],
    ["Role", broker.id === 0 ? "master" : `slave (id ${broker.id})`],
    ["Version", versionText(info)],
    ["Up", `${formatAge(state.startedMs, nowMs)}, since ${formatMoment(state.startedMs)}`],
    ["Messages in", `${formatRate(state.inPerSecond)} per second, ${state.inToday} today`],
    ["Messages out", `${formatRate(state.outPerSecond)} per second, ${state.outToday} today`],
    ["Disk", state.diskUse === undefined ? "unknown" : `${formatPercent(state.diskUse)} used`],
    ["Disk space", info.get("commitLogDirCapacity")],
    [
      "Log",
      `${
        formatBytes(state.logMaxOffset - state.logMinOffset)
      }, from ${state.logMinOffset} to ${state.logMaxOffset}`,
    ],
    ["Oldest message", `${formatMoment(state.earliestMessageMs)}`],
    ...info.has("tieredStorage") ? [["Tiered storage", info.get("tieredStorage")] as [string, string]] : [],
    ["Dispatch backlog", formatBytes(state.dispatchBehindBytes)],
    ["Flush backlog", info.get("remainHowManyDataToFlush")],
    ["Slowest put", withUnit(info.get("putMessageEntireTimeMax"), "ms")],
    ["Put p99", withUnit(info.get("putLatency99"), "ms")],
    ["Put p99.9", withUnit(info.get("putLatency999"), "ms")],
    ["Failed puts", info.get("putMessageFailedTimes")],
  ] as const;
}

function withUnit(value: string | undefined, unit: string): string | undefined {
  return value === undefined ? undefined : `${value} ${unit}`;
}

export const brokerCommands = [
  list,
  status,
  ...brokerConfigCommands,
  brokerReplicationCommand,
  ...brokerSetCommands,
  drainCommand,
  resumeCommand,
  brokerCleanCommand,
];
