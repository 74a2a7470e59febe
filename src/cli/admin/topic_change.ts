// SPDX-License-Identifier: Apache-2.0
import { deleteTopic, groupsOfTopic, putTopic, topicConfigs, topicStats } from "../../client/admin/topics.ts";
import { Perm, type TopicConfig, topicConfig } from "../../protocol/bodies/topic_config.ts";
import { type Given } from "../command/args.ts";
import { UsageError } from "../../base/usage_error.ts";
import { counted, listed } from "../command/text.ts";
import { brokerNames, brokersOf, requireMasters } from "../../client/admin/cluster.ts";
import { adminCommand, brokerOptions, numberOption, pairOption, topicOperand, yesOption } from "./command.ts";
import { confirm } from "../command/confirm.ts";
import { configJson, oneTopic } from "../../client/admin/topic_facts.ts";
import { countsOf } from "./topic_list.ts";
import { confirmFewerQueues } from "./topic_leftover.ts";
import { changeOrder, keepOrder } from "../../client/admin/topic_order.ts";

const MAX_QUEUES = 65_536;
const DEFAULT_QUEUES = 8;

const settingOptions = {
  queues: { short: "q", value: "N", help: "Number of read and write queues per broker" },
  "read-queues": { value: "N", help: "Number of read queues per broker" },
  "write-queues": { value: "N", help: "Number of write queues per broker" },
  perm: { short: "p", value: "rw|r|w|none", help: "Client permissions (default rw)" },
  type: { value: "TYPE", help: "Message type, checked by 5.x clients: NORMAL, FIFO, DELAY or TRANSACTION" },
  order: {
    help: "Ordered topic: keep the queue list fixed when brokers go offline\n(requires " +
      "orderMessageEnable=true on name servers)",
  },
  attribute: { value: "NAME=VALUE", multiple: true, help: "Set an attribute; may be repeated" },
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
  ],
  json: RESULT,
  async run(context) {
    const { cluster, given, operands, out } = context;
    const [topic] = operands;
    const defaults = topicConfig(topic, { readQueueNums: DEFAULT_QUEUES, writeQueueNums: DEFAULT_QUEUES });
    const { config, attributes } = requestedConfig(topic, given, defaults);
    const brokers = await cluster.mastersToChange(given);
    const known = (await cluster.each(brokers, topicConfigs)).flatMap(([broker, configs]) => {
      const before = configs.get(topic)?.readQueueNums;
      return before === undefined ? [] : [{ broker, before, after: config.readQueueNums }];
    });
    if (known.length > 0 && !given.replace) {
      throw new Error(
        `${topic} already exists on ${listed(known.map(({ broker }) => broker.name))}. Use \`rmq topic ` +
          "update`, or pass --replace.",
      );
    }
    await confirmFewerQueues(context, given.yes, topic, known);
    const changes = new Map([...attributes].map(([name, value]) => [`+${name}`, value]));
    const made = await cluster.each(brokers, (broker) => putTopic(broker, config, changes));
    if (given.order) {
      await keepOrder(cluster, topic, made.map(([{ name }]) => [name, config.writeQueueNums]));
    }
    if (out.isJson) {
      const full = { ...config, attributes };
      const json = made.map(([broker]) => configJson([broker, full]));
      return await out.json({ topic, brokers: json, failures: cluster.failures });
    }
    const names = listed(brokerNames(made));
    await out.line(`Created ${topic} with ${config.writeQueueNums} queues on ${names}.`);
  },
});

const update = adminCommand({
  name: "update",
  summary: "Change selected settings of a topic",
  help: "To remove queues safely, lower --write-queues first, then --read-queues once their messages are " +
    "consumed. Asks to confirm if unconsumed messages would become unreadable.",
  operands: [topicOperand],
  options: {
    ...brokerOptions,
    ...settingOptions,
    unordered: { help: "Undo --order" },
    "delete-attribute": { value: "NAME", multiple: true, help: "Delete an attribute; may be repeated" },
    ...yesOption,
  },
  examples: [
    ["topic update orders --queues 16", "Use 16 queues on every broker that has the topic"],
    ["topic update orders --perm r -b broker-a", "Make the topic read-only on one broker"],
  ],
  json: RESULT,
  async run(context) {
    const { cluster, given, operands, out } = context;
    const { topic, configs } = await oneTopic(cluster, operands[0], given);
    requireMasters(brokersOf(configs));
    const readQueues = configs.map(([broker, before]) => {
      const after = requestedConfig(topic, given, before).config.readQueueNums;
      return { broker, before: before.readQueueNums, after };
    });
    await confirmFewerQueues(context, given.yes, topic, readQueues);
    const byName = new Map(configs.map(([broker, config]) => [broker.name, config]));
    if (given.unordered) {
      // Do this first: brokers treat a topic as ordered while name servers hold its queue list. Clear the
      // whole list even if one broker is selected, or producers would send only to the others.
      await changeOrder(cluster, topic, (queues) => queues.clear());
    }
    const changed = await cluster.each(brokersOf(configs), async (broker) => {
      const before = byName.get(broker.name)!;
      const { config, attributes } = requestedConfig(topic, given, before);
      const after = { ...config, order: given.unordered ? false : config.order };
      const changes = new Map([...attributes].map(([name, value]) => [`+${name}`, value]));
      for (const name of given["delete-attribute"]) changes.set(`-${name}`, "");
      await putTopic(broker, after, changes);
      return (await topicConfigs(broker)).get(topic)!;
    });
    const moved = changed.filter(([{ name }, { order, writeQueueNums }]) => {
      return order && writeQueueNums !== byName.get(name)!.writeQueueNums;
    });
    if (given.order) {
      const counts = changed.map(([{ name }, { writeQueueNums }]) => [name, writeQueueNums] as const);
      await keepOrder(cluster, topic, counts);
    } else if (moved.length > 0) {
      await changeOrder(cluster, topic, (queues) => {
        for (const [{ name }, { writeQueueNums }] of moved) {
          if (queues.has(name)) queues.set(name, String(writeQueueNums));
        }
      });
    }
    if (out.isJson) {
      return await out.json({ topic, brokers: changed.map(configJson), failures: cluster.failures });
    }
    await out.line(`Changed ${topic} on ${listed(brokerNames(changed))}.`);
  },
});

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
    for (const name of operands) {
      const { topic, configs } = await oneTopic(cluster, name, given);
      const brokers = brokersOf(configs);
      requireMasters(brokers);
      const names = listed(brokers.map((broker) => broker.name));
      const facts = await cluster.each(brokers, async (broker) => ({
        stats: await topicStats(broker, topic),
        groups: await groupsOfTopic(broker, topic),
      }));
      const messages = facts.reduce((sum, [, { stats }]) => sum + (stats ? countsOf(stats).messages : 0), 0);
      const groups = new Set(facts.flatMap(([, one]) => one.groups));
      const consumed = groups.size === 0 ? "" : `, consumed by ${listed(groups)},`;
      await confirm(
        surroundings,
        given.yes,
        `Delete ${topic} with ${counted(messages, "message")}${consumed} on ${names}`,
      );
      const done = await cluster.each(brokers, (broker) => deleteTopic(broker, topic));
      // A broker that still has the topic registers it again.
      const clusters = new Set(done.map(([broker]) => broker.cluster));
      for (const clusterName of clusters) {
        await cluster.eachNameServer((nameServer) => nameServer.deleteTopic(topic, clusterName));
      }
      await changeOrder(cluster, topic, (queues) => {
        const names = given.cluster === undefined ? [...queues.keys()] : brokerNames(done);
        for (const name of names) queues.delete(name);
      });
      deleted.push({ topic, brokers: brokerNames(done) });
      if (!out.isJson) await out.line(`Deleted ${topic} on ${listed(brokerNames(done))}.`);
    }
    if (out.isJson) await out.json({ deleted, failures: cluster.failures });
  },
});

/** Applies the options to `base`. @throws UsageError */
function requestedConfig(
  topic: string,
  given: Given<typeof settingOptions>,
  base: TopicConfig,
): { config: TopicConfig; attributes: Map<string, string> } {
  const bounds = { min: 0, max: MAX_QUEUES };
  const both = numberOption("--queues", given.queues, -1, { min: 1, max: MAX_QUEUES });
  const of = (option: "read-queues" | "write-queues", before: number) =>
    numberOption(`--${option}`, given[option], both === -1 ? before : both, bounds);
  const attributes = new Map(given.attribute.map((text) => pairOption("--attribute", text)));
  if (given.type !== undefined) attributes.set("message.type", given.type.toUpperCase());
  const config = {
    ...base,
    topicName: topic,
    readQueueNums: of("read-queues", base.readQueueNums),
    writeQueueNums: of("write-queues", base.writeQueueNums),
    perm: given.perm === undefined ? base.perm : permOf(given.perm),
    order: given.order || base.order,
  };
  return { config, attributes };
}

/** Accepts letters or Apache's numeric form. @throws UsageError */
function permOf(text: string): number {
  const perms: Record<string, number> = { rw: Perm.READ | Perm.WRITE, r: Perm.READ, w: Perm.WRITE, none: 0 };
  const perm = perms[text.toLowerCase()] ?? (/^[0-7]$/.test(text) ? Number(text) : undefined);
  if (perm === undefined) throw new UsageError(`--perm takes rw, r, w or none, not ${text}.`);
  return perm;
}

export const topicChangeCommands = [create, update, remove];
