// SPDX-License-Identifier: Apache-2.0
import { cleanExpiredQueues, cleanUnusedTopics, deleteExpiredLog } from "../../client/admin/brokers.ts";
import { UsageError } from "../../base/usage_error.ts";
import { memberName } from "../../client/admin/cluster.ts";
import { adminCommand, brokerOptions, yesOption } from "./command.ts";
import { confirm } from "../command/confirm.ts";

const CLEANERS = {
  log: { clean: deleteExpiredLog, what: "commit log files older than fileReservedTime" },
  queues: { clean: cleanExpiredQueues, what: "queue files that point only to deleted messages" },
  topics: { clean: cleanUnusedTopics, what: "queues of topics that no longer exist" },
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
    const what = operands[0];
    if (!Object.hasOwn(CLEANERS, what)) {
      throw new UsageError(`expected log, queues or topics, got "${what}".`);
    }
    const cleaner = CLEANERS[what as keyof typeof CLEANERS];
    const brokers = await cluster.brokers(given);
    const names = brokers.map(memberName).join(", ");
    await confirm(surroundings, given.yes, `Delete ${cleaner.what} on ${names}`);
    for (const [broker] of await cluster.each(brokers, cleaner.clean)) {
      await out.line(`${memberName(broker)}: asked to delete ${cleaner.what}.`);
    }
  },
});
