// SPDX-License-Identifier: Apache-2.0
import { brokerConfig } from "../../client/admin/brokers.ts";
import { onlineGroup } from "../../client/admin/groups.ts";
import {
  consumeStats,
  maxOffset,
  minOffset,
  offsetByTime,
  resetOffset,
  writeOffset,
} from "../../client/admin/offsets.ts";
import { UsageError } from "../../base/usage_error.ts";
import { counted } from "../command/text.ts";
import { parseMoment } from "../command/time_text.ts";
import { type Broker, type Cluster, inParallel, requireMasters } from "../../client/admin/cluster.ts";
import {
  adminCommand,
  brokerOptions,
  type Context,
  groupOperand,
  numberOption,
  topicOperand,
  yesOption,
} from "./command.ts";
import { confirm } from "../command/confirm.ts";
import { oneGroup } from "../../client/admin/group_facts.ts";
import { parseSettings } from "../command/settings.ts";
import { byName } from "../../client/admin/names.ts";
import { oneTopic } from "../../client/admin/topic_facts.ts";

const options = {
  ...brokerOptions,
  to: {
    value: "TARGET",
    help:
      "earliest, latest, a time (2h for two hours ago, 04:30, 2026-11-21T04:30,\n@ms since 1970), or an offset",
  },
  queue: { short: "q", value: "QUEUE", help: "Only this queue" },
  "dry-run": { help: "Show the new offsets without applying them" },
  ...yesOption,
} as const;

export const offsetResetCommand = adminCommand({
  name: "reset",
  summary: "Reset a group's consumer offsets in a topic",
  help: "Shows the new offsets before asking to confirm. On 5.x brokers (with useServerSideResetOffset, " +
    "the default) consumers can stay connected. Apache 4.9 can reset connected consumers only by time " +
    "and for a whole topic; for anything else, stop them first.",
  operands: [groupOperand, topicOperand],
  options,
  examples: [
    ["offset reset billing orders --to 2h", "Replay the last two hours"],
    ["offset reset billing orders --to latest --dry-run", "Show how many messages would be skipped"],
    ["offset reset billing orders --to 1207 --queue 3 -b broker-a", "Set the offset of one queue"],
  ],
  json: `{"group", "topic", "isDryRun", "queues": [{"broker", "queueId", "from", "to"}], "failures"}`,
  run: reset,
});

type Target = { readonly timeMs: number } | { readonly offset: number } | "earliest" | "latest";

interface Move {
  readonly broker: Broker;
  readonly queueId: number;
  readonly from: number;
  readonly to: number;
}

async function reset(context: Context<typeof options>): Promise<void> {
  const { cluster, given, operands, out, surroundings } = context;
  const [group, topic] = operands;
  if (given.to === undefined) throw new UsageError("--to is required.");
  const target = parseTarget(given.to, Date.now());
  const wanted = given.queue === undefined ? undefined : numberOption("--queue", given.queue, 0);
  await oneGroup(cluster, group, given);
  const { configs } = await oneTopic(cluster, topic, given);
  const queues = configs.flatMap(([broker, { readQueueNums }]) => {
    const ids = Array.from({ length: readQueueNums }, (_, queueId) => queueId);
    return ids.filter((id) => wanted === undefined || id === wanted).map((queueId) => ({ broker, queueId }));
  });
  if (queues.length === 0) throw new UsageError(`${topic} has no readable queue ${wanted}.`);
  const moves = await planOf(cluster, group, topic, queues, target);
  const isDryRun = given["dry-run"];
  const json = { group, topic, isDryRun, queues: moves.map(moveJson) };
  if (!out.isJson && moves.length > 0) await showPlan(context, moves);
  // The plan is empty if no broker could resolve the target; `failures` has the reasons.
  if (isDryRun || moves.length === 0) {
    if (out.isJson) await out.json({ ...json, failures: cluster.failures });
    return;
  }
  requireMasters(moves.map(({ broker }) => broker));
  await confirm(surroundings, given.yes, `Reset the offsets of ${group} in ${topic}`);
  const brokers = [...new Set(moves.map(({ broker }) => broker))];
  await cluster.each(brokers, (broker) => {
    const ofBroker = moves.filter((move) => move.broker === broker);
    return move(broker, group, topic, ofBroker, wanted === undefined ? target : undefined);
  });
  if (out.isJson) return await out.json({ ...json, failures: cluster.failures });
  await out.line(`Reset the offsets of ${group} in ${topic}.`);
}

function parseTarget(text: string, nowMs: number): Target {
  if (text === "earliest" || text === "latest") return text;
  if (text === "now") return "latest";
  if (/^[0-9]+$/.test(text)) return { offset: numberOption("--to", text, 0) };
  const timeMs = parseMoment(text, nowMs);
  if (timeMs === undefined) {
    throw new UsageError(
      `--to takes earliest, latest, a time, a duration such as 2h or an offset, not ${text}.`,
    );
  }
  return { timeMs };
}

async function planOf(
  cluster: Cluster,
  group: string,
  topic: string,
  queues: readonly { broker: Broker; queueId: number }[],
  target: Target,
): Promise<Move[]> {
  const brokers = [...new Set(queues.map(({ broker }) => broker))];
  const offsets = new Map<string, number>();
  for (
    const [broker, { offsetTable }] of await cluster.each(brokers, (one) => consumeStats(one, group, topic))
  ) {
    for (const [{ queueId }, { consumerOffset }] of offsetTable) {
      offsets.set(`${broker.name}/${queueId}`, consumerOffset);
    }
  }
  const moves = await inParallel(queues, ({ broker, queueId }) =>
    cluster.attempt(broker, async () => {
      const to = await offsetAt(broker, topic, queueId, target);
      return { broker, queueId, from: offsets.get(`${broker.name}/${queueId}`) ?? 0, to };
    }));
  return moves.filter((move) => move !== undefined)
    .sort((a, b) => byName(a.broker.name, b.broker.name) || a.queueId - b.queueId);
}

async function offsetAt(broker: Broker, topic: string, queueId: number, target: Target): Promise<number> {
  if (target === "earliest") return await minOffset(broker, topic, queueId);
  if (target === "latest") return await maxOffset(broker, topic, queueId);
  if ("timeMs" in target) return await offsetByTime(broker, topic, queueId, target.timeMs);
  const min = await minOffset(broker, topic, queueId);
  const max = await maxOffset(broker, topic, queueId);
  if (target.offset >= min && target.offset <= max) return target.offset;
  throw new Error(`queue ${queueId} of ${topic} has the offsets ${min} to ${max}, not ${target.offset}`);
}

function moveJson({ broker, queueId, from, to }: Move) {
  return { broker: broker.name, queueId, from, to };
}

async function showPlan({ out }: Context<typeof options>, moves: readonly Move[]): Promise<void> {
  await out.table({
    columns: [
      { head: "BROKER", isFlexible: true },
      { head: "QUEUE", isNumber: true },
      { head: "FROM", isNumber: true },
      { head: "TO", isNumber: true },
      { head: "CHANGE", isNumber: true },
    ],
    rows: moves.map(({ broker, queueId, from, to }) => {
      return [broker.name, queueId, from, to, to === from ? "-" : to > from ? `+${to - from}` : to - from];
    }),
  });
  const again = moves.reduce((sum, { from, to }) => sum + Math.max(0, from - to), 0);
  const skipped = moves.reduce((sum, { from, to }) => sum + Math.max(0, to - from), 0);
  await out.line(out.colour(`${counted(again, "message")} to replay, ${skipped} to skip`, "dim"));
}

/** @param target applies to the whole topic; undefined if only some queues are reset */
async function move(
  broker: Broker,
  group: string,
  topic: string,
  moves: readonly Move[],
  target: Target | undefined,
): Promise<void> {
  if (parseSettings(await brokerConfig(broker)).get("useServerSideResetOffset") === "true") {
    for (const { queueId, to } of moves) {
      await resetOffset(broker, { topic, group, queueId, offset: to, timestamp: -1, isForce: true });
    }
    return;
  }
  // These brokers reset whole topics by time, and ignore a queue or offset in the request.
  if (await onlineGroup(broker, group) === undefined) {
    for (const { queueId, to } of moves) await writeOffset(broker, { group, topic, queueId, offset: to });
    return;
  }
  const timestamp = target === undefined ? undefined : timestampOf(target);
  if (timestamp === undefined) {
    throw new Error(
      "this broker can reset connected consumers only by time and in all queues; stop them first, or " +
        "use --to with a time",
    );
  }
  await resetOffset(broker, { topic, group, queueId: -1, offset: -1, timestamp, isForce: true });
}

/** -1 means the end of the queue. */
function timestampOf(target: Target): number | undefined {
  if (target === "earliest") return 0;
  if (target === "latest") return -1;
  return "timeMs" in target ? target.timeMs : undefined;
}
