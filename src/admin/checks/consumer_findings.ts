// SPDX-License-Identifier: Apache-2.0
/** What the checks of consumer groups can find. Each finding continues a sentence that begins with the group. */

const subject = ["group {group}", "消费组 {group}"] as const;
const NO_CONSUMER = {
  subject,
  finding: [
    "has {count:count} {count|message|messages} waiting and no consumer",
    "有 {count:count} 条消息堆积，且没有消费者在线",
  ],
  advice: [
    "Start a consumer. If the group runs only at times, say how long messages may wait: `rmq group update {group} --max-delay 24h`. If it is unused, run `rmq group delete {group}`.",
    "请启动消费者。若该消费组只在特定时段运行，请声明消息可等待的时长：`rmq group update {group} --max-delay 24h`。若已不再使用，请运行 `rmq group delete {group}`。",
  ],
} as const;
const NO_SUBSCRIBER = {
  ...NO_CONSUMER,
  advice: [
    "Start a subscriber. If the share is unused, find its sessions with `rmq mqtt sessions`, and end them with `rmq mqtt kick --discard`.",
    "请启动订阅者。若该共享订阅已不再使用，请用 `rmq mqtt sessions` 找到其会话，并用 `rmq mqtt kick --discard` 结束。",
  ],
} as const;
const DEAD_LETTERS = {
  subject,
  finding: [
    "has {count:count} dead {count|letter|letters}; the latest came {ageMs:time} ago",
    "有 {count:count} 条死信，最近一条在 {ageMs:time}前",
  ],
  advice: [
    "See `rmq dlq list {group}`. Fix the consumer, then run `rmq dlq resend {group} --all`.",
    "请查看 `rmq dlq list {group}`。修复消费者后运行 `rmq dlq resend {group} --all`。",
  ],
} as const;

/** The worst first; a group's first finding is the headline of its problem. */
export const CONSUMER_KINDS = {
  groupMissedDeleted: {
    state: "problem",
    subject,
    finding: [
      "lost {count:count} unconsumed {count|message|messages} of {topic}, deleted {ageMs:time} ago because the disk of {broker} was nearly full",
      "丢失了 {topic} 的 {count:count} 条未消费消息：{broker} 磁盘将满，已于 {ageMs:time}前删除",
    ],
    advice: [
      "Have them sent again, or restore them from a backup. Add disk space, or set cleanFileForciblyEnable=false to reject sends instead.",
      "请重新发送这些消息，或从备份恢复。请扩容磁盘，或设置 cleanFileForciblyEnable=false 改为拒绝写入。",
    ],
  },
  groupMissedExpired: {
    state: "problem",
    subject,
    finding: [
      "lost {count:count} unconsumed {count|message|messages} of {topic}, which expired {ageMs:time} ago",
      "丢失了 {topic} 的 {count:count} 条未消费消息：已于 {ageMs:time}前过期",
    ],
    advice: [
      "Have them sent again, or restore them from a backup, and raise fileReservedTime or the topic's retention. If the group is unused, run `rmq group delete {group}`.",
      "请重新发送这些消息或从备份恢复，并调高 fileReservedTime 或该主题的保留时间。若该消费组已不再使用，请运行 `rmq group delete {group}`。",
    ],
  },
  groupNearExpiry: {
    state: "problem",
    subject,
    finding: [
      "is {hours} h behind on {topic}; retention is {retentionHours} h",
      "在 {topic} 上已延迟 {hours} 小时；消息只保留 {retentionHours} 小时",
    ],
    advice: [
      "Its oldest messages will be deleted unread. Raise the retention with `rmq topic update {topic} --retention TIME`, or fileReservedTime with `rmq broker config set`, until it has caught up.",
      "最早的消息将在消费前被删除。请用 `rmq topic update {topic} --retention TIME` 调高保留时间，或用 `rmq broker config set` 调高 fileReservedTime，直到它追上进度。",
    ],
  },
  groupStranded: {
    state: "problem",
    subject,
    finding: [
      "can't reach {count:count} {count|message|messages} of {topic}, which has too few read queues on {broker}",
      "有 {topic} 的 {count:count} 条消息无法消费：该主题在 {broker} 上的读队列过少",
    ],
    advice: [
      "Find the highest queue with `rmq topic stats {topic}`, and make it readable with `rmq topic update {topic} --read-queues N`.",
      "请用 `rmq topic stats {topic}` 找出编号最大的队列，再用 `rmq topic update {topic} --read-queues N` 使其可读。",
    ],
  },
  groupFailing: {
    state: "problem",
    subject,
    finding: [
      "has failed {count:count} of {totalCount:count} deliveries in {ageMs:time}",
      "在 {ageMs:time}内的 {totalCount:count} 次投递中失败了 {count:count} 次",
    ],
    advice: [
      "Read the consumers' logs. While you repair them, `rmq group pause {group}` saves the retries. If this is normal, run `rmq group update {group} --max-failures 100`.",
      "请查看消费者的日志。修复期间可用 `rmq group pause {group}` 避免耗尽重试次数。若这属于正常情况，请运行 `rmq group update {group} --max-failures 100`。",
    ],
  },
  groupThrottled: {
    state: "problem",
    subject,
    finding: [
      "has {count:count} {count|message|messages} waiting, and a quota holds it back: {quota}",
      "有 {count:count} 条消息堆积，且受配额限制：{quota}",
    ],
    advice: [
      "See `rmq quota list`. An administrator can raise the quota with `rmq quota set`.",
      "请查看 `rmq quota list`。管理员可用 `rmq quota set` 调高配额。",
    ],
  },
  groupStalled: {
    state: "problem",
    subject,
    finding: [
      "has {count:count} {count|message|messages} waiting, and has not moved for {ageMs:time} in a queue of {topic} on {broker}",
      "有 {count:count} 条消息堆积，且在 {broker} 上 {topic} 的某个队列中已有 {ageMs:time}没有进展",
    ],
    advice: [
      "Fix or restart the consumer. `rmq group show {group}` names it and the message, and how to skip that. If its jobs take this long, run `rmq group update {group} --max-delay 1h`.",
      "请修复或重启消费者。`rmq group show {group}` 会指出是哪个消费者、哪条消息，以及如何跳过。若任务本就耗时较长，请运行 `rmq group update {group} --max-delay 1h`。",
    ],
  },
  groupAbsent: { state: "problem", ...NO_CONSUMER },
  shareAbsent: { state: "problem", ...NO_SUBSCRIBER },
  groupSubscriptionsDiffer: {
    state: "problem",
    subject,
    finding: ["has members that subscribe differently: {subscriptions}", "的成员订阅不一致：{subscriptions}"],
    advice: [
      "Some may be idle, or hold up the others: see `rmq group members {group}`. Give all members the same topics and filters, or separate groups.",
      "部分成员可能空闲或阻塞其他成员，请查看 `rmq group members {group}`。请让所有成员使用相同的主题和过滤条件，或改用不同的消费组。",
    ],
  },
  groupSkipsWanted: {
    state: "problem",
    subject,
    finding: [
      "has skipped {count:count} {count|message|messages} of {topic} that some of its members want; the oldest is {ageMs:time} old",
      "跳过了 {topic} 中部分成员需要的 {count:count} 条消息，最早的一条发送于 {ageMs:time}前",
    ],
    advice: [
      "No member subscribes to all that the others do. Deploy a version that does, then get the messages with `rmq offset reset`.",
      "没有任何成员的订阅包含其他成员的全部订阅。请先发布这样的版本，再用 `rmq offset reset` 重新消费这些消息。",
    ],
  },
  groupSharesClientId: {
    state: "warning",
    subject,
    finding: [
      "has several processes with the client id {client}, of which only one gets messages",
      "有多个进程使用客户端 ID {client}，其中只有一个能收到消息",
    ],
    advice: [
      "Give each its own id, in Java with `setInstanceName`. `rmq group members {group}` shows their addresses.",
      "请为每个进程设置不同的 ID（Java 中使用 `setInstanceName`）。`rmq group members {group}` 会显示它们的地址。",
    ],
  },
  groupTopicUnknown: {
    state: "problem",
    subject,
    finding: [
      "subscribes to {topic}, which no registered broker has",
      "订阅了 {topic}，但已注册的 Broker 上都没有该主题",
    ],
    advice: [
      "Correct the name in the consumer, or run `rmq topic create {topic}`.",
      "请更正消费者中的主题名，或运行 `rmq topic create {topic}`。",
    ],
  },
  groupFiltersAll: {
    state: "problem",
    subject,
    finding: [
      "gets nothing from {topic}: its filter `{filter}` matched none of {count:count} messages in {ageMs:time}",
      "从 {topic} 收不到消息：过滤条件 `{filter}` 在 {ageMs:time}内的 {count:count} 条消息中一条也未匹配",
    ],
    advice: [
      "Compare the filter with `rmq message tail {topic}`. After correcting it, get the skipped messages with `rmq offset reset`.",
      "请对照 `rmq message tail {topic}` 检查过滤条件。更正后可用 `rmq offset reset` 重新消费被跳过的消息。",
    ],
  },
  groupDefinitionsDiffer: {
    state: "problem",
    subject,
    finding: ["is defined differently on its masters: {values}", "在各主节点上的定义不一致：{values}"],
    advice: [
      "Set the right value on all masters with `rmq group update {group}`.",
      "请用 `rmq group update {group}` 在所有主节点上设置正确的值。",
    ],
  },
  deadLettersGrow: { state: "problem", ...DEAD_LETTERS },
  groupPaused: {
    state: "warning",
    subject,
    finding: [
      "has {count:count} {count|message|messages} waiting and is paused",
      "有 {count:count} 条消息堆积，且已暂停",
    ],
    advice: [
      "When its consumers are ready, run `rmq group resume {group}`.",
      "消费者就绪后请运行 `rmq group resume {group}`。",
    ],
  },
  groupUnattended: { state: "warning", ...NO_CONSUMER },
  shareUnattended: { state: "warning", ...NO_SUBSCRIBER },
  sessionsMissed: {
    state: "warning",
    subject: ["MQTT sessions", "MQTT 会话"],
    finding: [
      "lost {count:count} unconsumed {count|message|messages}, most recently {ageMs:time} ago",
      "丢失了 {count:count} 条未消费消息，最近一次在 {ageMs:time}前",
    ],
    advice: [
      "The broker's log names the cause and a session. End unused sessions with `rmq mqtt kick --discard`. For the others, raise fileReservedTime or add disk space.",
      "Broker 日志中有原因和其中一个会话。请用 `rmq mqtt kick --discard` 结束不再使用的会话；对其余会话，请调高 fileReservedTime 或扩容磁盘。",
    ],
  },
  sessionsNearExpiry: {
    state: "warning",
    subject,
    finding: [
      "is offline and {hours} h behind on {topic}; retention is {retentionHours} h. MQTT sessions like this: {count:count}",
      "已离线，在 {topic} 上延迟 {hours} 小时；消息只保留 {retentionHours} 小时。此类 MQTT 会话共 {count:count} 个",
    ],
    advice: [
      "Their oldest messages will be deleted unread. See `rmq mqtt sessions`, and end unused ones with `rmq mqtt kick --discard`.",
      "最早的消息将在消费前被删除。请查看 `rmq mqtt sessions`，并用 `rmq mqtt kick --discard` 结束不再使用的会话。",
    ],
  },
  groupLate: {
    state: "warning",
    subject,
    finding: [
      "has {count:count} {count|message|messages} waiting, and is {ageMs:time} behind",
      "有 {count:count} 条消息堆积，已延迟 {ageMs:time}",
    ],
    advice: ["Add consumers, or check what they wait for.", "请增加消费者，或检查处理瓶颈。"],
  },
  deadLetters: { state: "warning", ...DEAD_LETTERS },
} as const;
