// SPDX-License-Identifier: Apache-2.0
/** What the cluster checks can find. Codes and the names of values are stable. */
import { CONSUMER_KINDS } from "./consumer_findings.ts";
import { catalog, type Finding } from "./findings.ts";
import { FREE_DISK_SPACE, KEEP_KINDS } from "./keep_findings.ts";
import { MEMBER_KINDS } from "./member_findings.ts";
import { MIRROR_KINDS } from "./mirror_findings.ts";
import { SEND_KINDS } from "./send_findings.ts";
import { SET_KINDS } from "./set_findings.ts";

const NAME_SERVER = ["name server {address}", "NameServer {address}"] as const;
const BROKER = ["broker {broker}", "Broker {broker}"] as const;
const SLAVES = ["slaves of {broker}", "{broker} 的从节点"] as const;
const UNREACHABLE = ["{error}", "请求失败：{error}"] as const;
const SYNCHRONIZE = [
  "Synchronize all clocks with chronyd or ntpd.",
  "请用 chronyd 或 ntpd 同步所有时钟。",
] as const;
const RESUME = [
  "Run `rmq broker resume {broker}`, and check that brokerPermission allows writes.",
  "请运行 `rmq broker resume {broker}`，并确认 brokerPermission 允许写入。",
] as const;
const DISK = {
  subject: BROKER,
  finding: ["disk is {percent}% full", "磁盘已用 {percent}%"],
  advice: FREE_DISK_SPACE,
} as const;

const KINDS = {
  ...SET_KINDS,
  ...MEMBER_KINDS,
  ...CONSUMER_KINDS,
  ...SEND_KINDS,
  ...MIRROR_KINDS,
  ...KEEP_KINDS,
  checksNarrowed: {
    state: "ok",
    subject: ["your rights", "你的权限"],
    finding: [
      "only your topics and groups are checked, and whether brokers serve them; the rest needs Get on the cluster",
      "仅检查你的主题和消费组，以及 Broker 能否提供服务；其余检查需要集群的 Get 权限",
    ],
  },
  nameServerOk: {
    state: "ok",
    subject: NAME_SERVER,
    finding: [
      "responded in {tookMs} ms, {count} {count|broker|brokers} registered",
      "{tookMs} 毫秒内响应，已注册 {count} 个 Broker",
    ],
  },
  nameServerUnreachable: {
    state: "problem",
    subject: NAME_SERVER,
    finding: UNREACHABLE,
    advice: [
      "Start the name server, or set its address with -n or NAMESRV_ADDR.",
      "请启动 NameServer，或用 -n 或 NAMESRV_ADDR 指定地址。",
    ],
  },
  nameServersDiffer: {
    state: "problem",
    subject: ["name servers", "NameServer"],
    finding: ["registered brokers differ: {registered}", "已注册的 Broker 不一致：{registered}"],
    advice: [
      "List all name servers in each broker's namesrvAddr. After a restart, allow 30 seconds.",
      "请在每个 Broker 的 namesrvAddr 中列出全部 NameServer。重启后请等待 30 秒。",
    ],
  },
  noBrokers: {
    state: "problem",
    subject: ["brokers", "Broker"],
    finding: [
      "no broker is registered, so nothing can be sent or received",
      "没有已注册的 Broker，无法收发消息",
    ],
    advice: [
      "Start the brokers, with these name servers in their namesrvAddr (-n).",
      "请启动 Broker，并在其 namesrvAddr（-n）中列出这些 NameServer。",
    ],
  },
  brokerOk: {
    state: "ok",
    subject: BROKER,
    finding: ["{address}, version {version}, disk {disk}", "{address}，版本 {version}，磁盘 {disk}"],
  },
  brokerUnreachable: {
    state: "problem",
    subject: BROKER,
    finding: UNREACHABLE,
    advice: [
      "The broker advertises {address} to clients. Check brokerIP1 and that the port is open.",
      "该 Broker 向客户端公布的地址是 {address}。请检查 brokerIP1 以及端口是否开放。",
    ],
  },
  mixedVersions: {
    state: "warning",
    subject: ["versions", "版本"],
    finding: ["mixed versions: {versions}", "版本不一致：{versions}"],
    advice: [
      "Finish the upgrade, so that all servers run one build.",
      "请完成升级，使所有服务运行同一构建。",
    ],
  },
  settingDiffers: {
    state: "problem",
    subject: ["setting {key}", "配置项 {key}"],
    finding: ["differs between brokers: {values}", "各 Broker 不一致：{values}"],
    advice: [
      "Clients get different results from each broker, or after a failover. Give all the same value.",
      "客户端在不同 Broker 上或故障切换后会得到不同的结果。请设置为相同的值。",
    ],
  },
  logFileHeld: {
    state: "problem",
    subject: BROKER,
    finding: [
      "can't delete its oldest log file, which is kept for {holder}: {error}",
      "无法删除最早的日志文件，该文件因 {holder} 而保留：{error}",
    ],
    advice: [
      "No message is lost, but sends fail once the disk is full. Remove the cause, or add disk space.",
      "消息不会丢失，但磁盘写满后发送将失败。请排除原因，或扩容磁盘。",
    ],
  },
  brokerDiskFilling: { state: "warning", ...DISK },
  brokerDiskFull: {
    state: "problem",
    ...DISK,
    finding: [
      "disk is {percent}% full, so messages may be deleted before they expire",
      "磁盘已用 {percent}%，消息可能在过期前被删除",
    ],
  },
  clockAhead: {
    state: "warning",
    subject: BROKER,
    finding: ["clock is {seconds} s ahead of this machine", "时钟比本机快 {seconds} 秒"],
    advice: SYNCHRONIZE,
  },
  clockBehind: {
    state: "warning",
    subject: BROKER,
    finding: ["clock is {seconds} s behind this machine", "时钟比本机慢 {seconds} 秒"],
    advice: SYNCHRONIZE,
  },
  putsFailed: {
    state: "warning",
    subject: BROKER,
    finding: [
      "{count} {count|message|messages} could not be stored since startup",
      "启动以来有 {count} 条消息存储失败",
    ],
    advice: ["See the broker's log for the cause.", "原因请查看 Broker 日志。"],
  },
  groupAtPendingLimit: {
    state: "warning",
    subject: BROKER,
    finding: [
      "group {group} is at the limit of unacknowledged messages, and a queue gives it no new ones",
      "消费组 {group} 的未确认消息已达上限，有队列不再向它投递新消息",
    ],
    advice: [
      "List them with `rmq group pending {group}`. Repair the consumers, or raise maxPendingMessages and maxMemoryBytes (or popInflightMessageThreshold, if it is enabled).",
      "请用 `rmq group pending {group}` 查看这些消息。修复消费者，或调高 maxPendingMessages 和 maxMemoryBytes（若已启用 popInflightMessageThreshold，则调高该值）。",
    ],
  },
  tiersDown: {
    state: "problem",
    subject: BROKER,
    finding: ["tiered storage is unavailable: {error}", "分级存储不可用：{error}"],
    advice: [
      "Check the object storage and the broker's keys for it. Late consumers wait, and log files pile up on the disk.",
      "请检查对象存储及 Broker 的相关配置。落后的消费者会等待，日志文件会在磁盘上堆积。",
    ],
  },
  drained: {
    state: "warning",
    subject: BROKER,
    finding: [
      "drained: name servers route no producers to it",
      "已摘除写流量：NameServer 不再把生产者路由到该节点",
    ],
    advice: RESUME,
  },
  allDrained: {
    state: "problem",
    subject: BROKER,
    finding: [
      "drained, and no other master of its cluster takes sends",
      "已摘除写流量，且集群中没有其他可写的主节点",
    ],
    advice: RESUME,
  },
  slavesConnecting: {
    state: "warning",
    subject: SLAVES,
    finding: [
      "{following} of {running} replicating; just started, check again in {seconds} s",
      "{running} 个中有 {following} 个在复制；刚刚启动，请在 {seconds} 秒后再次检查",
    ],
  },
  slavesMissing: {
    state: "problem",
    subject: SLAVES,
    finding: ["only {following} of {running} replicating", "{running} 个中只有 {following} 个在复制"],
    advice: [
      "Run `rmq broker replication` to find the missing slave, then see its log.",
      "请运行 `rmq broker replication` 找出缺失的从节点，再查看其日志。",
    ],
  },
  noMaster: {
    state: "problem",
    subject: BROKER,
    finding: ["no master is registered, so it accepts no messages", "没有已注册的主节点，无法接收消息"],
    advice: ["Restart the master.", "请重启主节点。"],
  },
} as const;

export type ClusterFinding = Finding<keyof typeof KINDS>;

const findings = catalog(KINDS);
export const clusterFinding = findings.found;
export const describeClusterFinding = findings.describe;
