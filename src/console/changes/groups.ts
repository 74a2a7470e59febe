// SPDX-License-Identifier: Apache-2.0
import {
  applyGroupChange,
  applyGroupDelete,
  applyGroupMode,
  type GroupChange,
  type GroupSettings,
  previewGroupCreate,
  previewGroupDelete,
  previewGroupMode,
  previewGroupPause,
  previewGroupUpdate,
} from "../../admin/groups/group_changes.ts";
import { GROUP_SETTINGS } from "../../admin/attribute_settings.ts";
import { attributeChanges, changedAttributes } from "../../admin/config_change.ts";
import { MAX_QUEUES } from "../../admin/topics/topic_changes.ts";
import { type GroupConfig, groupConfig } from "../../protocol/bodies/subscription_group.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { groupNameProblem } from "../../protocol/topic_name.ts";
import { shortened } from "../text/body.ts";
import { groupOf } from "../pages/subjects.ts";
import type { Text } from "../text/locale.ts";
import { plural, UNKNOWN } from "../text/numbers.ts";
import type { View } from "../view.ts";
import { href } from "../web/href.ts";
import { attributeFields, enteredAttributes } from "./attribute_fields.ts";
import {
  answersOf,
  type Change,
  type Changes,
  choiceFields,
  clusterField,
  differencesOf,
  type Field,
  type Input,
  namesOf,
  type Plan,
  switchField,
} from "./change.ts";

const NUMBERS = ["retryMaxTimes", "retryQueueNums", "brokerId", "whichBrokerWhenConsumeSlowly"] as const;
const SWITCHES = [
  "consumeEnable",
  "consumeMessageOrderly",
  "consumeBroadcastEnable",
  "consumeFromMinEnable",
  "notifyConsumerIdsChangedEnable",
] as const;

export const GROUP_CHANGES: Changes = {
  "/new/group": create,
  "/groups/:group/settings": update,
  "/groups/:group/pause": (view) => switchConsuming(view, false),
  "/groups/:group/resume": (view) => switchConsuming(view, true),
  "/groups/:group/mode": mode,
  "/groups/:group/delete": remove,
};

const MAX_HINT_CHARS = 200;

/** Suggests the group's topics, and accepts any: a new group has none. */
export function topicField(view: View): Field {
  const topics = [...groupOf(view).topics.keys()].filter((topic) => !isRetryTopic(topic));
  return {
    name: "topic",
    label: view.w.topic,
    value: topics[0],
    hint: topics.length > 1 ? shortened(topics.join(", "), MAX_HINT_CHARS) : "",
    isRequired: true,
  };
}

function settingFields(view: View, existing?: GroupConfig): Field[] {
  const { t } = view;
  const config = existing ?? groupConfig("");
  const [retries, ...rare] = NUMBERS.map((name): Field => ({
    name,
    label: name,
    kind: "number",
    value: config[name],
    isRare: true,
  }));
  return [
    { ...retries, label: t("Retries before a message is dead", "进入死信前的重试次数"), isRare: false },
    ...attributeFields(view, GROUP_SETTINGS, existing === undefined ? [] : [existing]),
    ...rare,
    ...SWITCHES.map((name) => switchField(view, name, name, config[name])),
    ...choiceFields(view),
  ];
}

function settingsOf(view: View, input: Input): GroupSettings {
  const { values, deleted } = enteredAttributes(view, GROUP_SETTINGS, input);
  return {
    ...Object.fromEntries(NUMBERS.map((name) => [name, input.number(name)])),
    ...Object.fromEntries(SWITCHES.map((name) => [name, input.flag(name)])),
    retryQueueNums: input.number("retryQueueNums", 0, MAX_QUEUES),
    attributes: attributeChanges(values, deleted),
  };
}

function valuesOf(config: GroupConfig) {
  return Object.fromEntries([
    ...[...NUMBERS, ...SWITCHES].map((name) => [name, config[name]]),
    ...config.attributes,
  ]);
}

function planOf(change: GroupChange, [english, chinese]: Text): Plan {
  const where = namesOf(change.brokers.map(({ broker }) => broker));
  // A planned configuration holds only the changes to attributes, each with its sign.
  const outcomes = change.brokers.map(({ broker, before, after }) => {
    return {
      broker,
      before,
      after: { ...after, attributes: changedAttributes(before?.attributes, after.attributes) },
    };
  });
  return {
    effect: [
      `${english} group ${change.group} on ${where}`,
      `在 ${where} 上${chinese}消费组 ${change.group}`,
    ],
    differences: differencesOf(outcomes, valuesOf),
    next: href("groups", change.group),
    apply: (cluster) => answersOf(applyGroupChange(cluster, change)),
  };
}

function create(view: View): Change {
  return {
    title: view.t("New group", "新建消费组"),
    back: "/groups",
    fields: [{ name: "name", label: view.w.name, isRequired: true }, ...settingFields(view)],
    async plan(input, cluster) {
      const group = input.required("name");
      const problem = groupNameProblem(group);
      if (problem) throw input.invalid("name", problem, `名称无效（${problem}）`);
      return planOf(await previewGroupCreate(cluster, group, settingsOf(view, input), input.choice), [
        "Create",
        "创建",
      ]);
    },
  };
}

function update(view: View): Change {
  const { name, config } = groupOf(view);
  return {
    title: view.t(`Settings of ${name}`, `${name} 的设置`),
    fields: settingFields(view, config),
    plan: async (input, cluster) =>
      planOf(await previewGroupUpdate(cluster, name, settingsOf(view, input), input.choice), [
        "Change",
        "修改",
      ]),
  };
}

function switchConsuming({ t, params: { group } }: View, consumeEnable: boolean): Change {
  const verb: Text = consumeEnable ? ["Resume", "恢复"] : ["Pause", "暂停"];
  return {
    title: `${t(...verb)} ${group}`,
    fields: [],
    plan: async (_, cluster) => planOf(await previewGroupPause(cluster, group, !consumeEnable, {}), verb),
  };
}

function mode(view: View): Change {
  const { t, params: { group } } = view;
  return {
    title: t(`Pop or pull for ${group}`, `${group} 的消费模式`),
    fields: [
      topicField(view),
      {
        name: "mode",
        label: t("Mode", "模式"),
        choices: ["POP", "PULL"],
        isRequired: true,
        hint: t("For 5.x clients with clientRebalance=false", "适用于 clientRebalance=false 的 5.x 客户端"),
      },
      { name: "share", label: "popShareQueueNum", kind: "number", isRare: true },
      ...choiceFields(view),
    ],
    async plan(input, cluster) {
      const topic = input.required("topic");
      const mode = input.text("mode") === "POP" ? "POP" : "PULL";
      const popShareQueueNum = input.number("share") ?? 0;
      const change = await previewGroupMode(
        cluster,
        { consumerGroup: group, topic, mode, popShareQueueNum },
        input.choice,
      );
      const where = namesOf(change.brokers);
      return {
        effect: [
          `Let ${group} consume ${topic} by ${mode} on ${where}`,
          `在 ${where} 上让 ${group} 以 ${mode} 模式消费 ${topic}`,
        ],
        differences: popShareQueueNum > 0 ? [["popShareQueueNum", UNKNOWN, popShareQueueNum]] : [],
        apply: (cluster) => answersOf(applyGroupMode(cluster, change)),
      };
    },
  };
}

function remove(view: View): Change {
  const { t, params: { group } } = view;
  return {
    title: t(`Delete ${group}`, `删除 ${group}`),
    fields: [
      { name: "keepsOffsets", label: t("Keep its offsets", "保留消费位点"), kind: "flag" },
      { name: "deletesDeadLetters", label: t("Also delete its dead letters", "同时删除死信"), kind: "flag" },
      ...clusterField(view),
    ],
    async plan(input, cluster) {
      const keepsOffsets = input.flag("keepsOffsets") ?? false;
      const deletesDeadLetters = input.flag("deletesDeadLetters") ?? false;
      const deletion = await previewGroupDelete(cluster, group, {
        ...input.choice,
        keepsOffsets,
        deletesDeadLetters,
      });
      const [where, topics, online] = [
        namesOf(deletion.brokers),
        deletion.topics.join(", "),
        deletion.members.length,
      ];
      return {
        effect: [
          `Delete group ${group} with ${keepsOffsets ? "" : "its offsets and "}${topics} on ${where}`,
          `删除 ${where} 上的消费组 ${group}${keepsOffsets ? "" : "、其位点"}及 ${topics}`,
        ],
        warnings: [
          online > 0 &&
          t(
            `It has ${plural(online, "connected consumer")}, which may create it again.`,
            `仍有 ${online} 个消费者在线，它们可能会重新创建该组。`,
          ),
        ],
        basis: [where, online],
        nameToType: group,
        next: "/groups",
        apply: (cluster) => answersOf(applyGroupDelete(cluster, deletion)),
      };
    },
  };
}
