// SPDX-License-Identifier: Apache-2.0
import { deleteGroup, groupConfigs, putGroup, setRequestMode } from "../../client/admin/groups.ts";
import { deleteTopic } from "../../client/admin/topics.ts";
import { type GroupConfig, groupConfig } from "../../protocol/bodies/subscription_group.ts";
import { dlqTopicOf, retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { type Given } from "../command/args.ts";
import { UsageError } from "../../base/usage_error.ts";
import { counted, listed } from "../command/text.ts";
import { brokerNames, brokersOf, requireMasters } from "../../client/admin/cluster.ts";
import {
  adminCommand,
  brokerOptions,
  groupOperand,
  numberOption,
  topicOperand,
  yesOption,
} from "./command.ts";
import { confirm } from "../command/confirm.ts";
import { membershipOf, oneGroup } from "../../client/admin/group_facts.ts";
import { configJson } from "./group_show.ts";
import { oneTopic } from "../../client/admin/topic_facts.ts";

const settingOptions = {
  retries: { short: "r", value: "N", help: "Retries before a message is dead-lettered (default 16)" },
  "retry-queues": { value: "N", help: "Number of queues in the retry topic (default 1)" },
  consume: { value: "on|off", help: "Allow the group to consume (default on)" },
  broadcast: { value: "on|off", help: "Allow broadcast consumption (default on)" },
  orderly: { value: "on|off", help: "Make 5.x clients consume in order (default off)" },
} as const;

const RESULT = `{"group", "brokers": [{"cluster", "broker", "consumeEnable", "consumeBroadcastEnable",
  "consumeFromMinEnable", "consumeMessageOrderly", "retryQueueNums", "retryMaxTimes"}], "failures"}`;

const create = adminCommand({
  name: "create",
  summary: "Create a consumer group on the brokers of a cluster",
  operands: [{ name: "GROUP" }],
  options: {
    ...brokerOptions,
    ...settingOptions,
    replace: { help: "Overwrite an existing group; omitted settings revert to their defaults" },
  },
  examples: [
    ["group create billing", "Use the default settings"],
    ["group create billing --retries 3 --orderly on", "Consume in order and dead-letter after three retries"],
  ],
  json: RESULT,
  async run({ cluster, given, operands, out }) {
    const [group] = operands;
    const config = requestedConfig(given, groupConfig(group));
    const brokers = await cluster.mastersToChange(given);
    if (!given.replace) {
      const known = (await cluster.each(brokers, groupConfigs)).filter(([, configs]) => configs.has(group));
      if (known.length > 0) {
        throw new Error(
          `${group} already exists on ${listed(brokerNames(known))}. Use \`rmq group ` +
            "update`, or pass --replace.",
        );
      }
    }
    const made = await cluster.each(brokers, (broker) => putGroup(broker, config));
    if (out.isJson) {
      const json = made.map(([broker]) => configJson([broker, config]));
      return await out.json({ group, brokers: json, failures: cluster.failures });
    }
    await out.line(`Created ${group} on ${listed(brokerNames(made))}.`);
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
    const { group, configs } = await oneGroup(cluster, operands[0], given);
    requireMasters(brokersOf(configs));
    const byBroker = new Map(configs.map(([broker, config]) => [broker.name, config]));
    const changed = await cluster.each(brokersOf(configs), async (broker) => {
      // The request carries attribute changes, so an empty map keeps them all.
      const config = {
        ...requestedConfig(given, byBroker.get(broker.name)!),
        attributes: new Map<string, string>(),
      };
      await putGroup(broker, config);
      return config;
    });
    if (out.isJson) {
      return await out.json({ group, brokers: changed.map(configJson), failures: cluster.failures });
    }
    await out.line(`Changed ${group} on ${listed(brokerNames(changed))}.`);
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
    for (const name of operands) {
      const { group, configs } = await oneGroup(cluster, name, given);
      const brokers = brokersOf(configs);
      requireMasters(brokers);
      const { members } = await membershipOf(cluster, brokers, group);
      const online = members.length === 0 ? "" : ` (${counted(members.length, "consumer")} connected)`;
      const question = `Delete the group ${group}${online} on ${listed(brokers.map((one) => one.name))}`;
      await confirm(surroundings, given.yes, question);
      const topics = [retryTopicOf(group), ...given.dlq ? [dlqTopicOf(group)] : []];
      const done = await cluster.each(brokers, async (broker) => {
        await deleteGroup(broker, group, !given["keep-offsets"]);
        for (const topic of topics) await deleteTopic(broker, topic);
      });
      for (const clusterName of new Set(done.map(([broker]) => broker.cluster))) {
        for (const topic of topics) {
          await cluster.eachNameServer((nameServer) => nameServer.deleteTopic(topic, clusterName));
        }
      }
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
    await oneGroup(cluster, group, given);
    const { configs } = await oneTopic(cluster, topic, given);
    requireMasters(brokersOf(configs));
    const done = await cluster.each(brokersOf(configs), (broker) => {
      return setRequestMode(broker, { consumerGroup: group, topic, mode, popShareQueueNum });
    });
    const brokers = brokerNames(done);
    if (out.isJson) return await out.json({ group, topic, mode, brokers, failures: cluster.failures });
    await out.line(`${group} will ${word} ${topic} on ${listed(brokers)}.`);
  },
});

/** Applies the options to `base`. @throws UsageError */
function requestedConfig(given: Given<typeof settingOptions>, base: GroupConfig): GroupConfig {
  const bounds = { min: 0, max: 0x7fffffff };
  return {
    ...base,
    retryMaxTimes: numberOption("--retries", given.retries, base.retryMaxTimes, bounds),
    retryQueueNums: numberOption("--retry-queues", given["retry-queues"], base.retryQueueNums, {
      min: 0,
      max: 65_536,
    }),
    consumeEnable: onOff("--consume", given.consume, base.consumeEnable),
    consumeBroadcastEnable: onOff("--broadcast", given.broadcast, base.consumeBroadcastEnable),
    consumeMessageOrderly: onOff("--orderly", given.orderly, base.consumeMessageOrderly),
  };
}

function onOff(option: string, text: string | undefined, fallback: boolean): boolean {
  if (text === undefined) return fallback;
  const value = ({ on: true, true: true, off: false, false: false } as Record<string, boolean>)[text];
  if (value === undefined) throw new UsageError(`${option} takes on or off, not ${text}.`);
  return value;
}

export const groupChangeCommands = [create, update, remove, mode];
