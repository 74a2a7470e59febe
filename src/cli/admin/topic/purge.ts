// SPDX-License-Identifier: Apache-2.0
import { brokerNames } from "../../../admin/cluster.ts";
import { applyPurge, previewPurge, type Purge, purgeTotals } from "../../../admin/topics/topic_storage.ts";
import { confirm } from "../../command/confirm.ts";
import { counted, formatBytes, listed } from "../../command/text.ts";
import { momentOf } from "../../command/time_range.ts";
import { adminCommand, brokerOptions, topicOperand, yesOption } from "../command.ts";

export const purgeCommand = adminCommand({
  name: "purge",
  summary: "Delete a topic's messages, consumed or not",
  help:
    "Shows what each group loses, then asks. Groups continue with the first message that is left. Scheduled " +
    "messages stay. So do retries and dead letters, unless you purge their own topics.",
  operands: [topicOperand],
  options: {
    before: { value: "TIME", help: "Only messages older than this time or duration, such as 7d" },
    "dry-run": { help: "Only show what would be deleted" },
    ...brokerOptions,
    ...yesOption,
  },
  examples: [
    ["topic purge orders --before 7d --dry-run", "Show who has yet to consume messages older than a week"],
    ["topic purge orders", "Empty the topic"],
  ],
  json: `{"topic", "dryRun", "messages", "bytes", "losses": [{"group", "count"}], "hidesGroups",
  "brokers": [names], "unsaved": [names], "failures"}`,
  async run({ cluster, given, operands: [topic], out, surroundings }) {
    const dryRun = given["dry-run"] === true;
    let purge = await previewPurge(cluster, topic, momentOf("--before", given.before, Date.now()), given);
    if (!dryRun && purgeTotals(purge).count > 0) {
      await confirm(surroundings, given.yes, `Purge ${described(topic, purge)}`);
      purge = await applyPurge(cluster, topic, purge);
    }
    const { count: messages, ...totals } = purgeTotals(purge);
    const unsaved = brokerNames(purge.filter(([, { isUnsaved }]) => isUnsaved));
    if (out.isJson) {
      return await out.json({
        topic,
        dryRun,
        messages,
        ...totals,
        brokers: brokerNames(purge),
        unsaved,
        failures: cluster.failures,
      });
    }
    if (messages === 0) {
      return await out.line(`${topic} has nothing to purge on ${listed(brokerNames(purge))}.`);
    }
    await out.line(`${dryRun ? "Would purge" : "Purged"} ${described(topic, purge)}.`);
    if (unsaved.length > 0) {
      await out.line(
        `Not saved yet on ${
          listed(unsaved)
        }, for lack of space. Purge again if a broker restarts before it has room.`,
      );
    }
  },
});

function described(topic: string, purge: Purge): string {
  const { count, bytes, losses, hidesGroups } = purgeTotals(purge);
  const unconsumed = [
    ...losses.map(({ group, count }) => `${group} loses ${counted(count, "unconsumed message")}`),
    ...hidesGroups ? ["groups that you may not see lose some"] : [],
  ];
  return `${counted(count, "message")} (about ${formatBytes(bytes)}) of ${topic} on ${
    listed(brokerNames(purge))
  }; ` +
    (unconsumed.join(", ") || "no group waits for them");
}
