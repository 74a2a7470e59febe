// SPDX-License-Identifier: Apache-2.0
import { brokersOf } from "../../../admin/cluster.ts";
import { mqttSubscriberCount } from "../../../admin/mqtt.ts";
import { rmqCommand } from "../../../base/text/command_line.ts";
import { counted, formatAge, formatRate, listed } from "../../command/text.ts";
import { adminCommand, brokerOptions, topicOperand } from "../command.ts";
import { warnOfSeveralSets } from "./dedup.ts";
import { settingTexts, TOPIC_SETTINGS } from "../../../admin/attribute_settings.ts";
import { byName } from "../../../admin/names.ts";
import { configJson, oneTopic, shortPerm } from "../../../admin/topics/topic_facts.ts";
import { topicExtras, topicGroups, topicQueues, waitingCounts } from "../../../admin/topics/topic_counts.ts";

const show = adminCommand({
  name: "show",
  summary: "Show the settings and consumer groups of a topic",
  operands: [topicOperand],
  options: brokerOptions,
  examples: [["topic show orders", "Show the groups, and each broker's queues and permissions"]],
  json:
    `{"topic", "kind", "messageType", "groups": [names], "mqttSessions", "scheduled", "undecided", "abandoned",
 "brokers": [{"cluster", "broker", "readQueues", "writeQueues", "perm", "order", "attributes": {name: text}}],
 "failures"}`,
  isListing: true,
  async run(context) {
    const { cluster, given, operands, out } = context;
    const facts = await oneTopic(cluster, operands[0], given);
    await warnOfSeveralSets(context, facts.topic, facts.configs);
    const groups = await topicGroups(cluster, facts);
    const mqttSessions = await mqttSubscriberCount(brokersOf(facts.configs), facts.topic) ?? null;
    const waiting = waitingCounts(
      await topicExtras(cluster, brokersOf(facts.configs), facts.topic),
      facts.topic,
    );
    if (out.isJson) {
      const { topic, kind, messageType } = facts;
      const json = {
        topic,
        kind,
        messageType,
        groups,
        mqttSessions,
        ...waiting,
        brokers: facts.configs.map(configJson),
      };
      return await out.json({ ...json, failures: cluster.failures });
    }
    await out.facts([
      ["Topic", facts.topic],
      ["Messages", facts.messageType],
      ...TOPIC_SETTINGS.filter(({ summary }) => summary !== undefined).map((setting) =>
        [setting.label[0], settingTexts(setting, facts.configs.map(([, config]) => config))] as const
      ),
      ["Scheduled", waiting.scheduled ?? undefined],
      ["Undecided", waiting.undecided ?? undefined],
      ["Abandoned", waiting.abandoned || undefined],
      ["Groups", listed(groups)],
      ...mqttSessions ? [["MQTT", counted(mqttSessions, "subscribed session")] as const] : [],
    ]);
    await out.line();
    await out.table({
      columns: [
        { head: "BROKER", isFlexible: true },
        { head: "READ-QUEUES", isNumber: true },
        { head: "WRITE-QUEUES", isNumber: true },
        { head: "PERM" },
        { head: "ORDER" },
        { head: "ATTRIBUTES", isFlexible: true },
      ],
      rows: facts.configs.map(([broker, config]) => [
        broker.name,
        config.readQueueNums,
        config.writeQueueNums,
        shortPerm(config.perm),
        String(config.order),
        listed([...config.attributes].map(([name, value]) => `${name}=${value}`)),
      ]),
    });
  },
});

const route = adminCommand({
  name: "route",
  summary: "Show the route of a topic: brokers, queues and addresses",
  operands: [topicOperand],
  examples: [["topic route orders", "Query the first name server that responds"]],
  json: `{"topic", "brokers": [{"cluster", "broker", "readQueues", "writeQueues", "perm",
  "addresses": {id: address}}], "orderConfig", "failures"}`,
  async run({ cluster, operands, out }) {
    const [topic] = operands;
    const route = await cluster.askNameServer((nameServer) => nameServer.topicRoute(topic));
    await cluster.noteAbsences();
    if (route === undefined) {
      throw new Error(
        cluster.nothing(`no route for topic ${topic}. See \`rmq topic list\`.`, `the topic ${topic} exists`),
      );
    }
    const brokers = route.queueDatas.map((queues) => {
      const data = route.brokerDatas.find(({ brokerName }) => brokerName === queues.brokerName);
      return {
        cluster: data?.cluster ?? "",
        broker: queues.brokerName,
        readQueues: queues.readQueueNums,
        writeQueues: queues.writeQueueNums,
        perm: queues.perm,
        addresses: Object.fromEntries(data?.brokerAddrs ?? []),
      };
    }).sort((a, b) => byName(a.broker, b.broker));
    if (out.isJson) {
      return await out.json({
        topic,
        brokers,
        orderConfig: route.orderTopicConf ?? null,
        failures: cluster.failures,
      });
    }
    await out.table({
      columns: [
        { head: "CLUSTER", isFlexible: true, isOptional: true },
        { head: "BROKER", isFlexible: true },
        { head: "READ-QUEUES", isNumber: true },
        { head: "WRITE-QUEUES", isNumber: true },
        { head: "PERM" },
        { head: "ADDRESSES", isFlexible: true },
      ],
      rows: brokers.map((one) => [
        one.cluster,
        one.broker,
        one.readQueues,
        one.writeQueues,
        shortPerm(one.perm),
        listed(Object.entries(one.addresses).map(([id, address]) => `${id}=${address}`)),
      ]),
    });
  },
});

const stats = adminCommand({
  name: "stats",
  summary: "Show the offset range and last write of each queue",
  operands: [topicOperand],
  options: brokerOptions,
  examples: [["topic stats orders", "Show one row per queue"]],
  json: `{"topic", "messages", "scheduled", "undecided", "abandoned", "inPerSecond", "lastMessageMs",
 "queues": [{"broker", "queueId", "minOffset", "maxOffset", "lastMessageMs"}], "failures"}`,
  async run({ cluster, given, operands, out }) {
    const [topic] = operands;
    const facts = await oneTopic(cluster, topic, given);
    const { queues, ...totals } = await topicQueues(cluster, facts);
    const waiting = waitingCounts(await topicExtras(cluster, brokersOf(facts.configs), topic), topic);
    if (out.isJson) {
      return await out.json({ topic, ...totals, ...waiting, queues, failures: cluster.failures });
    }
    const nowMs = Date.now();
    await out.table({
      columns: [
        { head: "BROKER", isFlexible: true },
        { head: "QUEUE", isNumber: true },
        { head: "MIN", isNumber: true },
        { head: "MAX", isNumber: true },
        { head: "MESSAGES", isNumber: true },
        { head: "LAST", isNumber: true },
      ],
      rows: queues.map((queue) => [
        queue.broker,
        queue.queueId,
        queue.minOffset,
        queue.maxOffset,
        queue.maxOffset - queue.minOffset,
        formatAge(queue.lastMessageMs, nowMs),
      ]),
    });
    const last = totals.lastMessageMs > 0 ? `, the last ${formatAge(totals.lastMessageMs, nowMs)} ago` : "";
    await out.line(
      out.colour(
        `${counted(totals.messages, "message")}, ${formatRate(totals.inPerSecond)} per second${last}`,
        "dim",
      ),
    );
    for (const [state, count] of Object.entries(waiting)) {
      if (count) {
        await out.line(`${count} more ${state}; see \`${rmqCommand([`message ${state}`, ""], topic)}\`.`);
      }
    }
  },
});

export const topicShowCommands = [show, stats, route];
