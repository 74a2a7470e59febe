// SPDX-License-Identifier: Apache-2.0
import { isSystemGroup } from "../../protocol/topic_name.ts";
import { allConsumeStats, consumeStats } from "../../client/admin/offsets.ts";
import type { MessageQueue } from "../../protocol/bodies/message_queue.ts";
import type { GroupQueueOffsets } from "../../protocol/bodies/consume_stats.ts";
import { counted, formatAge, formatDuration, formatRate } from "../command/text.ts";
import { type BrokerChoice, brokersOf, type Cluster, inParallel } from "../../client/admin/cluster.ts";
import type { Table } from "../command/columns.ts";
import { adminCommand, brokerOptions, type Context } from "./command.ts";
import {
  addLag,
  behindMs,
  type Lag,
  lagOf,
  membershipOf,
  NO_LAG,
  oneGroup,
} from "../../client/admin/group_facts.ts";
import { byName, byQueue } from "../../client/admin/names.ts";

const options = {
  ...brokerOptions,
  queues: { short: "q", help: "With GROUP, show one row per queue" },
  all: { short: "a", help: "Without GROUP, include groups that have no lag" },
} as const;

/** A group this far behind is highlighted. */
const HIGHLIGHT_MS = 300_000;

export const groupLagCommand = adminCommand({
  name: "lag",
  summary: "Show the lag of consumer groups",
  help: "BEHIND is the age of the last consumed message while more are waiting; no waiting message is " +
    "older. LAST is the same age for a single queue. Without GROUP, lists only groups that have lag.",
  operands: [{ name: "GROUP", isOptional: true, kind: "group" }],
  options,
  examples: [
    ["group lag", "List lagging groups, largest lag first"],
    ["group lag billing", "Show lag per topic; failed messages are in the retry topic"],
    ["group lag billing --queues", "Show lag per queue, to find a stuck one"],
  ],
  json: `without GROUP:
{"groups": [{"group", "members", "lag", "behindMs", "outPerSecond"}], "lag", "failures"}
with GROUP:
{"group", "lag", "inFlight", "outPerSecond", "topics": [{"topic", "lag", "inFlight", "behindMs"}],
 "queues": [{"topic", "broker", "queueId", "brokerOffset", "consumerOffset", "lag",
  "inFlight", "lastConsumedMs"}], "failures"}`,
  run: (context) => context.operands.length === 0 ? allGroups(context) : oneGroupOnly(context),
});

/** A group's lag summed over its topics. */
interface GroupLag extends Lag {
  readonly group: string;
  readonly outPerSecond: number;
}

/** The lag of every group that has consumer offsets, largest first. */
async function lagOfAll(cluster: Cluster, choice: BrokerChoice) {
  const brokers = await cluster.readers(choice);
  const lags = new Map<string, GroupLag>();
  for (const [, list] of await cluster.each(brokers, allConsumeStats)) {
    for (const [group, byTopic] of list.groups) {
      const known = lags.get(group) ?? { group, outPerSecond: 0, ...NO_LAG };
      let lag: Lag = known;
      let outPerSecond = known.outPerSecond;
      for (const stats of byTopic) {
        outPerSecond += stats.consumeTps;
        for (const [, offsets] of stats.offsetTable) lag = addLag(lag, { ...lagOf(offsets), inFlight: 0 });
      }
      lags.set(group, { ...lag, group, outPerSecond });
    }
  }
  const sorted = [...lags.values()].sort((a, b) => b.lag - a.lag || byName(a.group, b.group));
  return { brokers, lags: sorted };
}

async function allGroups({ cluster, given, out }: Context<typeof options>): Promise<void> {
  const { brokers, lags } = await lagOfAll(cluster, given);
  const shown = lags.filter(({ group, lag }) => lag > 0 || (given.all && !isSystemGroup(group)));
  const total = lags.reduce((sum, { lag }) => sum + lag, 0);
  const nowMs = Date.now();
  const rows = await inParallel(shown, async (one) => {
    const { members } = await membershipOf(cluster, brokers, one.group);
    return { ...one, members: members.length, behindMs: behindMs(one, nowMs) };
  });
  if (out.isJson) {
    const groups = rows.map(({ group, members, lag, behindMs, outPerSecond }) => {
      return { group, members, lag, behindMs: behindMs ?? null, outPerSecond };
    });
    return await out.json({ groups, lag: total, failures: cluster.failures });
  }
  if (rows.length === 0) {
    return await out.line(lags.length === 0 ? "No group has consumed anything yet." : "No group is behind.");
  }
  await out.table({
    columns: [
      { head: "GROUP", isFlexible: true },
      { head: "MEMBERS", isNumber: true },
      { head: "LAG", isNumber: true },
      { head: "BEHIND", isNumber: true },
      { head: "OUT/S", isNumber: true },
    ],
    rows: rows.map(({ group, members, lag, behindMs, outPerSecond }) => [
      group,
      members === 0 && lag > 0 ? { text: "0", colour: "red" } : members,
      lag,
      behindCell(behindMs),
      formatRate(outPerSecond),
    ]),
  });
}

export function behindCell(ms: number | undefined) {
  const text = formatDuration(ms);
  return ms !== undefined && ms >= HIGHLIGHT_MS ? { text, colour: "yellow" } as const : text;
}

type QueueProgress = readonly [MessageQueue, GroupQueueOffsets];

async function oneGroupOnly({ cluster, given, operands, out }: Context<typeof options>): Promise<void> {
  const [group] = operands;
  const { configs } = await oneGroup(cluster, group, given);
  const answers = await cluster.each(brokersOf(configs), (broker) => consumeStats(broker, group));
  const outPerSecond = answers.reduce((sum, [, { consumeTps }]) => sum + consumeTps, 0);
  const queues: QueueProgress[] = answers.flatMap(([, { offsetTable }]) => [...offsetTable])
    .sort(byQueue);
  const topics = new Map<string, Lag>();
  for (const [{ topic }, offsets] of queues) {
    topics.set(topic, addLag(topics.get(topic) ?? NO_LAG, lagOf(offsets)));
  }
  const total = [...topics.values()].reduce(addLag, NO_LAG);
  const nowMs = Date.now();
  if (out.isJson) {
    return await out.json({
      group,
      lag: total.lag,
      inFlight: total.inFlight,
      outPerSecond,
      topics: [...topics].map(([topic, lag]) => {
        return { topic, lag: lag.lag, inFlight: lag.inFlight, behindMs: behindMs(lag, nowMs) ?? null };
      }),
      queues: queues.map(queueJson),
      failures: cluster.failures,
    });
  }
  if (queues.length === 0) return await out.line(`${group} has not consumed anything yet.`);
  if (given.queues) {
    await out.table(queueTable(queues, nowMs));
  } else {
    await out.table({
      columns: [
        { head: "TOPIC", isFlexible: true },
        { head: "LAG", isNumber: true },
        { head: "IN-FLIGHT", isNumber: true },
        { head: "BEHIND", isNumber: true },
      ],
      rows: [...topics].map((
        [topic, lag],
      ) => [topic, lag.lag, lag.inFlight, behindCell(behindMs(lag, nowMs))]),
    });
  }
  const summary = `${counted(total.lag, "message")} behind, ${formatRate(outPerSecond)} per second consumed`;
  await out.line(out.colour(summary, "dim"));
}

export function queueJson([queue, offsets]: QueueProgress) {
  const { lag, inFlight, lastConsumedMs } = lagOf(offsets);
  return {
    topic: queue.topic,
    broker: queue.brokerName,
    queueId: queue.queueId,
    brokerOffset: offsets.brokerOffset,
    consumerOffset: offsets.consumerOffset,
    lag,
    inFlight,
    lastConsumedMs,
  };
}

/** A group's consumer offset and lag per queue. */
export function queueTable(queues: readonly QueueProgress[], nowMs: number): Table {
  return {
    columns: [
      { head: "TOPIC", isFlexible: true },
      { head: "BROKER", isFlexible: true },
      { head: "QUEUE", isNumber: true },
      { head: "POSITION", isNumber: true },
      { head: "END", isNumber: true },
      { head: "LAG", isNumber: true },
      { head: "LAST", isNumber: true, isOptional: true },
    ],
    rows: queues.map(([queue, offsets]) => [
      queue.topic,
      queue.brokerName,
      queue.queueId,
      offsets.consumerOffset,
      offsets.brokerOffset,
      lagOf(offsets).lag,
      formatAge(offsets.lastTimestamp, nowMs),
    ]),
  };
}
