// SPDX-License-Identifier: Apache-2.0
import { memberName } from "../../../admin/cluster.ts";
import { adminCommand, brokerOptions, yesOption } from "../command.ts";
import { confirm } from "../../command/confirm.ts";
import { applyClean, previewClean } from "../../../admin/brokers/broker_changes.ts";

const FILES = {
  log: "commit log files older than fileReservedTime",
  queues: "queue files that point only to deleted messages",
  topics: "queues of topics that no longer exist",
} as const;

export const brokerCleanCommand = adminCommand({
  name: "clean",
  summary: "Delete expired or unused files ahead of schedule",
  operands: [{ name: "log|queues|topics" }],
  options: { ...brokerOptions, ...yesOption },
  examples: [
    ["broker clean log -b broker-a", "Delete expired commit log files without waiting for deleteWhen"],
    ["broker clean topics --yes", "Delete the queues of deleted topics on all brokers, without a prompt"],
  ],
  async run({ cluster, given, operands, out, surroundings }) {
    const cleaning = await previewClean(cluster, operands[0], given);
    const names = cleaning.brokers.map(memberName).join(", ");
    await confirm(surroundings, given.yes, `Delete ${FILES[cleaning.what]} on ${names}`);
    for (const [broker] of await applyClean(cluster, cleaning)) {
      await out.line(`${memberName(broker)}: asked to delete ${FILES[cleaning.what]}.`);
    }
  },
});
