// SPDX-License-Identifier: Apache-2.0
import type { ConsumerRunningInfo } from "../../../protocol/bodies/consumer_running_info.ts";
import { adminCommand, brokerOptions, type Context, groupOperand } from "../command.ts";
import { printable } from "../../../base/text/printable.ts";
import { byQueue } from "../../../admin/names.ts";
import { formatAge, formatRate } from "../../command/text.ts";
import { memberStatus } from "../../../admin/groups/group_client.ts";

const options = {
  ...brokerOptions,
  threads: { help: "Include thread stack traces" },
} as const;

export const groupClientCommand = adminCommand({
  name: "client",
  summary: "Show the queues, latency and failures of one consumer",
  help: "The broker queries the consumer. CLIENT is an ID from `rmq group members`, and is optional if " +
    "the group has only one consumer.",
  operands: [groupOperand, { name: "CLIENT", isOptional: true }],
  options,
  examples: [
    ["group client billing", "Inspect the group's only consumer"],
    ["group client billing 10.0.0.7@4242#1 --threads", "Find out where a consumer is stuck"],
  ],
  json: `{"group", "clientId", "properties": {name: text},
 "queues": [{"topic", "broker", "queueId", "commitOffset", "cachedMessages", "isLocked",
  "isDropped", "lastPullMs", "lastConsumeMs"}],
 "topics": [{"topic", "pullMs", "consumeMs", "pulledPerSecond", "consumedPerSecond",
  "failedPerSecond", "failed"}], "jstack", "failures"}`,
  async run(context) {
    const { cluster, given, operands, out } = context;
    const [group, wanted] = operands;
    const { clientId, info } = await memberStatus(cluster, group, wanted, given);
    if (out.isJson) return await out.json({ group, clientId, ...factsOf(info), failures: cluster.failures });
    await show(context, clientId, info);
  },
});

function factsOf({ properties, queues, statuses, jstack }: ConsumerRunningInfo) {
  return {
    properties: Object.fromEntries([...properties].sort()),
    queues: [...queues].sort(byQueue).map(([{ topic, brokerName, queueId }, info]) => {
      return { topic, broker: brokerName, queueId, ...info };
    }),
    topics: [...statuses].map(([topic, status]) => ({ topic, ...status })),
    jstack: jstack ?? null,
  };
}

async function show(
  { out }: Context<typeof options>,
  clientId: string,
  { properties, queues, statuses, jstack }: ConsumerRunningInfo,
): Promise<void> {
  const nowMs = Date.now();
  await out.facts([
    ["Client", clientId],
    ["Version", properties.get("PROP_CLIENT_VERSION")],
    ["Started", startedText(properties.get("PROP_CONSUMER_START_TIMESTAMP"), nowMs)],
    ["Threads", properties.get("PROP_THREADPOOL_CORE_SIZE")],
    ["In order", properties.get("PROP_CONSUMEORDERLY")],
  ]);
  await out.line();
  await out.table({
    columns: [
      { head: "TOPIC", isFlexible: true },
      { head: "BROKER", isFlexible: true },
      { head: "QUEUE", isNumber: true },
      { head: "POSITION", isNumber: true },
      { head: "CACHED", isNumber: true },
      { head: "PULLED", isNumber: true },
      { head: "CONSUMED", isNumber: true },
    ],
    rows: [...queues].sort(byQueue).map(([queue, info]) => [
      queue.topic,
      queue.brokerName,
      queue.queueId,
      info.commitOffset,
      info.cachedMessages,
      formatAge(info.lastPullMs, nowMs),
      formatAge(info.lastConsumeMs, nowMs),
    ]),
  });
  await out.line();
  await out.table({
    columns: [
      { head: "TOPIC", isFlexible: true },
      { head: "PULL-MS", isNumber: true },
      { head: "CONSUME-MS", isNumber: true },
      { head: "OK/S", isNumber: true },
      { head: "FAILED/S", isNumber: true },
      { head: "FAILED-1H", isNumber: true },
    ],
    rows: [...statuses].map(([topic, status]) => [
      topic,
      formatRate(status.pullMs),
      formatRate(status.consumeMs),
      formatRate(status.consumedPerSecond),
      status.failedPerSecond > 0 ? { text: formatRate(status.failedPerSecond), colour: "red" } : "0",
      status.failed,
    ]),
  });
  if (jstack !== undefined) await out.line(`\n${jstack.split("\n").map(printable).join("\n")}`);
}

function startedText(text: string | undefined, nowMs: number): string | undefined {
  return text === undefined ? undefined : `${formatAge(Number(text), nowMs)} ago`;
}
