// SPDX-License-Identifier: Apache-2.0
import { applySpread, previewSpread } from "../../../admin/topics/topic_spread.ts";
import { confirm } from "../../command/confirm.ts";
import { counted } from "../../command/text.ts";
import { adminCommand, FAILURES, topicOperand, yesOption } from "../command.ts";

const ORDER_WARNING =
  "More queues move keys. A producer that chooses the queue by key then sends some keys elsewhere, " +
  "where their messages can overtake those that still wait.";

export const spreadCommand = adminCommand({
  name: "spread",
  summary: "Give a broker set queues of the topics that it lacks",
  help: `${ORDER_WARNING} FIFO, lite, ordered, static, compacted and deduplicated topics are skipped. ` +
    "Consumer groups start at the first message of the new queues.",
  operands: [{ name: "SET", kind: "broker" }, { ...topicOperand, isOptional: true, isRepeated: true }],
  options: yesOption,
  examples: [
    ["topic spread broker-c", "Show the topics that a new set would get, then ask to confirm"],
    ["topic spread broker-c clicks --yes", "Spread one topic without a prompt"],
  ],
  json: `{"broker", "added": [topics], "skipped": [{"topic", "reason"}], ${FAILURES}}`,
  async run({ cluster, given, operands: [set, ...topics], out, surroundings }) {
    const spread = await previewSpread(cluster, set, topics);
    const { target: { name: broker }, skipped } = spread;
    const rows = [
      ...spread.added.map((
        { config },
      ) => [config.topicName, `add ${counted(config.writeQueueNums, "queue")}`]),
      ...skipped.map(({ topic, reason }) => [topic, `skip: ${reason}`]),
    ];
    if (!out.isJson && rows.length > 0) {
      await out.table({ columns: [{ head: "TOPIC" }, { head: "CHANGE" }], rows });
    }
    if (spread.added.length > 0) {
      if (!out.isJson) await out.line(ORDER_WARNING);
      await confirm(surroundings, given.yes, `Spread ${counted(spread.added.length, "topic")} to ${broker}`);
    }
    const added = await applySpread(cluster, spread);
    if (out.isJson) await out.json({ broker, added, skipped, failures: cluster.failures });
    else await out.line(`Spread ${counted(added.length, "topic")} to ${broker}.`);
  },
});
