// SPDX-License-Identifier: Apache-2.0
/** What the checks of sends can find, and the notes on findings that are silenced. */

const subject = ["topic {topic}", "主题 {topic}"] as const;
const REFUSED = {
  subject,
  finding: [
    "{count:count} of {totalCount:count} sends were refused in {ageMs:time}; the latest on {broker}: {error}",
    "{ageMs:time}内的 {totalCount:count} 次发送中有 {count:count} 次被拒绝；最近一次在 {broker} 上：{error}",
  ],
  advice: [
    "Remove that cause, or correct the producer. If the refusals are intended, run `rmq topic update {topic} --silence 24h`.",
    "请消除该原因，或修正生产者。若拒绝属于预期，请运行 `rmq topic update {topic} --silence 24h`。",
  ],
} as const;
const SILENCED = {
  state: "ok",
  finding: [
    "has findings that are silenced for another {leftMs:time}",
    "有检查结果已静默，剩余 {leftMs:time}",
  ],
} as const;

/** The worst first; a topic's first finding is the headline of its problem. */
export const TOPIC_KINDS = {
  topicLostWaiting: {
    state: "problem",
    subject,
    finding: [
      "lost {count:count} delayed, timed or transactional {count|message|messages} before delivery; {broker} deleted the log file {ageMs:time} ago",
      "丢失了 {count:count} 条尚未投递的延迟、定时或事务消息：{broker} 已于 {ageMs:time}前删除其日志文件",
    ],
    advice: [
      "Have them sent again. If the disk was nearly full, add space, or set cleanFileForciblyEnable=false to reject sends instead. Otherwise raise fileReservedTime.",
      "请重新发送这些消息。若当时磁盘将满，请扩容磁盘，或设置 cleanFileForciblyEnable=false 改为拒绝写入；否则请调大 fileReservedTime。",
    ],
  },
  topicNamespacesMixed: {
    state: "warning",
    subject,
    finding: [
      "is used by the namespaces {namespaces}, which get each other's messages",
      "被命名空间 {namespaces} 同时使用，它们会收到彼此的消息",
    ],
    advice: [
      "Give each its own topics and groups. `rmq topic update {topic} --namespace NAME` refuses the others; `--namespace any` allows all.",
      "请让各命名空间使用各自的主题和消费组。`rmq topic update {topic} --namespace NAME` 会拒绝其他命名空间；`--namespace any` 则允许全部。",
    ],
  },
  topicReadOnly: {
    state: "problem",
    subject,
    finding: [
      "is read-only on every master, so its producers fail",
      "在所有主节点上均为只读，生产者无法发送",
    ],
    advice: [
      "Run `rmq topic update {topic} --perm rw`, and check that it has write queues. If the topic is being retired, run `rmq topic update {topic} --silence 24h`.",
      "请运行 `rmq topic update {topic} --perm rw`，并确认它有写队列。若该主题正在下线，请运行 `rmq topic update {topic} --silence 24h`。",
    ],
  },
  sendsRefused: { state: "problem", ...REFUSED },
  transactionsAbandoned: {
    state: "problem",
    subject,
    finding: [
      "has {count:count} abandoned {count|transaction|transactions}, which no producer has decided in time",
      "有 {count:count} 个已放弃的事务：生产者未能及时提交或回滚",
    ],
    advice: [
      "`rmq message abandoned {topic}` lists them. Once the producers answer checks again, run `rmq message decide {topic} --all --check`.",
      "`rmq message abandoned {topic}` 可列出这些事务。待生产者恢复响应回查后，请运行 `rmq message decide {topic} --all --check`。",
    ],
  },
  someSendsRefused: { state: "warning", ...REFUSED },
} as const;

export const SEND_KINDS = {
  ...TOPIC_KINDS,
  proxySilent: {
    state: "problem",
    subject: ["proxy {host}", "代理 {host}"],
    finding: [
      "has not answered for {ageMs:time}, so its clients can neither send nor receive",
      "已有 {ageMs:time}无响应，其客户端无法收发消息",
    ],
    advice: [
      "Take it out of its load balancer, and restart it. If it runs, check its network to the brokers.",
      "请将其移出负载均衡并重启。若它仍在运行，请检查它与 Broker 之间的网络。",
    ],
  },
  topicSilenced: { ...SILENCED, subject },
  groupSilenced: { ...SILENCED, subject: ["group {group}", "消费组 {group}"] },
} as const;
