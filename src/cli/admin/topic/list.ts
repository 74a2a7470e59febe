// SPDX-License-Identifier: Apache-2.0
import { brokerNames } from "../../../admin/cluster.ts";
import { adminCommand, brokerOptions } from "../command.ts";
import { formatAge, formatRate, listed } from "../../command/text.ts";
import { matcher } from "../../../admin/names.ts";
import { agreed, configJson, permsOf, topicFacts } from "../../../admin/topics/topic_facts.ts";
import { countTopics, topicExtras, waitingCounts } from "../../../admin/topics/topic_counts.ts";

export const topicListCommand = adminCommand({
  name: "list",
  summary: "List topics",
  help: "PATTERN is a substring, or uses * and ?.",
  operands: [{ name: "PATTERN", isOptional: true, kind: "topic" }],
  options: {
    ...brokerOptions,
    all: { short: "a", help: "Include retry, dead-letter and system topics" },
    long: { short: "l", help: "Add message counts, rate and age of the last message" },
    quiet: { short: "q", help: "Print only names, one per line" },
  },
  examples: [
    ["topic list", "List user topics with their queues and permissions"],
    ["topic list 'order*' --long", "List matching topics with message counts"],
    ["topic list -q | xargs -n 1 rmq topic stats", "Pass the names to another command"],
  ],
  json: `{"topics": [{"topic", "kind": user|retry|dlq|system, "messageType",
  "brokers": [{"cluster", "broker", "readQueues", "writeQueues", "perm", "order", "attributes": {name: text}}],
  "messages", "scheduled", "undecided", "abandoned", "inPerSecond", "lastMessageMs" (these with --long)}],
 "failures"}`,
  isListing: true,
  async run({ cluster, given, operands, out }) {
    const isWanted = matcher(operands[0]);
    const topics = (await topicFacts(cluster, given))
      .filter(({ topic, kind }) => isWanted(topic) && (given.all || kind === "user"));
    const counts = given.long ? await countTopics(cluster, topics) : undefined;
    const extras = given.long ? await topicExtras(cluster, await cluster.readers(given)) : undefined;
    if (out.isJson) {
      const json = topics.map((facts) => ({
        topic: facts.topic,
        kind: facts.kind,
        messageType: facts.messageType,
        brokers: facts.configs.map(configJson),
        ...counts?.get(facts.topic),
        ...extras && waitingCounts(extras, facts.topic),
      }));
      return await out.json({ topics: json, failures: cluster.failures });
    }
    if (given.quiet) return await out.write(topics.map(({ topic }) => `${topic}\n`).join(""));
    if (topics.length === 0) {
      const hint = given.all ? "" : " Use --all to include system topics.";
      const which = operands.length === 0 ? "topics" : "matching topics";
      return await out.line(cluster.nothing(`No ${which}.${hint}`, `there are ${which}`));
    }
    const nowMs = Date.now();
    await out.table({
      columns: [
        { head: "TOPIC", isFlexible: true },
        { head: "TYPE", isOptional: true },
        { head: "QUEUES", isNumber: true },
        { head: "PERM" },
        ...counts === undefined ? [] : [
          { head: "MESSAGES", isNumber: true },
          { head: "IN/S", isNumber: true },
          { head: "LAST", isNumber: true },
        ] as const,
        ...extras?.isKnown
          ? [{ head: "SCHEDULED", isNumber: true }, { head: "UNDECIDED", isNumber: true }] as const
          : [],
        { head: "BROKERS", isFlexible: true, isOptional: true },
      ],
      rows: topics.map((facts) => {
        const count = counts?.get(facts.topic);
        return [
          facts.topic,
          facts.kind === "user" ? facts.messageType : facts.kind,
          agreed(facts.configs.map(([, config]) => config.writeQueueNums)),
          permsOf(facts.configs),
          ...count === undefined
            ? []
            : [count.messages, formatRate(count.inPerSecond), formatAge(count.lastMessageMs, nowMs)],
          ...extras?.isKnown ? [extras.of(facts.topic).scheduled, extras.of(facts.topic).undecided] : [],
          listed(brokerNames(facts.configs)),
        ];
      }),
    });
  },
});
