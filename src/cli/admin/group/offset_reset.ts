// SPDX-License-Identifier: Apache-2.0
import { UsageError } from "../../../base/usage_error.ts";
import { counted } from "../../command/text.ts";
import { parseMoment } from "../../../base/text/time_text.ts";
import { requireMasters } from "../../../admin/cluster.ts";
import {
  adminCommand,
  brokerOptions,
  type Context,
  groupOperand,
  numberOption,
  topicOperand,
  yesOption,
} from "../command.ts";
import { confirm } from "../../command/confirm.ts";
import {
  applyOffsetReset,
  type Move,
  type OffsetReset,
  previewOffsetReset,
  type Target,
} from "../../../admin/groups/offset_changes.ts";

const options = {
  ...brokerOptions,
  to: {
    value: "TARGET",
    help:
      "earliest, latest, a time (2h for two hours ago, 04:30, 2026-11-21T04:30,\n@ms since 1970), or an offset",
  },
  queue: { short: "q", value: "QUEUE", help: "Only this queue" },
  logical: { help: "--queue and an offset are a static topic's logical numbers, as Java clients see them" },
  "dry-run": { help: "Show the new offsets without applying them" },
  "rewind-only": { help: "Never move an offset forward, so that no message is skipped" },
  ...yesOption,
} as const;

export const offsetResetCommand = adminCommand({
  name: "reset",
  summary: "Reset a group's consumer offsets in a topic",
  help: "Shows the new offsets before asking to confirm. On 5.x brokers (with useServerSideResetOffset, " +
    "the default) consumers can stay connected. Apache 4.9 can reset connected consumers only by time " +
    "and for a whole topic; for anything else, stop them first. Retries stay, " +
    "unless all queues go to latest; resent dead letters always do.",
  operands: [groupOperand, topicOperand],
  options,
  examples: [
    ["offset reset billing orders --to 2h", "Replay the last two hours"],
    ["offset reset billing orders --to latest --dry-run", "Show how many messages would be skipped"],
    ["offset reset billing orders --to 1207 --queue 3 -b broker-a", "Set the offset of one queue"],
  ],
  json: `{"group", "topic", "isDryRun", "queues": [{"broker", "queueId", "from", "to"}],
  "replayed", "skipped", "skippedRetries", "failures"}`,
  run: reset,
});

async function reset(context: Context<typeof options>): Promise<void> {
  const { cluster, given, operands, out, surroundings } = context;
  const [group, topic] = operands;
  if (given.to === undefined) throw new UsageError("--to is required.");
  const target = parseTarget(given.to, Date.now());
  const queueId = numberOption("--queue", given.queue, undefined);
  if (given.logical && (queueId === undefined || given.broker !== undefined)) {
    throw new UsageError("--logical needs --queue, and takes no --broker: a logical queue can span brokers.");
  }
  const request = {
    group,
    topic,
    target,
    queueId,
    isLogical: given.logical,
    isRewindOnly: given["rewind-only"],
  };
  const plan = await previewOffsetReset(cluster, request, given);
  const { moves, replayed, skipped, skippedRetries } = plan;
  const isDryRun = given["dry-run"];
  const json = { group, topic, isDryRun, queues: moves.map(moveJson), replayed, skipped, skippedRetries };
  if (!out.isJson && moves.length > 0) await showPlan(context, plan);
  // The plan is empty if no broker could resolve the target; `failures` has the reasons.
  if (isDryRun || moves.length === 0) {
    if (out.isJson) await out.json({ ...json, failures: cluster.failures });
    return;
  }
  requireMasters(moves.map(({ broker }) => broker));
  await confirm(surroundings, given.yes, `Reset the offsets of ${group} in ${topic}`);
  await applyOffsetReset(cluster, plan);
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

function moveJson({ broker, queueId, from, to }: Move) {
  return { broker: broker.name, queueId, from, to };
}

async function showPlan(
  { out }: Context<typeof options>,
  { moves, replayed, skipped, skippedRetries }: OffsetReset,
): Promise<void> {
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
  const retries = skippedRetries > 0 ? `, including ${skippedRetries} in retry topics` : "";
  await out.line(
    out.colour(`${counted(replayed, "message")} to replay, ${skipped} to skip${retries}`, "dim"),
  );
}
