// SPDX-License-Identifier: Apache-2.0
import { adminCommand, topicOperand } from "../command.ts";
import { applyRecall, previewRecall, previewRecallById } from "../../../admin/messages/message_sending.ts";

export const messageRecallCommand = adminCommand({
  name: "recall",
  summary: "Cancel a timed message before it is delivered",
  help:
    "Name the message by its ID or key, or by TOPIC and the recall handle of its send; Apache brokers need " +
    "the handle. Requires recallMessageEnable=true on the broker. A message with a delay level can't be recalled. " +
    "Success means that the recall is stored; a message that was just delivered stays delivered.",
  operands: [{ ...topicOperand, isOptional: true }, { name: "ID|HANDLE" }],
  examples: [["message recall AC11000200012A139A5C8E3B7F8C0000", "Recall a message by its ID"], [
    "message recall orders djEgb3JkZXJzIGJyb2tlci1hIDE3OTUyNjQyMDA1MTYgQUJD",
    "Use the handle printed by `rmq message send`",
  ]],
  json: `{"topic", "broker", "handle"}`,
  async run({ cluster, operands, out }) {
    const [name, topic] = operands.toReversed();
    const recall = topic === undefined
      ? await previewRecallById(cluster, name)
      : await previewRecall(cluster, topic, name);
    await applyRecall(cluster, recall);
    if (out.isJson) return await out.json(recall);
    await out.line(`${recall.broker} will not deliver it.`);
  },
});
