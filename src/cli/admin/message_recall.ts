// SPDX-License-Identifier: Apache-2.0
import { adminCommand, topicOperand } from "./command.ts";
import { applyRecall, previewRecall } from "../../client/admin/message_sending.ts";

export const messageRecallCommand = adminCommand({
  name: "recall",
  summary: "Cancel a timed message before it is delivered",
  help: "Requires recallMessageEnable=true on the broker. Success means that the recall is stored; a " +
    "message that was just delivered stays delivered.",
  operands: [topicOperand, { name: "HANDLE" }],
  examples: [[
    "message recall orders djEgb3JkZXJzIGJyb2tlci1hIDE3OTUyNjQyMDA1MTYgQUJD",
    "Use the handle printed by `rmq message send`",
  ]],
  json: `{"topic", "broker", "handle"}`,
  async run({ cluster, operands, out }) {
    const [topic, handle] = operands;
    const recall = await previewRecall(cluster, topic, handle);
    await applyRecall(cluster, recall);
    if (out.isJson) return await out.json(recall);
    await out.line(`${recall.broker} will not deliver it.`);
  },
});
