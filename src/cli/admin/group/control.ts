// SPDX-License-Identifier: Apache-2.0
/** The commands that stop and free a group. */
import { UsageError } from "../../../base/usage_error.ts";
import { brokerNames } from "../../../admin/cluster.ts";
import { applyGroupChange, previewGroupPause } from "../../../admin/groups/group_changes.ts";
import { applySkip, previewSkip, type SkipPlace, skipRemark } from "../../../admin/groups/group_skip.ts";
import { confirm } from "../../command/confirm.ts";
import { counted, listed } from "../../command/text.ts";
import { groupReachRemark } from "../catalog_reach.ts";
import {
  adminCommand,
  brokerOptions,
  groupOperand,
  numberOption,
  topicOperand,
  yesOption,
} from "../command.ts";

function switchCommand(name: "pause" | "resume", summary: string, help: string, effect: string) {
  return adminCommand({
    name,
    summary,
    help,
    operands: [groupOperand],
    options: brokerOptions,
    examples: [[`group ${name} billing`, effect]],
    json: `{"group", "isPaused", "brokers": [names], "failures"}`,
    async run({ cluster, given, operands: [group], out }) {
      const isPaused = name === "pause";
      const change = await previewGroupPause(cluster, group, isPaused, given);
      const brokers = brokerNames(await applyGroupChange(cluster, change));
      if (out.isJson) return await out.json({ group, isPaused, brokers, failures: cluster.failures });
      const remark = await groupReachRemark(cluster, given, change);
      await out.line(`${isPaused ? "Paused" : "Resumed"} ${group} on ${listed(brokers)}.${remark}`);
    },
  });
}

const pause = switchCommand(
  "pause",
  "Stop delivering messages to a group",
  "Consumers stay connected, and can finish what they have fetched. RocketMQ clients get errors until the group " +
    "is resumed. The group of a JMS queue is JMS_queue; that of an MQTT client or share is MQTT_name.",
  "Hold messages back while a database is down",
);

const resume = switchCommand(
  "resume",
  "Deliver messages to a paused group again",
  "The group goes on where it has stopped.",
  "Undo `rmq group pause`",
);

const skip = adminCommand({
  name: "skip",
  summary: "Skip the message that holds a group up",
  help: "Without TOPIC, QUEUE and OFFSET, skips the message that `rmq group show` names. Other groups and " +
    "other messages are not affected, except that a group that pulls gets again what it has fetched after the " +
    "message. A consumer that has the message may still process it; an MQTT client that has it is " +
    "disconnected. Not supported by Apache brokers.",
  operands: [
    groupOperand,
    { ...topicOperand, isOptional: true },
    { name: "QUEUE", isOptional: true },
    { name: "OFFSET", isOptional: true },
  ],
  options: {
    ...brokerOptions,
    "dead-letter": { help: "Keep the message as a dead letter, which can be resent" },
    ...yesOption,
  },
  examples: [
    ["group skip billing --dead-letter", "Put the blocking message aside"],
    ["group skip billing orders 3 1207 -b broker-a", "Skip the message at offset 1207 of queue 3 for good"],
  ],
  json: `{"group", "topic", "broker", "queueId", "offset", "isDeadLetter", "repeatedCount", "remark",
  "failures"}`,
  async run({ cluster, given, operands: [group, ...place], out, surroundings }) {
    const plan = await previewSkip(cluster, group, placeOf(place), {
      ...given,
      isDeadLetter: given["dead-letter"],
    });
    const { topic, broker: { name: broker }, queueId, offset, isDeadLetter, repeatedCount } = plan;
    const what = `message ${offset} of ${topic} ${broker}/${queueId} for ${group}`;
    const repeats = repeatedCount > 0 ? `, which gets ${counted(repeatedCount, "later message")} again` : "";
    await confirm(surroundings, given.yes, `${isDeadLetter ? "Dead-letter" : "Skip"} ${what}${repeats}`);
    await applySkip(plan);
    const [remark] = skipRemark(plan) ?? [];
    if (out.isJson) {
      const place = { group, topic, broker, queueId, offset };
      return await out.json({
        ...place,
        isDeadLetter,
        repeatedCount,
        remark: remark ?? null,
        failures: cluster.failures,
      });
    }
    await out.line(`${isDeadLetter ? "Dead-lettered" : "Skipped"} ${what}.`);
    if (remark !== undefined) await out.line(remark);
  },
});

/** @throws UsageError */
function placeOf([topic, queue, offset]: readonly string[]): SkipPlace | undefined {
  if (topic === undefined) return undefined;
  if (offset === undefined) throw new UsageError("TOPIC needs QUEUE and OFFSET.");
  return { topic, queueId: numberOption("QUEUE", queue, 0), offset: numberOption("OFFSET", offset, 0) };
}

export const groupControlCommands = [pause, resume, skip];
