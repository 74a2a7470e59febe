// SPDX-License-Identifier: Apache-2.0
/** What the checks of "keep until consumed" can find. */

const GROUP = ["group {group}", "消费组 {group}"] as const;
const TOPIC = ["topic {topic}", "主题 {topic}"] as const;
const DISK = {
  subject: ["broker {broker}", "Broker {broker}"],
  finding: [
    "unconsumed messages will fill its disk in about {leftMs:time}; the largest backlog is {bytes:size} of {topic}",
    "未消费的消息将在约 {leftMs:time}后写满磁盘；最大的堆积是 {topic} 的 {bytes:size}",
  ],
  advice: [
    "A full disk rejects sends. Let the consumers catch up, add disk space, or give messages up with `rmq topic purge {topic} --before TIME`.",
    "磁盘写满后将拒绝发送。请让消费者追上进度、扩容磁盘，或用 `rmq topic purge {topic} --before TIME` 放弃消息。",
  ],
} as const;

/** The advice for any full disk. One broker may have topics of both kinds. */
export const FREE_DISK_SPACE = [
  "Free disk space. Messages that are kept until consumed need their consumers, or `rmq topic purge TOPIC`. For others, lower fileReservedTime and run `rmq broker clean log`.",
  "请释放磁盘空间。保留至消费完毕的消息须被消费，或用 `rmq topic purge TOPIC` 清除；对其他消息，可调低 fileReservedTime 后运行 `rmq broker clean log`。",
] as const;

export const KEEP_GROUP_KINDS = {
  groupHolds: {
    state: "warning",
    subject: GROUP,
    finding: [
      "holds {count:count} unconsumed {count|message|messages} of {topic} ({bytes:size}), the oldest for {ageMs:time}",
      "占用着 {topic} 的 {count:count} 条未消费消息（{bytes:size}），最早的已有 {ageMs:time}",
    ],
    advice: [
      "They stay until it consumes them, or you run `rmq topic purge {topic}`. If it has stopped reading this topic for good, run `rmq offset delete {group} {topic}`.",
      "这些消息将保留至被消费，或直到你运行 `rmq topic purge {topic}`。若它已不再读取该主题，请运行 `rmq offset delete {group} {topic}`。",
    ],
  },
  deadLettersKept: {
    state: "warning",
    subject: GROUP,
    finding: [
      "holds {bytes:size} of dead letters, the oldest for {ageMs:time}",
      "占用着 {bytes:size} 的死信，最早的已有 {ageMs:time}",
    ],
    advice: [
      "They stay until they are resent or dropped. See `rmq dlq show {group}`.",
      "死信将保留至被重发或丢弃。请查看 `rmq dlq show {group}`。",
    ],
  },
} as const;

export const KEEP_TOPIC_KINDS = {
  topicRetentionLost: {
    state: "warning",
    subject: TOPIC,
    finding: [
      "had a retention of {retentionMs:time}, which the tables of {broker} have lost; its messages are still kept that long",
      "曾设有 {retentionMs:time}的保留时间，但 {broker} 的配置已丢失该设置；其消息仍按该时间保留",
    ],
    advice: [
      "Set it again, or set another, with `rmq topic update {topic} --retention TIME`.",
      "请用 `rmq topic update {topic} --retention TIME` 重新设置，或改为其他时间。",
    ],
  },
  topicUnread: {
    state: "warning",
    subject: TOPIC,
    finding: [
      "has no group, and keeps {count:count} {count|message|messages} ({bytes:size}) for its first, the oldest for {ageMs:time}",
      "没有消费组，正为第一个消费组保留 {count:count} 条消息（{bytes:size}），最早的已有 {ageMs:time}",
    ],
    advice: [
      "If no group will read them, run `rmq topic update {topic} --keep-until-consumed no`.",
      "若不会有消费组读取它们，请运行 `rmq topic update {topic} --keep-until-consumed no`。",
    ],
  },
} as const;

export const KEEP_KINDS = {
  ...KEEP_GROUP_KINDS,
  ...KEEP_TOPIC_KINDS,
  keptFillsDisk: { ...DISK, state: "warning" },
  keptFillsDiskSoon: { ...DISK, state: "problem" },
  sessionsFillDisk: {
    state: "problem",
    subject: DISK.subject,
    finding: [
      "has disk space left for about {leftMs:time}; MQTT sessions hold {bytes:size} of unconsumed messages",
      "磁盘空间约可再用 {leftMs:time}；MQTT 会话占用着 {bytes:size} 未消费的消息",
    ],
    advice: [
      "A full disk rejects sends. Add disk space, or find unused sessions with `rmq mqtt sessions --offline` and discard them.",
      "磁盘写满后将拒绝发送。请扩容磁盘，或用 `rmq mqtt sessions --offline` 找出不再使用的会话并将其丢弃。",
    ],
  },
  keptFilledDisk: {
    ...DISK,
    state: "problem",
    finding: [
      "keeps unconsumed messages on its full disk; the largest backlog is {bytes:size} of {topic}",
      "已满的磁盘上保留着未消费的消息；最大的堆积是 {topic} 的 {bytes:size}",
    ],
  },
} as const;
