// SPDX-License-Identifier: Apache-2.0
/** What the checks can find about the members of a broker set, and about what keeps one from serving. */
import { FREE_DISK_SPACE } from "./keep_findings.ts";

const subject = ["broker {broker}", "Broker {broker}"] as const;
const FAILED = ["{error}", "请求失败：{error}"] as const;
const START = [
  "Read its log, and start it again. If it is gone for good, run `rmq broker forget {name} {id}`.",
  "请查看其日志并重新启动。若已永久下线，请运行 `rmq broker forget {name} {id}`。",
] as const;
const RENEW = [
  "Replace its certificate and key files. The broker reloads them without a restart.",
  "请更换其证书和私钥文件。Broker 会自动重新加载，无需重启。",
] as const;
const SET_ASIDE = [
  "fell behind the start of its master's log, and has set its old store aside in {path} ({megabytes:count} MiB)",
  "落后于主节点日志的起点，已将旧存储移至 {path}（{megabytes:count} MiB）",
] as const;

export const MEMBER_KINDS = {
  sendsLackSlaves: {
    state: "problem",
    subject,
    finding: ["{error}", "{errorZh}"],
    advice: [
      "Start or repair its slaves; `rmq broker replication` shows them. Meanwhile, `rmq broker drain {broker}` sends producers to other masters.",
      "请启动或修复其从节点，可用 `rmq broker replication` 查看。在此期间，`rmq broker drain {broker}` 可把生产者引向其他主节点。",
    ],
  },
  setGone: {
    state: "problem",
    subject,
    finding: [
      "has been gone for {goneMs:time} ({address}); its messages can't be consumed",
      "已离线 {goneMs:time}（{address}）；其消息无法消费",
    ],
    advice: START,
  },
  brokerGone: {
    state: "problem",
    subject,
    finding: ["has been gone for {goneMs:time} ({address})", "已离线 {goneMs:time}（{address}）"],
    advice: START,
  },
  memberSilent: {
    state: "problem",
    subject,
    finding: [
      "is gone: the controllers hear nothing from {address}",
      "已离线：Controller 收不到 {address} 的心跳",
    ],
    advice: START,
  },
  slaveDetached: {
    state: "problem",
    subject,
    finding: ["does not follow its master: {error}", "未跟随主节点：{error}"],
    advice: [
      "See its log, and docs/on-call/slave.md. Check that it reaches the master's replication port (brokerIP2, haMasterAddress).",
      "请查看其日志和 docs/on-call/slave.md，并确认它能连上主节点的复制端口（brokerIP2、haMasterAddress）。",
    ],
  },
  brokerSilent: {
    state: "problem",
    subject,
    finding: ["accepts connections but does not answer: {error}", "接受连接但没有响应：{error}"],
    advice: [
      "The process is frozen or overloaded. Check its machine for swapping and a hanging disk, then restart it.",
      "进程已冻结或过载。请检查该机器是否在换页或磁盘是否卡住，然后重启。",
    ],
  },
  brokerTlsFailed: {
    state: "problem",
    subject,
    finding: FAILED,
    advice: [
      "Replace its certificate if that has expired or lacks the name in {address}. Otherwise check --tls-ca.",
      "若其证书已过期或不包含 {address} 中的名称，请更换证书；否则请检查 --tls-ca。",
    ],
  },
  brokerRefusesCheck: {
    state: "problem",
    subject,
    finding: FAILED,
    advice: [
      "It is running, but can't be checked. With access control, use a user who may Get the cluster.",
      "它在运行，但无法检查。若启用了访问控制，请使用对集群有 Get 权限的用户。",
    ],
  },
  sendsRejectedForSpace: {
    state: "problem",
    subject,
    finding: ["stores no messages: {error}", "磁盘已满，无法存储消息：{error}"],
    advice: FREE_DISK_SPACE,
  },
  brokerDiskFailed: {
    state: "problem",
    subject,
    finding: ["stores no messages: {error}", "磁盘故障，无法存储消息：{error}"],
    advice: [
      "Check the disk (dmesg), then restart the broker, which verifies the end of its log.",
      "请检查磁盘（dmesg），然后重启 Broker，它会校验日志末尾。",
    ],
  },
  damageWaiting: {
    state: "problem",
    subject,
    finding: [
      "consumers wait for the repair of {count} damaged {count|place|places}, first {place}: {reason}",
      "有 {count} 处损坏，消费者正在等待修复，第一处为 {place}：{reason}",
    ],
    advice: [
      "Start the other members of its set, and check its disk (dmesg); see docs/on-call/damaged-store.md.",
      "请启动同组的其他成员，并检查磁盘（dmesg）；参见 docs/on-call/damaged-store.md。",
    ],
  },
  damageLost: {
    state: "problem",
    subject,
    finding: [
      "can't repair {count} damaged {count|place|places}, first {place}: {reason}",
      "有 {count} 处损坏无法修复，第一处为 {place}：{reason}",
    ],
    advice: [
      "Check its disk (dmesg). A backup may have the messages; see docs/on-call/damaged-store.md.",
      "请检查磁盘（dmesg）。备份中可能还有这些消息；参见 docs/on-call/damaged-store.md。",
    ],
  },
  damageRepaired: {
    state: "warning",
    subject,
    finding: [
      "has repaired {count} damaged {count|place|places} of its store",
      "已修复存储中的 {count} 处损坏",
    ],
    advice: [
      "Its disk may be failing: check it (dmesg, smartctl).",
      "磁盘可能即将故障，请检查（dmesg、smartctl）。",
    ],
  },
  brokerDiskHangs: {
    state: "problem",
    subject,
    finding: ["its disk hangs: {error}", "磁盘卡住：{error}"],
    advice: [
      "Check the disk (dmesg, iostat). Meanwhile, `rmq broker drain` sends producers to other masters.",
      "请检查磁盘（dmesg、iostat）。在此期间，`rmq broker drain` 可把生产者引向其他主节点。",
    ],
  },
  accessLeaseLapsed: {
    state: "problem",
    subject,
    finding: [
      "refuses all clients: its access lease has lapsed, because it is out of touch with its set",
      "拒绝所有客户端：与副本组失去联系，访问租约已失效",
    ],
    advice: [
      "Restore its connection to its master or the controllers, and check innerClientAuthenticationCredentials. It then admits clients by itself.",
      "请恢复它与主节点或 Controller 的连接，并检查 innerClientAuthenticationCredentials。之后它会自动恢复服务。",
    ],
  },
  twoMasters: {
    state: "problem",
    subject,
    finding: ["has two masters, so consumers miss messages", "有两个主节点，消费者会漏收消息"],
    advice: [
      "Its log names both. Stop the wrong one; docs/on-call/two-masters.md says which.",
      "其日志列出了两者的地址。请停止错误的那个，参见 docs/on-call/two-masters.md。",
    ],
  },
  mqttPaused: {
    state: "problem",
    subject,
    finding: [
      "{count:count} MQTT {count|subscription is|subscriptions are} paused, because a topic or the broker is not readable",
      "{count:count} 个 MQTT 订阅已暂停：主题或 Broker 不可读",
    ],
    advice: [
      "Allow reads with `rmq topic update TOPIC --perm rw`, or in brokerPermission. Deliveries then continue.",
      "请用 `rmq topic update TOPIC --perm rw` 或 brokerPermission 允许读取，投递随即恢复。",
    ],
  },
  brokerCertificateExpired: {
    state: "problem",
    subject,
    finding: ["its TLS certificate expired on {date}", "TLS 证书已于 {date} 过期"],
    advice: RENEW,
  },
  brokerCertificateExpiring: {
    state: "warning",
    subject,
    finding: ["its TLS certificate expires on {date}", "TLS 证书将于 {date} 过期"],
    advice: RENEW,
  },
  asideStoreKept: {
    state: "warning",
    subject,
    finding: SET_ASIDE,
    advice: [
      "It may hold messages that no other member has, so it stays until you delete it. On its host, `rmq message resend {path} --dry-run` counts them.",
      "其中可能有其他成员没有的消息，因此会一直保留，直到您删除它。可在该主机上用 `rmq message resend {path} --dry-run` 统计这些消息。",
    ],
  },
  asideStoreExpiring: {
    state: "warning",
    subject,
    finding: SET_ASIDE,
    advice: [
      "Its master has deleted these messages early. They expire here after fileReservedTime; delete them sooner if the disk needs the room.",
      "主节点已提前删除了这些消息。它们在此处将于 fileReservedTime 后过期；如磁盘空间不足，可提前删除。",
    ],
  },
  timersLate: {
    state: "warning",
    subject,
    finding: ["delivers timed messages {lateMs:time} late", "定时消息的投递已延迟 {lateMs:time}"],
    advice: [
      "The disk or processor can't keep up with the messages that are due. See its log.",
      "磁盘或 CPU 跟不上到期的消息。请查看其日志。",
    ],
  },
  groupsUnchecked: {
    state: "warning",
    subject,
    finding: ["its groups were not checked: {error}", "未能检查其消费组：{error}"],
  },
} as const;
