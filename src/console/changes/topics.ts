// SPDX-License-Identifier: Apache-2.0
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
} from "../../admin/topics/topic_changes.ts";
import { reorderedBy } from "../../admin/topics/moved_keys.ts";
import { shortPerm } from "../../admin/topics/topic_facts.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { topicNameProblem } from "../../protocol/topic_name.ts";
import { topicOf } from "../pages/subjects.ts";
import { count, plural } from "../text/numbers.ts";
import type { View } from "../view.ts";
import { href } from "../web/href.ts";
import {
  answersOf,
  type Change,
  type Changes,
  choiceFields,
  clusterField,
  common,
  differencesOf,
  type Field,
  type Input,
  namesOf,
  switchField,
} from "./change.ts";
import { TOPIC_SETTINGS } from "../../admin/attribute_settings.ts";
import { DEDUP_WINDOW } from "../../protocol/dedup.ts";
import { attributeFields, enteredAttributes } from "./attribute_fields.ts";

export const TOPIC_CHANGES: Changes = {
  "/new/topic": create,
  "/topics/:topic/settings": update,
  "/topics/:topic/delete": remove,
};

function settingFields(view: View, configs: readonly TopicConfig[]): Field[] {
  const { t } = view;
  const unset = ["", configs.length === 0 ? t("default", "默认") : t("unchanged", "不变")] as const;
  const perms = [["6", t("read and write", "读写")], ["4", t("read only", "只读")], [
    "2",
    t("write only", "只写"),
  ], ["0", t("none", "禁止")]] as const;
  return [
    {
      name: "perm",
      label: t("Permissions", "权限"),
      choices: [unset, ...perms],
      value: common(configs.map(({ perm }) => perm)),
    },
    ...choiceFields(view),
    switchField(
      view,
      "order",
      t("Keep queues fixed (order)", "固定队列（order）"),
      configs.some(({ order }) => order),
    ),
    ...attributeFields(view, TOPIC_SETTINGS, configs),
    { name: "sysFlag", label: "topicSysFlag", kind: "number", isRare: true },
  ];
}

function settingsOf(view: View, input: Input): TopicSettings {
  const queues = (name: string) => input.number(name, 1, MAX_QUEUES);
  const { values, deleted, cleared } = enteredAttributes(view, TOPIC_SETTINGS, input);
  return {
    readQueues: queues("readQueues") ?? queues("queues"),
    writeQueues: queues("writeQueues") ?? queues("queues"),
    perm: input.number("perm"),
    order: input.flag("order"),
    sysFlag: input.number("sysFlag"),
    attributes: values,
    deletedAttributes: deleted,
    clearedAttributes: cleared,
  };
}

function valuesOf({ readQueueNums, writeQueueNums, perm, order, topicSysFlag, attributes }: TopicConfig) {
  return {
    readQueueNums,
    writeQueueNums,
    perm: shortPerm(perm),
    order,
    topicSysFlag,
    ...Object.fromEntries(attributes),
  };
}

function planOf(change: TopicChange) {
  return {
    differences: differencesOf(change.brokers, valuesOf),
    // The queue list of an ordered topic is kept by name servers.
    needsSuper: change.settings.order === false,
    next: href("topics", change.topic),
  };
}

/** A set knows only its own messages, and clients prefer another set for a retry. */
function dedupWarning({ t, observer }: View, { topic, brokers }: TopicChange): string | false {
  const holders = observer.topics.get(topic)?.configs.map(([{ name }]) => name) ?? [];
  const sets = new Set([...holders, ...brokers.map(({ broker }) => broker.name)]);
  return sets.size > 1 && brokers.some(({ after }) => after.attributes.has(DEDUP_WINDOW)) && t(
    "A repeat is recognized only on the broker set that has the first try, and clients retry on another set. Keep the topic on one set, or send each message to a chosen queue.",
    "只有收到首次发送的副本组才能识别重发，而客户端会向其他副本组重试。请把主题只放在一个副本组上，或把每条消息发往指定队列。",
  );
}

function orderWarning({ t }: View, groups: readonly string[]): string | false {
  return groups.length > 0 && t(
    `Keys move to other queues, so new messages can overtake the backlog of ${groups.join(", ")}.`,
    `业务键会改用其他队列，新消息可能先于 ${groups.join("、")} 的堆积消息被消费。`,
  );
}

function create(view: View): Change {
  const { t, w } = view;
  return {
    title: t("New topic", "新建主题"),
    back: "/topics",
    fields: [
      { name: "name", label: w.name, isRequired: true },
      {
        name: "queues",
        label: t("Queues per broker", "每个 Broker 的队列数"),
        kind: "number",
        value: DEFAULT_QUEUES,
      },
      ...settingFields(view, []),
    ],
    async plan(input, cluster) {
      const topic = input.required("name");
      const problem = topicNameProblem(topic);
      if (problem) throw input.invalid("name", problem, `名称无效（${problem}）`);
      const change = await previewTopicCreate(cluster, topic, settingsOf(view, input), input.choice);
      const where = namesOf(change.brokers.map(({ broker }) => broker));
      return {
        ...planOf(change),
        effect: [`Create topic ${topic} on ${where}`, `在 ${where} 上创建主题 ${topic}`],
        warnings: [dedupWarning(view, change), orderWarning(view, await reorderedBy(cluster, change))],
        apply: (cluster) => answersOf(applyTopicChange(cluster, change)),
      };
    },
  };
}

function update(view: View): Change {
  const { t, params: { topic } } = view;
  const configs = topicOf(view).configs.map(([, config]) => config);
  return {
    title: t(`Settings of ${topic}`, `${topic} 的设置`),
    fields: [
      {
        name: "writeQueues",
        label: t("Write queues per broker", "每个 Broker 的写队列数"),
        kind: "number",
        value: common(configs.map((one) => one.writeQueueNums)),
        hint: t("To shrink a topic, lower this first.", "缩容时请先减少写队列。"),
      },
      {
        name: "readQueues",
        label: t("Read queues per broker", "每个 Broker 的读队列数"),
        kind: "number",
        value: common(configs.map((one) => one.readQueueNums)),
        hint: t("Lower this when the queues are consumed.", "待消费完毕后再减少读队列。"),
      },
      ...settingFields(view, configs),
    ],
    async plan(input, cluster) {
      const change = await previewTopicUpdate(cluster, topic, settingsOf(view, input), input.choice);
      const { messages, groups } = await strandedBy(cluster, change);
      const atRisk = await removedFromHiddenGroups(cluster, change);
      const where = namesOf(change.brokers.map(({ broker }) => broker));
      return {
        ...planOf(change),
        effect: [`Change topic ${topic} on ${where}`, `修改 ${where} 上的主题 ${topic}`],
        warnings: [
          dedupWarning(view, change),
          orderWarning(view, await reorderedBy(cluster, change)),
          messages > 0 &&
          t(
            `${groups.join(", ")} must still consume ${
              plural(messages, "message")
            } in the removed queues, which only rmq 0.4.0 and later keep readable.`,
            `${groups.join("、")} 尚未消费被移除队列中的 ${
              count(messages)
            } 条消息；仅 rmq 0.4.0 及以上版本会保持这些队列可读。`,
          ),
          atRisk > 0 &&
          t(
            `Groups that you may not see can miss up to ${plural(atRisk, "message")} in the removed queues.`,
            `你无权查看的消费组可能无法消费被移除队列中最多 ${count(atRisk)} 条消息。`,
          ),
          change.brokers.some(({ after }) => after.writeQueueNums > after.readQueueNums) &&
          t(
            "With more write queues than read queues, Apache brokers leave some messages unread.",
            "写队列多于读队列时，Apache Broker 上的部分消息不会被消费。",
          ),
        ],
        nameToType: messages > 0 || atRisk > 0 ? topic : undefined,
        apply: (cluster) => answersOf(applyTopicChange(cluster, change)),
      };
    },
  };
}

function remove(view: View): Change {
  const { t, params: { topic } } = view;
  return {
    title: t(`Delete ${topic}`, `删除 ${topic}`),
    fields: clusterField(view),
    async plan(input, cluster) {
      const deletion = await previewTopicDelete(cluster, topic, input.choice);
      const { messages, retries, mayHaveMoreRetries, groups, hidesGroups } = deletion;
      const waiting = `${count(retries)}${mayHaveMoreRetries ? "+" : ""}`;
      const where = namesOf(deletion.brokers);
      return {
        effect: [
          `Delete topic ${topic} and its ${plural(messages, "message")} on ${where}`,
          `删除 ${where} 上的主题 ${topic} 及其 ${count(messages)} 条消息`,
        ],
        warnings: [
          groups.length > 0 &&
          t(`It is consumed by ${groups.join(", ")}.`, `以下消费组在消费它：${groups.join("、")}。`),
          (retries > 0 || mayHaveMoreRetries) &&
          t(`Its waiting retries are dropped too: ${waiting}.`, `等待重试的消息也会被丢弃：${waiting} 条。`),
          hidesGroups &&
          t("It is consumed by groups that you may not see.", "有你无权查看的消费组在消费它。"),
        ],
        // The count of a busy topic is never the same twice.
        basis: [where, groups, messages > 0],
        nameToType: topic,
        next: "/topics",
        apply: (cluster) => answersOf(applyTopicDelete(cluster, deletion)),
      };
    },
  };
}
