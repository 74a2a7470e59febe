// SPDX-License-Identifier: Apache-2.0
import { adminCommand, topicOperand } from "../command.ts";
import { finishMoves } from "../../../admin/topics/static_topics.ts";

export const finishMoveCommand = adminCommand({
  name: "finish-move",
  summary: "Complete an interrupted move of a static topic's queues",
  help:
    "For use after mqadmin remappingStaticTopic has failed half-way. Makes the queues that had begun to " +
    "move readable on their new brokers. All masters must be running.",
  operands: [topicOperand],
  examples: [["topic finish-move orders", "Complete the move, if there is one"]],
  json: `{"topic", "moved": [{"queueId", "broker", "offset"}]}`,
  async run({ cluster, operands: [topic], out }) {
    const moved = await finishMoves(cluster, topic);
    if (out.isJson) return await out.json({ topic, moved });
    for (const { queueId, broker, offset } of moved) {
      await out.line(`Queue ${queueId} of ${topic} continues on ${broker} at offset ${offset}.`);
    }
    if (moved.length === 0) await out.line(`No queue of ${topic} is waiting for a move.`);
  },
});
