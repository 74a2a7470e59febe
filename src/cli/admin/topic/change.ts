// SPDX-License-Identifier: Apache-2.0
import { Perm } from "../../../protocol/bodies/topic_config.ts";
import type { Given } from "../../command/args.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { counted, listed } from "../../command/text.ts";
import { brokerNames } from "../../../admin/cluster.ts";
import { topicReachRemark } from "../catalog_reach.ts";
import {
  adminCommand,
  brokerOptions,
  type Context,
  numberOption,
  topicOperand,
  yesOption,
} from "../command.ts";
import { confirm } from "../../command/confirm.ts";
import { configJson } from "../../../admin/topics/topic_facts.ts";
import { warnOfSeveralSets } from "./dedup.ts";
import { KEEP_UNTIL_CONSUMED } from "../../../protocol/keep.ts";
import { RESERVE_TIME, retentionMsOf } from "../../../protocol/retention.ts";
import { TOPIC_SETTINGS } from "../../../admin/attribute_settings.ts";
import { attributeOptions, givenAttributes } from "../attribute_options.ts";
import { createdText } from "../created_text.ts";
import {
  applyTopicChange,
  applyTopicDelete,
  DEFAULT_QUEUES,
  MAX_QUEUES,
  previewTopicCreate,
  previewTopicDelete,
  previewTopicUpdate,
  removedFromHiddenGroups,
  strandedBy,
  type TopicChange,
  type TopicSettings,
} from "../../../admin/topics/topic_changes.ts";
import { reorderedBy } from "../../../admin/topics/moved_keys.ts";

const settingOptions = {
  queues: { short: "q", value: "N", help: "Number of read and write queues per broker" },
  "read-queues": { value: "N", help: "Number of read queues per broker" },
  "write-queues": { value: "N", help: "Number of write queues per broker" },
  perm: { short: "p", value: "rw|r|w|none", help: "Client permissions (default rw)" },
  order: {
    help: "Ordered topic: keep the queue list fixed when brokers go offline\n(requires " +
      "orderMessageEnable=true on name servers)",
  },
  ...attributeOptions(TOPIC_SETTINGS),
  "sys-flag": {
    value: "BITS",
    help: "Apache's topicSysFlag: 1 for a unit topic, 2 if it has unit subscribers",
  },
} as const;

const RESULT = `{"topic", "brokers": [{"cluster", "broker", "readQueues", "writeQueues", "perm", "order",
  "attributes": {name: text}}], "failures"}`;

const create = adminCommand({
  name: "create",
  summary: "Create a topic on the brokers of a cluster",
  operands: [{ name: "TOPIC" }],
  options: {
    ...brokerOptions,
    ...settingOptions,
    replace: { help: "Overwrite an existing topic; omitted settings revert to their defaults" },
    ...yesOption,
  },
  examples: [
    ["topic create orders", `Create ${DEFAULT_QUEUES} queues on every broker`],
    ["topic create orders --queues 16 --type FIFO -c DefaultCluster", "Create a FIFO topic for 5.x clients"],
    ["topic create payments --dedup-window 2m -b broker-a", "Create a topic that stores no retry twice"],
    ["topic create audit --retention 365d", "Keep this topic's messages for a year"],
  ],
  json: RESULT,
  async run(context) {
    const { cluster, given, operands, out } = context;
    const [topic] = operands;
    const change = await previewTopicCreate(cluster, topic, settingsOf(given), given);
    if (!given.yes) await confirmLosses(context, change);
    const made = await applyTopicChange(cluster, change);
    await warnOfSeveralSets(context, topic, made);
    if (out.isJson) {
      return await out.json({ topic, brokers: made.map(configJson), failures: cluster.failures });
    }
    const queues = counted(change.brokers[0].after.writeQueueNums, "queue");
    await out.line(createdText(`${topic} with ${queues}`, change.brokers, made));
  },
});

const update = adminCommand({
  name: "update",
  summary: "Change selected settings of a topic",
  help: "A removed queue stays readable until its messages are consumed, except on Apache brokers. Asks to " +
    "confirm if it has such messages, if a backlog may lose its order, or if a retention gets shorter.",
  operands: [topicOperand],
  options: {
    ...brokerOptions,
    ...settingOptions,
    unordered: { help: "Undo --order" },
    ...yesOption,
  },
  examples: [
    ["topic update orders --queues 16", "Use 16 queues on every broker that has the topic"],
    ["topic update orders --perm r -b broker-a", "Make the topic read-only on one broker"],
  ],
  json: RESULT,
  async run(context) {
    const { cluster, given, operands, out } = context;
    const [topic] = operands;
    if (given.order && given.unordered) {
      throw new UsageError("--order and --unordered cannot be used together.");
    }
    const settings = { ...settingsOf(given), ...given.unordered && { order: false } };
    const change = await previewTopicUpdate(cluster, topic, settings, given);
    if (!given.yes) await confirmLosses(context, change);
    const changed = await applyTopicChange(cluster, change);
    await warnOfSeveralSets(context, topic, changed);
    if (out.isJson) {
      return await out.json({ topic, brokers: changed.map(configJson), failures: cluster.failures });
    }
    await out.line(`Changed ${topic} on ${listed(brokerNames(changed))}.${topicReachRemark(given, change)}`);
  },
});

const HIDDEN_GROUPS = "groups that you may not see";

const remove = adminCommand({
  name: "delete",
  summary: "Delete topics with all their messages",
  operands: [{ ...topicOperand, isRepeated: true }],
  options: { cluster: brokerOptions.cluster, ...yesOption },
  examples: [
    ["topic delete orders", "Show which groups consume the topic, then ask to confirm"],
    ["topic delete orders --yes -c DefaultCluster", "Delete in one cluster without a prompt"],
  ],
  json: `{"deleted": [{"topic", "brokers": [names]}], "failures"}`,
  async run({ cluster, given, operands, out, surroundings }) {
    const deleted = [];
    for (const topic of operands) {
      const deletion = await previewTopicDelete(cluster, topic, given);
      const { brokers, messages, retries, mayHaveMoreRetries, hidesGroups } = deletion;
      const groups = hidesGroups ? [...deletion.groups, HIDDEN_GROUPS] : deletion.groups;
      const names = listed(brokers.map((broker) => broker.name));
      const consumed = groups.length === 0 ? "" : `, consumed by ${listed(groups)},`;
      const waiting = retries === 0 && !mayHaveMoreRetries
        ? ""
        : ` and ${mayHaveMoreRetries ? "at least " : ""}${
          counted(retries, "waiting retry", "waiting retries")
        }`;
      await confirm(
        surroundings,
        given.yes,
        `Delete ${topic} with ${counted(messages, "message")}${waiting}${consumed} on ${names}`,
      );
      const done = await applyTopicDelete(cluster, deletion);
      deleted.push({ topic, brokers: brokerNames(done) });
      if (!out.isJson) await out.line(`Deleted ${topic} on ${listed(brokerNames(done))}.`);
    }
    if (out.isJson) await out.json({ deleted, failures: cluster.failures });
  },
});

/** Prompts before shortening a retention, or changing queues with unconsumed messages. @throws Error unless confirmed */
async function confirmLosses(
  { cluster, surroundings }: Pick<Context, "cluster" | "surroundings">,
  change: TopicChange,
): Promise<void> {
  if (change.brokers.some(mayShortenRetention)) {
    const reach = change.brokers[0].before?.catalogId === undefined ? "" : " on every set";
    await confirm(
      surroundings,
      false,
      `Change the retention of ${change.topic}${reach}, which may delete older messages`,
    );
  }
  const atRisk = await removedFromHiddenGroups(cluster, change);
  if (atRisk > 0) {
    const what = `${counted(atRisk, "message")} perhaps not yet consumed by ${HIDDEN_GROUPS}`;
    await confirm(surroundings, false, `Remove queues of ${change.topic} that hold ${what}`);
  }
  const reordered = await reorderedBy(cluster, change);
  if (reordered.length > 0) {
    const effect = `which lets new messages overtake the backlog of ${listed(reordered)}`;
    await confirm(surroundings, false, `Change the queues of ${change.topic}, ${effect}`);
  }
  const { messages, groups } = await strandedBy(cluster, change);
  if (messages === 0) return;
  const what = `${counted(messages, "message")} not yet consumed by ${listed(groups)}`;
  await confirm(surroundings, false, `Remove queues of ${change.topic} that hold ${what}`);
}

/** Whether messages that the log has dropped may go too, which can't be undone. */
function mayShortenRetention({ before, after }: TopicChange["brokers"][number]): boolean {
  const [beforeMs = 0, afterMs = 0] = [before, after].map((one) =>
    retentionMsOf(one?.attributes.get(RESERVE_TIME))
  );
  const [wasOff, isOff] = [before, after].map((one) => one?.attributes.get(KEEP_UNTIL_CONSUMED) === "false");
  return afterMs < beforeMs || (before !== undefined && isOff && !wasOff);
}

/** @throws UsageError */
function settingsOf(given: Given<typeof settingOptions>): TopicSettings {
  const both = numberOption("--queues", given.queues, undefined, { min: 1, max: MAX_QUEUES });
  const { values, deleted, cleared } = givenAttributes(TOPIC_SETTINGS, given);
  return {
    readQueues: numberOption("--read-queues", given["read-queues"], both, { max: MAX_QUEUES }),
    writeQueues: numberOption("--write-queues", given["write-queues"], both, { max: MAX_QUEUES }),
    perm: given.perm === undefined ? undefined : permOf(given.perm),
    order: given.order || undefined,
    sysFlag: numberOption("--sys-flag", given["sys-flag"], undefined, { max: 3 }),
    attributes: values,
    deletedAttributes: deleted,
    clearedAttributes: cleared,
  };
}

const PERMS = new Map([["rw", Perm.READ | Perm.WRITE], ["r", Perm.READ], ["w", Perm.WRITE], ["none", 0]]);

/** Accepts letters or Apache's numeric form. @throws UsageError */
function permOf(text: string): number {
  const perm = PERMS.get(text.toLowerCase()) ?? (/^[0-7]$/.test(text) ? Number(text) : undefined);
  if (perm === undefined) throw new UsageError(`--perm takes rw, r, w or none, not ${text}.`);
  return perm;
}

export const topicChangeCommands = [create, update, remove];
