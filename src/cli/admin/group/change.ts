// SPDX-License-Identifier: Apache-2.0
import type { Given } from "../../command/args.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { counted, listed } from "../../command/text.ts";
import { brokerNames } from "../../../admin/cluster.ts";
import { groupReachRemark } from "../catalog_reach.ts";
import {
  adminCommand,
  brokerOptions,
  groupOperand,
  numberOption,
  topicOperand,
  yesOption,
} from "../command.ts";
import { confirm } from "../../command/confirm.ts";
import { configJson } from "./show.ts";
import { createdText } from "../created_text.ts";
import {
  applyGroupChange,
  applyGroupDelete,
  applyGroupMode,
  type GroupSettings,
  previewGroupCreate,
  previewGroupDelete,
  previewGroupMode,
  previewGroupUpdate,
} from "../../../admin/groups/group_changes.ts";
import { MAX_QUEUES } from "../../../admin/topics/topic_changes.ts";
import { attributeChanges } from "../../../admin/config_change.ts";
import { parseJsonObject } from "../../../protocol/java_json.ts";
import { GROUP_SETTINGS } from "../../../admin/attribute_settings.ts";
import { attributeOptions, givenAttributes } from "../attribute_options.ts";

const settingOptions = {
  retries: { short: "r", value: "N", help: "Retries before a message is dead-lettered (default 16)" },
  "retry-queues": { value: "N", help: "Number of queues in the retry topic (default 1)" },
  consume: { value: "on|off", help: "Allow the group to consume (default on)" },
  broadcast: {
    value: "on|off",
    help: "Allow remoting clients to broadcast by their own setting (default on)",
  },
  orderly: { value: "on|off", help: "Make 5.x clients consume in order (default off)" },
  "from-min": { value: "on|off", help: "Apache's consumeFromMinEnable (default on)" },
  notify: { value: "on|off", help: "Tell consumers at once when a member joins or leaves (default on)" },
  "broker-id": { value: "ID", help: "Broker ID that consumers read from (default 0, the master)" },
  "slow-broker-id": { value: "ID", help: "Broker ID that lagging consumers read from (default 1)" },
  "retry-policy": {
    value: "JSON",
    help: "Apache's groupRetryPolicy: the back-off of gRPC and JMS consumers",
  },
  ...attributeOptions(GROUP_SETTINGS),
} as const;

const RESULT = `{"group", "brokers": [{"cluster", "broker", "consumeEnable", "consumeBroadcastEnable",
  "consumeFromMinEnable", "consumeMessageOrderly", "retryQueueNums", "retryMaxTimes",
  "delivery": shared|broadcast}], "failures"}`;

const create = adminCommand({
  name: "create",
  summary: "Create a consumer group on the brokers of a cluster",
  operands: [{ name: "GROUP" }],
  options: {
    ...brokerOptions,
    ...settingOptions,
    replace: {
      help: "Overwrite an existing group; omitted settings revert, but attributes stay",
    },
  },
  examples: [
    ["group create billing", "Use the default settings"],
    ["group create billing --retries 3 --orderly on", "Consume in order and dead-letter after three retries"],
    ["group create caches --delivery broadcast", "Give every message to every member"],
  ],
  json: RESULT,
  async run({ cluster, given, operands, out }) {
    const [group] = operands;
    const change = await previewGroupCreate(cluster, group, settingsOf(given), given);
    const made = await applyGroupChange(cluster, change);
    if (out.isJson) {
      return await out.json({ group, brokers: made.map(configJson), failures: cluster.failures });
    }
    await out.line(createdText(group, change.brokers, made));
  },
});

const update = adminCommand({
  name: "update",
  summary: "Change selected settings of a group",
  operands: [groupOperand],
  options: { ...brokerOptions, ...settingOptions },
  examples: [
    ["group update billing --consume off", "Pause the group without stopping its consumers"],
    ["group update billing --retries 3", "Dead-letter after three retries"],
  ],
  json: RESULT,
  async run({ cluster, given, operands, out }) {
    const [group] = operands;
    const change = await previewGroupUpdate(cluster, group, settingsOf(given), given);
    const changed = await applyGroupChange(cluster, change);
    if (out.isJson) {
      return await out.json({ group, brokers: changed.map(configJson), failures: cluster.failures });
    }
    const remark = await groupReachRemark(cluster, given, change);
    await out.line(`Changed ${group} on ${listed(brokerNames(changed))}.${remark}`);
  },
});

const remove = adminCommand({
  name: "delete",
  summary: "Delete groups with their offsets and pending retries",
  operands: [{ ...groupOperand, isRepeated: true }],
  options: {
    cluster: brokerOptions.cluster,
    "keep-offsets": { help: "Keep the consumer offsets, in case the group is recreated" },
    dlq: { help: "Also delete the dead letters" },
    ...yesOption,
  },
  examples: [
    ["group delete billing", "Show how many consumers are connected, then ask to confirm"],
    ["group delete billing --dlq --yes", "Delete the group and its dead letters without a prompt"],
  ],
  json: `{"deleted": [{"group", "brokers": [names]}], "failures"}`,
  async run({ cluster, given, operands, out, surroundings }) {
    const deleted = [];
    for (const group of operands) {
      const deletion = await previewGroupDelete(cluster, group, {
        cluster: given.cluster,
        keepsOffsets: given["keep-offsets"],
        deletesDeadLetters: given.dlq,
      });
      const { brokers, members } = deletion;
      const online = members.length === 0 ? "" : ` (${counted(members.length, "consumer")} connected)`;
      const question = `Delete the group ${group}${online} on ${listed(brokers.map((one) => one.name))}`;
      await confirm(surroundings, given.yes, question);
      const done = await applyGroupDelete(cluster, deletion);
      deleted.push({ group, brokers: brokerNames(done) });
      if (!out.isJson) await out.line(`Deleted ${group} on ${listed(brokerNames(done))}.`);
    }
    if (out.isJson) await out.json({ deleted, failures: cluster.failures });
  },
});

const mode = adminCommand({
  name: "mode",
  summary: "Set whether a group pops or pulls a topic",
  help: "Applies to 5.x push consumers that let the broker assign queues (clientRebalance=false). Not " +
    "supported by Apache 4.9 brokers.",
  operands: [groupOperand, topicOperand, { name: "pop|pull" }],
  options: {
    ...brokerOptions,
    share: { value: "N", help: "With pop, share each member's queues with N others (default: all)" },
  },
  examples: [["group mode billing orders pop", "Balance load per message instead of per queue"]],
  json: `{"group", "topic", "mode": POP|PULL, "brokers": [names], "failures"}`,
  async run({ cluster, given, operands, out }) {
    const [group, topic, word] = operands;
    if (word !== "pop" && word !== "pull") throw new UsageError(`expected pop or pull, got "${word}".`);
    const mode = word === "pop" ? "POP" : "PULL";
    const popShareQueueNum = numberOption("--share", given.share, 0);
    const change = await previewGroupMode(
      cluster,
      { consumerGroup: group, topic, mode, popShareQueueNum },
      given,
    );
    const brokers = brokerNames(await applyGroupMode(cluster, change));
    if (out.isJson) return await out.json({ group, topic, mode, brokers, failures: cluster.failures });
    await out.line(`${group} will ${word} ${topic} on ${listed(brokers)}.`);
  },
});

/** @throws UsageError */
function settingsOf(given: Given<typeof settingOptions>): GroupSettings {
  const bounds = { max: 0x7fffffff };
  const { values, deleted } = givenAttributes(GROUP_SETTINGS, given);
  return {
    retryMaxTimes: numberOption("--retries", given.retries, undefined, bounds),
    retryQueueNums: numberOption("--retry-queues", given["retry-queues"], undefined, { max: MAX_QUEUES }),
    consumeEnable: onOff("--consume", given.consume),
    consumeBroadcastEnable: onOff("--broadcast", given.broadcast),
    consumeMessageOrderly: onOff("--orderly", given.orderly),
    consumeFromMinEnable: onOff("--from-min", given["from-min"]),
    notifyConsumerIdsChangedEnable: onOff("--notify", given.notify),
    groupRetryPolicy: retryPolicyOf(given["retry-policy"]),
    attributes: attributeChanges(values, deleted),
    brokerId: numberOption("--broker-id", given["broker-id"], undefined, bounds),
    whichBrokerWhenConsumeSlowly: numberOption(
      "--slow-broker-id",
      given["slow-broker-id"],
      undefined,
      bounds,
    ),
  };
}

function retryPolicyOf(text: string | undefined): GroupSettings["groupRetryPolicy"] {
  if (text === undefined) return undefined;
  try {
    return parseJsonObject(text);
  } catch {
    throw new UsageError(`--retry-policy takes a JSON object such as {"type":"EXPONENTIAL"}, not ${text}.`);
  }
}

function onOff(option: string, text: string | undefined): boolean | undefined {
  if (text === undefined) return undefined;
  if (/^(on|true)$/i.test(text)) return true;
  if (/^(off|false)$/i.test(text)) return false;
  throw new UsageError(`${option} takes on or off, not ${text}.`);
}

export const groupChangeCommands = [create, update, remove, mode];
