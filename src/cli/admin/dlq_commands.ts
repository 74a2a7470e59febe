// SPDX-License-Identifier: Apache-2.0
import { pull } from "../../client/admin/messages.ts";
import { topicStats } from "../../client/admin/topics.ts";
import type { ReceivedMessage } from "../../client/received_message.ts";
import { Producer } from "../../client/producer.ts";
import { Property } from "../../protocol/message/properties.ts";
import { DLQ_PREFIX, dlqTopicOf, retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { UsageError } from "../../base/usage_error.ts";
import { plainBody } from "../command/message_body.ts";
import { counted, formatAge } from "../command/text.ts";
import { brokersOf, type Cluster } from "../../client/admin/cluster.ts";
import { adminCommand, brokerOptions, groupOperand, yesOption } from "./command.ts";
import { confirm } from "../command/confirm.ts";
import { membershipOf } from "../../client/admin/group_facts.ts";
import { describeError } from "../../client/admin/sentences.ts";
import { matcher } from "../../client/admin/names.ts";
import { oneTopic, topicFacts, UnknownTopicError } from "../../client/admin/topic_facts.ts";
import { countsOf } from "./topic_list.ts";
import { timeRange } from "../command/time_range.ts";

const list = adminCommand({
  name: "list",
  summary: "List groups that have dead letters",
  operands: [{ name: "PATTERN", isOptional: true, kind: "group" }],
  options: brokerOptions,
  examples: [
    ["dlq list", "Count the dead letters of each group"],
    ["message tail '%DLQ%billing'", "Read the dead letters of one group"],
  ],
  json: `{"groups": [{"group", "topic", "messages", "lastMessageMs"}], "failures"}`,
  async run({ cluster, given, operands, out }) {
    const isWanted = matcher(operands[0]);
    const groups = [];
    for (const { topic, kind, configs } of await topicFacts(cluster, given)) {
      const group = topic.slice(DLQ_PREFIX.length);
      if (kind !== "dlq" || !isWanted(group)) continue;
      let [messages, lastMessageMs] = [0, 0];
      for (const [, table] of await cluster.each(brokersOf(configs), (one) => topicStats(one, topic))) {
        if (table === undefined) continue;
        const counts = countsOf(table);
        messages += counts.messages;
        lastMessageMs = Math.max(lastMessageMs, counts.lastMessageMs);
      }
      groups.push({ group, topic, messages, lastMessageMs });
    }
    if (out.isJson) return await out.json({ groups, failures: cluster.failures });
    if (groups.length === 0) return await out.line("No group has dead letters.");
    const nowMs = Date.now();
    await out.table({
      columns: [
        { head: "GROUP", isFlexible: true },
        { head: "MESSAGES", isNumber: true },
        { head: "LAST", isNumber: true },
        { head: "TOPIC", isFlexible: true, isOptional: true },
      ],
      rows: groups.map((one) => [one.group, one.messages, formatAge(one.lastMessageMs, nowMs), one.topic]),
    });
  },
});

const resend = adminCommand({
  name: "resend",
  summary: "Redeliver dead letters to a group",
  help: "Sends copies to the group's retry topic, so no other group receives them. The dead letters " +
    "remain until they expire: select them by ID or time to avoid resending them twice. Apache " +
    "brokers since 5.1.1 dead-letter the copies again if the group consumes in order " +
    "(MessageListenerOrderly); stop the group a minute earlier, or use --to-topic.",
  operands: [groupOperand, { name: "ID", isOptional: true, isRepeated: true }],
  options: {
    all: { help: "Resend all dead letters" },
    from: { value: "TIME", help: "Only those dead-lettered since TIME: 2h (ago), 04:30, 2026-11-21T04:30" },
    to: { value: "TIME", help: "Only those dead-lettered before TIME" },
    "to-topic": { help: "Send to the original topic, and thus to all of its groups" },
    ...yesOption,
  },
  examples: [
    ["dlq resend billing --from 2h", "Resend the dead letters of the last two hours"],
    ["dlq resend billing AC11000200012A139A5C8E3B7F8C0000", "Resend one message"],
  ],
  json: `{"group", "resent": [{"messageId", "newMessageId", "topic"}], "failed": [{"messageId", "error"}],
 "failures"}`,
  async run({ cluster, given, operands, out, surroundings }) {
    const [group, ...ids] = operands;
    const range = timeRange(given, Date.now());
    if (ids.length === 0 && !given.all && range.fromMs === undefined && range.toMs === undefined) {
      throw new UsageError("select dead letters by ID, --from, --to or --all.");
    }
    const isSelected = (message: ReceivedMessage) =>
      (ids.length === 0 || ids.includes(message.messageId) || ids.includes(originalIdOf(message))) &&
      message.storeTimestampMs >= (range.fromMs ?? 0) && message.storeTimestampMs < (range.toMs ?? Infinity);
    const letters = await readTopic(cluster, dlqTopicOf(group), isSelected);
    if (letters.length === 0) throw new Error(`${group} has no matching dead letters.`);
    if (!given["to-topic"]) await requireRetryTopic(cluster, group);
    await confirm(surroundings, given.yes, `Resend ${counted(letters.length, "dead letter")} to ${group}`);
    const producer = new Producer(cluster.producerOptions);
    const resent = [];
    const failed = [];
    try {
      for (const letter of letters) {
        const messageId = letter.messageId;
        const topic = given["to-topic"] ? letter.properties.get(Property.RETRY_TOPIC) : retryTopicOf(group);
        const body = plainBody(letter);
        try {
          if (topic === undefined) throw new Error("the original topic is unknown");
          if (body === undefined) throw new Error("cannot decompress the message body");
          const sent = await producer.send({
            topic,
            body,
            tags: letter.tags,
            keys: letter.properties.get(Property.KEYS),
            properties: propertiesOf(letter, given["to-topic"]),
          });
          resent.push({ messageId, newMessageId: sent.messageId, topic });
        } catch (error) {
          failed.push({ messageId, error: describeError(error) });
        }
      }
    } finally {
      producer.stop();
    }
    if (out.isJson) await out.json({ group, resent, failed, failures: cluster.failures });
    else await out.line(`Resent ${resent.length} of ${letters.length} dead letters to ${group}.`);
    for (const { messageId, error } of failed) {
      surroundings.complain(`rmq dlq resend: ${messageId}: ${error}\n`);
    }
    return failed.length > 0 ? 1 : 0;
  },
});

async function requireRetryTopic(cluster: Cluster, group: string): Promise<void> {
  const topic = retryTopicOf(group);
  if (await cluster.askNameServer((nameServer) => nameServer.topicRoute(topic)) === undefined) {
    throw new Error(
      `${group} has no retry topic because no consumer has connected yet. Start one, or use --to-topic.`,
    );
  }
  const { online } = await membershipOf(cluster, await cluster.readers(), group);
  if (online === undefined || online.subscriptions.has(topic)) return;
  throw new Error(
    `the consumers of ${group} do not read ${topic} (pop consumers never do); use --to-topic.`,
  );
}

function originalIdOf(message: ReceivedMessage): string {
  return message.properties.get(Property.ORIGIN_MESSAGE_ID) ?? "";
}

/** Properties that a send sets again, or that describe the earlier delivery. */
const DROPPED_PROPERTIES: ReadonlySet<string> = new Set([
  Property.UNIQ_KEY,
  Property.WAIT,
  Property.KEYS,
  Property.TAGS,
  Property.CLUSTER,
  Property.MSG_REGION,
  Property.TRACE_ON,
  Property.DELAY,
  Property.REAL_TOPIC,
  Property.REAL_QUEUE_ID,
  Property.POP_CK,
  Property.TRANSACTION_PREPARED,
  Property.TIMER_DELAY_SEC,
  Property.TIMER_DELAY_MS,
  Property.TIMER_DELIVER_MS,
  Property.TIMER_OUT_MS,
  "RECONSUME_TIME",
  "MAX_RECONSUME_TIMES",
  "1ST_POP_TIME",
  "MIN_OFFSET",
  "MAX_OFFSET",
  "CONSUME_START_TIME",
]);

/** The user's properties, plus the original topic and message ID. */
function propertiesOf(letter: ReceivedMessage, isToTopic: boolean): Record<string, string> {
  const properties = Object.fromEntries(
    [...letter.properties].filter(([name]) => !DROPPED_PROPERTIES.has(name)),
  );
  properties[Property.ORIGIN_MESSAGE_ID] ??= letter.messageId;
  if (isToTopic) delete properties[Property.RETRY_TOPIC];
  return properties;
}

/** The matching messages of a topic, sorted by store time. */
async function readTopic(
  cluster: Cluster,
  topic: string,
  isSelected: (message: ReceivedMessage) => boolean,
): Promise<ReceivedMessage[]> {
  const { configs } = await oneTopic(cluster, topic, {}).catch((error) => {
    if (!(error instanceof UnknownTopicError)) throw error;
    throw new Error(`${topic.slice(DLQ_PREFIX.length)} has no dead letters.`);
  });
  const messages: ReceivedMessage[] = [];
  for (const [broker, { readQueueNums }] of configs) {
    for (let queueId = 0; queueId < readQueueNums; queueId++) {
      await cluster.attempt(broker, async () => {
        let offset = 0;
        for (;;) {
          const pulled = await pull(broker, { topic, queueId, offset, maxCount: 32 });
          messages.push(...pulled.messages.filter(isSelected));
          const isAtEnd = pulled.nextOffset >= pulled.maxOffset && pulled.messages.length === 0;
          if (isAtEnd || pulled.nextOffset === offset) break;
          offset = pulled.nextOffset;
        }
      });
    }
  }
  return messages.sort((a, b) => a.storeTimestampMs - b.storeTimestampMs);
}

export const dlqCommands = [list, resend];
