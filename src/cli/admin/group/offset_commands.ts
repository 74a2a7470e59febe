// SPDX-License-Identifier: Apache-2.0
import { brokerNames } from "../../../admin/cluster.ts";
import { adminCommand, brokerOptions, groupOperand, topicOperand, yesOption } from "../command.ts";
import { confirm } from "../../command/confirm.ts";
import { queueJson, queueTable } from "./lag.ts";
import { offsetResetCommand } from "./offset_reset.ts";
import { listed } from "../../command/text.ts";
import { groupProgress } from "../../../admin/groups/group_progress.ts";
import { applyOffsetClone, previewOffsetClone } from "../../../admin/groups/offset_changes.ts";
import { deleteOffsets, mastersToChange } from "../../../admin/topics/topic_storage.ts";

const show = adminCommand({
  name: "show",
  summary: "Show a group's consumer offset in each queue",
  operands: [groupOperand, { name: "TOPIC", isOptional: true, kind: "topic" }],
  options: brokerOptions,
  examples: [
    ["offset show billing", "Show all topics that the group consumes"],
    ["offset show billing orders", "Show one topic"],
  ],
  json:
    `{"group", "queues": [{"topic", "broker", "queueId", "brokerOffset", "consumerOffset", "lag", "inFlight",
  "lastConsumedMs"}], "masterless": [names], "failures"}`,
  async run(context) {
    const { cluster, given, operands, out } = context;
    const masterless = await cluster.masterless(given);
    const [group, topic] = operands;
    const { queues } = await groupProgress(cluster, group, { ...given, topic });
    if (out.isJson) {
      return await out.json({ group, queues: queues.map(queueJson), masterless, failures: cluster.failures });
    }
    if (queues.length === 0) {
      const where = operands[1] === undefined ? "anything" : `anything from ${operands[1]}`;
      return await out.line(`${group} has not consumed ${where} yet.`);
    }
    await out.table(queueTable(queues, Date.now()));
  },
});

const clone = adminCommand({
  name: "clone",
  summary: "Copy consumer offsets from one group to another",
  help:
    "Stop the consumers of TO first, or they will overwrite the copied offsets. On rmq's brokers, TO also " +
    "gets the retries that FROM has not finished.",
  operands: [
    { name: "FROM", kind: "group" },
    { name: "TO", kind: "group" },
    { name: "TOPIC", isOptional: true, kind: "topic" },
  ],
  options: { ...brokerOptions, ...yesOption },
  examples: [["offset clone billing billing-v2", "Start billing-v2 at the offsets of billing"]],
  json: `{"from", "to", "topic", "brokers": [names], "failures"}`,
  async run({ cluster, given, operands, out, surroundings }) {
    const [from, to, topic] = operands;
    const plan = await previewOffsetClone(cluster, { from, to, topic }, given);
    await confirm(
      surroundings,
      given.yes,
      `Copy the offsets of ${from} in ${topic ?? "all topics"} to ${to}`,
    );
    const brokers = brokerNames(await applyOffsetClone(cluster, plan));
    if (out.isJson) {
      return await out.json({ from, to, topic: topic ?? null, brokers, failures: cluster.failures });
    }
    await out.line(`Copied the offsets of ${from} to ${to} on ${listed(brokers)}.`);
  },
});

const remove = adminCommand({
  name: "delete",
  summary: "Delete a group's offsets in a topic that it has stopped reading",
  help:
    "Brokers then keep none of the topic's messages for this group. If it returns, it starts like a new group.",
  operands: [groupOperand, topicOperand],
  options: { ...brokerOptions, ...yesOption },
  examples: [["offset delete billing orders", "Stop keeping orders for billing"]],
  json: `{"group", "topic", "brokers": [names], "failures"}`,
  async run({ cluster, given, operands: [group, topic], out, surroundings }) {
    const masters = await mastersToChange(cluster, topic, given);
    await confirm(
      surroundings,
      given.yes,
      `Delete the offsets of ${group} in ${topic}, and give up its backlog there`,
    );
    const brokers = (await deleteOffsets(cluster, masters, group, topic)).map(({ name }) => name);
    if (brokers.length === 0) {
      throw new Error(
        cluster.nothing(`${group} has no offsets in ${topic}.`, `${group} has offsets in ${topic}`),
      );
    }
    if (out.isJson) return await out.json({ group, topic, brokers, failures: cluster.failures });
    await out.line(`Deleted the offsets of ${group} in ${topic} on ${listed(brokers)}.`);
  },
});

export const offsetCommands = [show, offsetResetCommand, clone, remove];
