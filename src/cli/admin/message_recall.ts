// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { Producer } from "../../client/producer.ts";
import { UsageError } from "../../base/usage_error.ts";
import { adminCommand, topicOperand } from "./command.ts";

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
    const brokerName = brokerOf(handle);
    await cluster.info();
    const producer = new Producer(cluster.producerOptions);
    try {
      await producer.recall(topic, { brokerName, recallHandle: handle });
    } finally {
      producer.stop();
    }
    if (out.isJson) return await out.json({ topic, broker: brokerName, handle });
    await out.line(`${brokerName} will not deliver it.`);
  },
});

/** A handle is `v1 TOPIC BROKER TIME ID` in Base64. [RMQ RecallMessageHandle] */
function brokerOf(handle: string): string {
  const [version, , broker] = Buffer.from(handle, "base64url").toString().split(" ");
  if (version !== "v1" || !broker) throw new UsageError(`invalid recall handle "${handle}".`);
  return broker;
}
