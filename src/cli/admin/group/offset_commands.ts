// SPDX-License-Identifier: Apache-2.0
import { brokerNames } from "../../../admin/cluster.ts";
import { adminCommand, brokerOptions, groupOperand, yesOption } from "../command.ts";
import { confirm } from "../../command/confirm.ts";
import { queueJson, queueTable } from "./lag.ts";
import { offsetResetCommand } from "./offset_reset.ts";
import { listed } from "../../command/text.ts";
import { groupProgress } from "../../../admin/groups/group_progress.ts";
import { applyOffsetClone, previewOffsetClone } from "../../../admin/groups/offset_changes.ts";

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

export const offsetCommands = [show, offsetResetCommand, clone];
