// SPDX-License-Identifier: Apache-2.0
/**
 * Every attribute of topics and groups. An entry is all that the broker's check, the commands' options, `show` and
 * the console need; the attribute's behaviour is the only other place. [RMQ TopicAttributes, SubscriptionGroupAttributes]
 */
import { parseMoment } from "../base/text/time_text.ts";
import { MIRROR_CLOSED, MIRROR_FOLLOWS } from "./bodies/mirror.ts";
import type { TopicConfig } from "./bodies/topic_config.ts";
import { DELIVERIES, DELIVERY, MEMBER_TIMEOUT, MEMBER_TIMEOUT_RANGE, memberTimeoutMs } from "./broadcast.ts";
import { DEDUP_WINDOW, DEDUP_WINDOW_RANGE, dedupWindowMs } from "./dedup.ts";
import { DEPLOY_GUARD } from "./deploy_guard.ts";
import {
  CONCERNS,
  DEFAULT_MAX_FAILURES_PERCENT,
  MAX_DELAY,
  MAX_FAILURES,
  maxDelayMs,
  parseSilence,
  SILENCE,
  silenceText,
  silenceValueOf,
} from "./expectations.ts";
import { KEEP_UNTIL_CONSUMED, unkeptKindOf } from "./keep.ts";
import { LiteAttribute } from "./lite.ts";
import { ANY_NAMESPACE, isValidNamespace, NAMESPACE } from "./namespace.ts";
import { POP_FROM, popFromMs } from "./pop_start.ts";
import {
  DLQ_RESERVE_TIME,
  isDefaultRetention,
  RESERVE_TIME,
  reserveTimeOf,
  RETENTION_FORMS,
  retentionMsOf,
  retentionText,
} from "./retention.ts";
import { isInternalTopic, isUserTopic } from "./topic_rules.ts";

type Texts = readonly [english: string, chinese: string];

export interface Attribute {
  /** Whether the value can change after the topic or group is created. */
  readonly changeable: boolean;
  /** Why a stored value is invalid; undefined if it is valid. */
  problem(value: string): string | undefined;
  /** Absent if only `--attribute NAME=VALUE` sets the attribute. */
  readonly setting?: AttributeSetting;
}

export interface TopicAttribute extends Attribute {
  /** The kind of topics that can't have this value, if `topic` is one of them. */
  unfitTopics?(topic: TopicConfig, value: string): string | undefined;
}

/** How people set and see an attribute. */
export interface AttributeSetting {
  /** The name of the commands' option, and of the console's field. */
  readonly option: string;
  /** Stands for the option's value in `--help`. */
  readonly placeholder: string;
  readonly help: string;
  readonly label: Texts;
  readonly hint?: Texts;
  /** The console offers these, with their labels, in place of a text field. */
  readonly choices?: readonly (readonly [text: string, label: Texts])[];
  /** Folded away in the console's form. */
  readonly isRare?: true;
  /** What tools show without the attribute. If `parse` has no value for it, typing it removes a topic's attribute. */
  readonly defaultText: string;
  /** What may be typed, for an error message. */
  readonly takes: string;
  /** The value to store; undefined if the text is invalid. */
  parse(text: string, nowMs: number): string | undefined;
  /** A stored value as people type it; undefined if it means the default. Without this function, the value itself. */
  format?(value: string): string | undefined;
  /** A phrase for the heading of the console's page. Absent if that page and `topic show` have their own display. */
  summary?(text: string): Texts;
}

const SILENCE_ATTRIBUTE: Attribute = {
  changeable: true,
  problem: (value) =>
    parseSilence(value) === undefined ? "is not off, or a time in ms with optional concerns" : undefined,
  setting: {
    option: "silence",
    placeholder: "DURATION|off",
    help: "Leave it out of doctor's findings and the alerts for this time, such as 2h,\n" +
      "except for lost messages. 2h/backlog silences one concern",
    label: ["Silence findings", "静默检查结果"],
    hint: [
      "Such as 2h, or off. Lost messages are still reported. 2h/backlog silences one concern.",
      "例如 2h，或 off。消息丢失仍会报告。2h/backlog 只静默一类问题。",
    ],
    defaultText: "off",
    takes: `off, or a duration of up to a year such as 2h or 2h/backlog+failures (concerns: ${
      CONCERNS.join(", ")
    })`,
    parse: silenceValueOf,
    format: silenceText,
    summary: (end) => [`silenced until ${end}`, `静默至 ${end}`],
  },
};

/** @param defaultText see `AttributeSetting`. A topic has `any` only if its namespaces share it on purpose. */
function namespaceAttribute(defaultText: string): Attribute {
  return {
    changeable: true,
    problem: (value) => isValidNamespace(value) ? undefined : "is not any or the name of a namespace",
    setting: {
      option: "namespace",
      placeholder: "NAME|any",
      help: "Refuse 5.x clients that name another namespace",
      label: ["Namespace", "命名空间"],
      hint: [
        "5.x clients of other namespaces are refused; any allows all.",
        "拒绝其他命名空间的 5.x 客户端；any 表示允许全部。",
      ],
      isRare: true,
      defaultText,
      takes: "any, or a name of letters, digits and _.%|-",
      parse: (text) => isValidNamespace(text) && text !== "unset" ? text : undefined,
      summary: (name) => [`namespace ${name}`, `命名空间 ${name}`],
    },
  };
}

export const TOPIC_ATTRIBUTES: ReadonlyMap<string, TopicAttribute> = new Map<string, TopicAttribute>([
  ["queue.type", { changeable: false, problem: oneOf(["SimpleCQ", "BatchCQ"]) }],
  ["cleanup.policy", { changeable: false, problem: oneOf(["DELETE", "COMPACTION"]) }],
  ["message.type", {
    changeable: true,
    problem: oneOf(["UNSPECIFIED", "NORMAL", "FIFO", "DELAY", "TRANSACTION", "PRIORITY", "LITE", "MIXED"]),
    setting: {
      option: "type",
      placeholder: "TYPE",
      help: "Message type, checked by 5.x clients:\nNORMAL, FIFO, DELAY, TRANSACTION, PRIORITY or LITE",
      label: ["Message type", "消息类型"],
      choices: ["NORMAL", "FIFO", "DELAY", "TRANSACTION"].map((type) => [type, [type, type]]),
      defaultText: "UNSPECIFIED",
      takes: "a message type",
      // The broker checks the type, because Apache's versions know different ones.
      parse: (text) => text.toUpperCase(),
    },
  }],
  [MIRROR_CLOSED, { changeable: true, problem: oneOf(["true", "false"]) }],
  [LiteAttribute.EXPIRATION, { changeable: true, problem: between(-1, 43_200) }],
  [RESERVE_TIME, {
    changeable: true,
    problem: retentionProblem,
    unfitTopics({ topicName, attributes }, value) {
      if (isDefaultRetention(value)) return undefined;
      if (attributes.get("cleanup.policy") === "COMPACTION") return "compacted topics, which keep each key";
      return isInternalTopic(topicName) ? "the broker's own topics" : undefined;
    },
    setting: {
      option: "retention",
      placeholder: "DURATION|default",
      help: "Keep messages for this time, such as 1h or 30d, whether that is\n" +
        "shorter or longer than the broker's default (fileReservedTime)",
      label: ["Retention", "保留时间"],
      hint: [
        "Such as 1h or 30d, or default. A shorter time may delete older messages for good.",
        "例如 1h、30d 或 default。缩短后，更早的消息可能被永久删除。",
      ],
      defaultText: "default",
      takes: `default or ${RETENTION_FORMS}`,
      parse: reserveTimeOf,
      format: retentionText,
      summary: (time) => [`kept for ${time}`, `保留 ${time}`],
    },
  }],
  [KEEP_UNTIL_CONSUMED, {
    changeable: true,
    problem: oneOf(["true", "false"]),
    unfitTopics: ({ topicName, attributes }, value) =>
      value === "true" ? unkeptKindOf(topicName, attributes) : undefined,
    setting: {
      option: "keep-until-consumed",
      placeholder: "yes|no",
      help: "Keep each message until all groups have consumed it, and reject sends\n" +
        "if the disk fills (with default, the broker's setting applies)",
      label: ["Keep until consumed", "保留至消费完毕"],
      hint: [
        "yes, no or default. With no, older unconsumed messages may be deleted for good.",
        "yes、no 或 default。设为 no 后，较早的未消费消息可能被永久删除。",
      ],
      defaultText: "default",
      takes: "yes, no or default",
      parse: (text) => text === "yes" || text === "no" ? String(text === "yes") : undefined,
      format: (value) => value === "true" ? "yes" : "no",
      summary: (text) => [`keep until consumed: ${text}`, `保留至消费完毕：${text}`],
    },
  }],
  [DEDUP_WINDOW, {
    changeable: true,
    problem: (value) => dedupWindowMs(value) === undefined ? `is not ${DEDUP_WINDOW_RANGE}` : undefined,
    unfitTopics: ({ topicName }) =>
      isUserTopic(topicName) ? undefined : "retry, dead-letter and system topics",
    setting: {
      option: "dedup-window",
      placeholder: "DURATION|off",
      help:
        "Store a message only once if it is sent again within this time,\nsuch as 2m (1s to 1h; default off)",
      label: ["Dedup window", "去重窗口"],
      hint: [
        "From 1s to 1h, or off. A message that is sent again within this time is stored once.",
        "1s 到 1h，或 off。在此时间内重发的消息只存储一次。",
      ],
      defaultText: "off",
      takes: `off or ${DEDUP_WINDOW_RANGE}`,
      parse: (text) => dedupWindowMs(text) === undefined ? undefined : text,
      summary: (time) => [`dedup window ${time}`, `去重窗口 ${time}`],
    },
  }],
  [NAMESPACE, namespaceAttribute("unset")],
  [SILENCE, SILENCE_ATTRIBUTE],
]);

/** A group's setting stores its default like any other value, so its `parse` must accept `defaultText`. */
export const GROUP_ATTRIBUTES: ReadonlyMap<string, Attribute> = new Map<string, Attribute>([
  ["priority.factor", { changeable: true, problem: between(0, 100) }],
  // rmq only: the definition of a durable JMS subscription.
  ["jms.subscription", { changeable: true, problem: () => undefined }],
  [MIRROR_FOLLOWS, { changeable: true, problem: () => undefined }],
  [DELIVERY, {
    changeable: true,
    problem: oneOf(DELIVERIES),
    setting: {
      option: "delivery",
      placeholder: "shared|broadcast",
      help: "With broadcast, every gRPC or TypeScript member gets every message\n(default shared)",
      label: ["Delivery", "投递方式"],
      choices: [
        ["shared", ["shared: one member gets each message", "shared：每条消息投递给一个成员"]],
        ["broadcast", ["broadcast: every member gets every message", "broadcast：每个成员收到全部消息"]],
      ],
      isRare: true,
      defaultText: "shared",
      takes: "shared or broadcast",
      parse: (text) => DELIVERIES.find((known) => known === text),
    },
  }],
  [DLQ_RESERVE_TIME, {
    changeable: true,
    problem: retentionProblem,
    setting: {
      option: "dlq-retention",
      placeholder: "DURATION",
      help: "Keep dead letters for this time, such as 14d; default undoes it",
      label: ["Retention of dead letters", "死信保留时间"],
      hint: [
        "Such as 14d, or default. A shorter time may delete older dead letters for good.",
        "例如 14d 或 default。缩短后，更早的死信可能被永久删除。",
      ],
      defaultText: "default",
      takes: `default or ${RETENTION_FORMS}`,
      parse: (text) => text === "default" ? "-1" : reserveTimeOf(text),
      format: retentionText,
      summary: (time) => [`dead letters kept for ${time}`, `死信保留 ${time}`],
    },
  }],
  [MEMBER_TIMEOUT, {
    changeable: true,
    problem: (value) => memberTimeoutMs(value) === undefined ? `is not ${MEMBER_TIMEOUT_RANGE}` : undefined,
    setting: {
      option: "member-timeout",
      placeholder: "DURATION",
      help: "With --delivery broadcast, how long a member that has left can resume\n(default 5m)",
      label: ["Member timeout", "成员超时"],
      hint: [
        "With broadcast, how long a member that has left can resume: from 10s to 7d, by default 5m.",
        "广播时，已离开的成员可在多久内恢复进度：10s 到 7d，默认 5m。",
      ],
      isRare: true,
      defaultText: "5m",
      takes: MEMBER_TIMEOUT_RANGE,
      parse: (text) => memberTimeoutMs(text) === undefined ? undefined : text,
      summary: (time) => [`members can resume for ${time}`, `成员可在 ${time} 内恢复`],
    },
  }],
  [POP_FROM, {
    changeable: true,
    problem: (value) => Number.isNaN(popFromMs(value)) ? "is not first, now or a time in ms" : undefined,
    setting: {
      option: "from",
      placeholder: "first|now|TIME",
      help: "Where consumers start in a topic that is new to them (default now)",
      label: ["Start in a new topic", "新主题的起始位置"],
      hint: [
        "Unless the client chooses: first, now (the default), or a time such as 2h or 2030-01-31T08:00Z.",
        "客户端未指定时生效：first、now（默认），或 2h、2030-01-31T08:00Z 这样的时间。",
      ],
      isRare: true,
      defaultText: "now",
      takes: "first, now, a time or a duration such as 2h",
      parse: (text, nowMs) =>
        text === "first" || text === "now" ? text : parseMoment(text, nowMs)?.toString(),
      format(value) {
        const ms = popFromMs(value);
        return ms === 0 ? "first" : ms ? new Date(ms).toISOString() : undefined;
      },
      summary: (start) => [`starts new topics at ${start}`, `新主题从 ${start} 开始`],
    },
  }],
  [DEPLOY_GUARD, {
    changeable: true,
    problem: oneOf(["on", "off"]),
    setting: {
      option: "deploy-guard",
      placeholder: "on|off",
      help:
        "Keep members that subscribe differently, or share a client id,\nfrom skipping or repeating messages (default on)",
      label: ["Deploy guard", "发布保护"],
      choices: [
        ["on", ["on: skip only what no member wants", "on：只跳过所有成员都不需要的消息"]],
        ["off", ["off: members may skip each other's messages", "off：成员可能跳过彼此的消息"]],
      ],
      isRare: true,
      defaultText: "on",
      takes: "on or off",
      parse: (text) => text === "on" || text === "off" ? text : undefined,
      summary: (state) => [`deploy guard ${state}`, `发布保护 ${state}`],
    },
  }],
  [MAX_DELAY, {
    changeable: true,
    problem: (value) => isMaxDelay(value) ? undefined : "is not default or a duration such as 24h",
    setting: {
      option: "max-delay",
      placeholder: "DURATION|default",
      help: "How long its messages may wait before doctor and the alerts report it,\n" +
        "such as 24h for a group that runs at night",
      label: ["Messages may wait for", "消息可等待时长"],
      hint: [
        "Such as 24h for a group that runs at night, or default. A younger backlog is not reported.",
        "例如夜间运行的消费组可设为 24h，或 default。未超过此时长的堆积不会报告。",
      ],
      defaultText: "default",
      takes: "default or a duration such as 24h",
      parse: (text) => isMaxDelay(text) ? text : undefined,
      format: (value) => value === "default" ? undefined : value,
      summary: (time) => [`messages may wait for ${time}`, `消息可等待 ${time}`],
    },
  }],
  [MAX_FAILURES, {
    changeable: true,
    problem: between(0, 100),
    setting: {
      option: "max-failures",
      placeholder: "PERCENT",
      help:
        `How many of its deliveries may fail before that is reported (default ${DEFAULT_MAX_FAILURES_PERCENT})`,
      label: ["Deliveries that may fail (%)", "允许的投递失败率（%）"],
      isRare: true,
      defaultText: String(DEFAULT_MAX_FAILURES_PERCENT),
      takes: "a whole number from 0 to 100",
      parse: (text) => between(0, 100)(text) === undefined ? text : undefined,
      summary: (percent) => [`${percent}% of deliveries may fail`, `允许 ${percent}% 的投递失败`],
    },
  }],
  [NAMESPACE, namespaceAttribute(ANY_NAMESPACE)],
  [SILENCE, SILENCE_ATTRIBUTE],
  [LiteAttribute.BIND_TOPIC, { changeable: true, problem: () => undefined }],
  [LiteAttribute.MODEL, { changeable: true, problem: oneOf(["Shared", "Exclusive"]) }],
  [LiteAttribute.RESET_WHEN_EXCLUDED, { changeable: true, problem: oneOf(["true", "false"]) }],
  [LiteAttribute.RESET_WHEN_UNSUBSCRIBED, { changeable: true, problem: oneOf(["true", "false"]) }],
  [LiteAttribute.CLIENT_QUOTA, { changeable: true, problem: between(-1, Infinity) }],
  [LiteAttribute.MAX_EVENTS, { changeable: true, problem: between(10, Infinity) }],
  [LiteAttribute.WILDCARD, { changeable: true, problem: () => undefined }],
]);

function isMaxDelay(value: string): boolean {
  return value === "default" || maxDelayMs(value) !== undefined;
}

function retentionProblem(value: string): string | undefined {
  if (isDefaultRetention(value) || retentionMsOf(value) !== undefined) return undefined;
  return `is not -1, a number of hours or ${RETENTION_FORMS}`;
}

function oneOf(legal: readonly string[]): Attribute["problem"] {
  return (value) => legal.includes(value) ? undefined : `is not one of ${legal.join(", ")}`;
}

function between(min: number, max: number): Attribute["problem"] {
  return (value) => {
    const number = /^[+-]?[0-9]{1,19}$/.test(value) ? Number(value) : NaN;
    return number >= min && number <= max ? undefined : `is not in range(${min}, ${max})`;
  };
}
