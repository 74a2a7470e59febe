// SPDX-License-Identifier: Apache-2.0
import { inParallel } from "../../../base/loop/in_parallel.ts";
import { isBrokerGroup, isSystemGroup } from "../../../protocol/topic_name.ts";
import { counted, formatAge, formatDuration, formatRate } from "../../command/text.ts";
import type { Table } from "../../command/columns.ts";
import { adminCommand, brokerOptions, type Context } from "../command.ts";
import { behindMs, lagOf, membershipOf } from "../../../admin/groups/group_facts.ts";
import { groupProgress, lagOfAll, type QueueProgress } from "../../../admin/groups/group_progress.ts";
import { holdupOf, isHarmless } from "../../../admin/groups/group_holdup.ts";
import {
  type GroupStatus,
  groupStatus,
  lagOfStatus,
  statusesOn,
  unfinishedCount,
} from "../../../admin/groups/group_status.ts";
import { oldestText, showStatus, STATUS_JSON, statusJson } from "./status_text.ts";
import { UsageError } from "../../../base/usage_error.ts";

const options = {
  ...brokerOptions,
  topic: { short: "t", value: "TOPIC", help: "With GROUP, only this topic" },
  queues: { short: "q", help: "With GROUP, show one row per queue" },
  all: { short: "a", help: "Without GROUP, include groups that have no lag" },
} as const;

/** A group this far behind is highlighted. */
const HIGHLIGHT_MS = 300_000;

export const groupLagCommand = adminCommand({
  name: "lag",
  summary: "Show the lag of consumer groups",
  help:
    "BEHIND is the age of the oldest unfinished message; on Apache brokers, that of the last consumed one. " +
    "LAST is the age of a queue's last consumed message. Without GROUP, lists only groups that have lag or " +
    "retries, and of MQTT the shares and the connected sessions that are stuck. " +
    "OLDEST is the age of the oldest unacknowledged message; `rmq group show` explains the counts and HOLDUP.",
  operands: [{ name: "GROUP", isOptional: true, kind: "group" }],
  options,
  examples: [
    ["group lag", "List lagging groups, largest lag first"],
    ["group lag billing", "Show lag per topic; failed messages are in the retry topic"],
    ["group lag billing --queues", "Show lag per queue, to find a stuck one"],
  ],
  json: `without GROUP:
{"groups": [{"group", "members", "lag", "behindMs", "outPerSecond", STATUS}], "lag",
 "masterless": [names], "failures"}
with GROUP:
{"group", "lag", "inFlight", "outPerSecond", STATUS, "topics": [{"topic", "lag", "inFlight", "behindMs"}],
 "queues": [{"topic", "broker", "queueId", "brokerOffset", "consumerOffset", "lag",
  "inFlight", "lastConsumedMs"}], "masterless": [names], "failures"}
STATUS: ${STATUS_JSON}`,
  isListing: true,
  async run(context) {
    const { given, operands } = context;
    if (given.topic !== undefined && operands.length === 0) {
      throw new UsageError("a topic can be selected only with a group.");
    }
    const masterless = await context.cluster.masterless(given);
    await (operands.length === 0 ? allGroups : oneGroupOnly)(context, masterless);
  },
});

async function allGroups(
  { cluster, given, out }: Context<typeof options>,
  masterless: readonly string[],
): Promise<void> {
  const { brokers, lags: ofOffsets } = await lagOfAll(cluster, given);
  const statuses = new Map((await statusesOn(cluster, brokers)).map((status) => [status.group, status]));
  const ofMqtt = [...statuses.values()].filter(({ mode }) => mode === "mqtt").map((status) => {
    return { ...lagOfStatus(status), group: status.group, outPerSecond: 0 };
  });
  // A broker's own groups need no consumer: their offsets mark open transactions and the like.
  const lags = [...ofOffsets, ...ofMqtt].filter(({ group }) => !isBrokerGroup(group)).sort((a, b) =>
    b.lag - a.lag
  );
  const shown = lags.map((one) => ({ ...one, status: statuses.get(one.group) })).filter((
    { group, lag, status },
  ) => lag > 0 || (status && unfinishedCount(status) > 0) || (given.all && !isSystemGroup(group)));
  const total = lags.reduce((sum, { lag }) => sum + lag, 0);
  const nowMs = Date.now();
  const rows = await inParallel(shown, async (one) => {
    const members = one.status?.mode === "mqtt"
      ? one.status.memberCount
      : (await membershipOf(cluster, brokers, one.group)).members.length;
    return { ...one, members, behindMs: behindMs(one, nowMs) };
  });
  if (out.isJson) {
    const groups = rows.map(({ group, members, lag, behindMs, outPerSecond, status }) => {
      return {
        group,
        members,
        lag,
        behindMs: behindMs ?? null,
        outPerSecond,
        ...status && statusJson(status),
      };
    });
    return await out.json({ groups, lag: total, masterless, failures: cluster.failures });
  }
  if (rows.length === 0) {
    const none = lags.length === 0 ? "No group has consumed anything yet." : "No group is behind.";
    return await out.line(cluster.nothing(none, "a group is behind"));
  }
  await out.table({
    columns: [
      { head: "GROUP", isFlexible: true },
      { head: "MEMBERS", isNumber: true },
      { head: "LAG", isNumber: true },
      { head: "BEHIND", isNumber: true },
      { head: "OUT/S", isNumber: true },
      ...["READY", "UNACKED", "RETRYING", "DEAD", "OLDEST"].map((head) => {
        return { head, isNumber: true, isOptional: true } as const;
      }),
      { head: "HOLDUP" },
    ],
    rows: rows.map(({ group, members, lag, behindMs, outPerSecond, status }) => [
      group,
      members === 0 && lag > 0 ? { text: "0", colour: "red" } : members,
      lag,
      behindCell(behindMs),
      status?.mode === "mqtt" ? "-" : formatRate(outPerSecond),
      ...statusCells(status),
    ]),
  });
}

function statusCells(status: GroupStatus | undefined) {
  if (status === undefined) return ["-", "-", "-", "-", "-", "-"];
  const { ready, unacknowledged, retrying, dead } = status;
  const { code } = holdupOf(status);
  const holdup = isHarmless(code) ? "-" : { text: code, colour: "yellow" } as const;
  return [ready, unacknowledged, retrying, dead, oldestText(status), holdup];
}

export function behindCell(ms: number | undefined) {
  const text = formatDuration(ms);
  return ms !== undefined && ms >= HIGHLIGHT_MS ? { text, colour: "yellow" } as const : text;
}

async function oneGroupOnly(
  { cluster, given, operands, out }: Context<typeof options>,
  masterless: readonly string[],
): Promise<void> {
  const [group] = operands;
  const status = await groupStatus(cluster, group, given);
  const { queues, topics, total, outPerSecond } = status.mode === "mqtt"
    ? mqttProgress(status)
    : await groupProgress(cluster, group, given);
  const nowMs = Date.now();
  if (out.isJson) {
    return await out.json({
      group,
      lag: total.lag,
      inFlight: total.inFlight,
      outPerSecond,
      ...statusJson(status),
      topics: [...topics].map(([topic, lag]) => {
        return { topic, lag: lag.lag, inFlight: lag.inFlight, behindMs: behindMs(lag, nowMs) ?? null };
      }),
      queues: queues.map(queueJson),
      masterless,
      failures: cluster.failures,
    });
  }
  if (queues.length === 0 && (unfinishedCount(status) > 0 || status.mode === "mqtt")) {
    return await showStatus(out, status);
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
  await out.line();
  await showStatus(out, status);
}

/** An MQTT session follows the log, and has no offsets in queues. */
function mqttProgress(status: GroupStatus): Awaited<ReturnType<typeof groupProgress>> {
  const total = { lag: unfinishedCount(status), inFlight: status.unacknowledged, lastConsumedMs: 0 };
  return { queues: [], topics: new Map(), total, outPerSecond: 0 };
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
