// SPDX-License-Identifier: Apache-2.0
/** What the local checks of `rmq doctor` can find. Codes and the names of values are stable. */
import { catalog, type Finding } from "../../../admin/checks/findings.ts";

const CONFIGURATION = { subject: ["configuration", "配置"], finding: ["{text}", "{text}"] } as const;
const PLATFORM = {
  subject: ["version", "版本"],
  finding: ["rmq {version} on {runtime}, {platform}", "rmq {version}，运行于 {runtime}，{platform}"],
} as const;
const DESCRIPTORS = {
  subject: ["open files", "打开文件数"],
  finding: ["{limit} allowed", "上限 {limit}"],
} as const;
const MEMORY = {
  subject: ["memory", "内存"],
  finding: ["{free} free of {total}", "共 {total}，可用 {free}"],
} as const;
const DISK = {
  subject: ["disk of the {part}", "磁盘 ({part})"],
  finding: ["{directory}: {free} free, {percent}% used", "{directory}：可用 {free}，已用 {percent}%"],
} as const;
const RISKY_DISK = {
  state: "warning",
  subject: DISK.subject,
  advice: ["Use a local disk.", "请使用本地磁盘。"],
} as const;
const STORE = ["store", "存储"] as const;
const PORT = ["port {port}", "端口 {port}"] as const;
const ADDRESS = {
  subject: ["address", "地址"],
  finding: ["the broker advertises {address}", "Broker 公布的地址是 {address}"],
} as const;
const CLOCK = {
  subject: ["clock", "时钟"],
  finding: ["{time}, zone {zone}", "{time}，时区 {zone}"],
} as const;

const KINDS = {
  configurationWarning: { state: "warning", ...CONFIGURATION },
  configurationInvalid: {
    state: "problem",
    ...CONFIGURATION,
    advice: ["The broker will not start with this configuration.", "Broker 无法使用此配置启动。"],
  },
  platformOk: { state: "ok", ...PLATFORM },
  platformUntested: {
    state: "warning",
    ...PLATFORM,
    advice: ["rmq is tested on Linux only.", "rmq 仅在 Linux 上测试过。"],
  },
  descriptorsOk: { state: "ok", ...DESCRIPTORS },
  descriptorsLow: {
    state: "warning",
    ...DESCRIPTORS,
    advice: [
      "The broker may run out of file descriptors. Set LimitNOFILE={wanted} in its systemd unit, or run " +
      "ulimit -n {wanted}.",
      "Broker 可能耗尽文件描述符。请在 systemd 单元中设置 LimitNOFILE={wanted}，或运行 ulimit -n {wanted}。",
    ],
  },
  memoryOk: { state: "ok", ...MEMORY },
  memoryLow: {
    state: "warning",
    ...MEMORY,
    advice: [
      "A broker needs 100 to 200 MB, and runs faster with spare memory for the page cache.",
      "Broker 需要 100 至 200 MB 内存；有空余内存用作页缓存时更快。",
    ],
  },
  diskOk: { state: "ok", ...DISK },
  diskFilling: {
    state: "warning",
    ...DISK,
    advice: [
      "Above diskMaxUsedSpaceRatio={limit}, cleanup ignores deleteWhen.",
      "超过 diskMaxUsedSpaceRatio={limit} 后，清理不再等待 deleteWhen。",
    ],
  },
  diskFull: {
    state: "problem",
    ...DISK,
    advice: [
      "Free disk space: the broker rejects sends at diskSpaceWarningLevelRatio={limit}.",
      "请释放磁盘空间：达到 diskSpaceWarningLevelRatio={limit} 时 Broker 拒绝写入。",
    ],
  },
  diskRemote: {
    ...RISKY_DISK,
    finding: [
      "{directory} is on {fileSystem}, where locks and fsync are unreliable",
      "{directory} 位于 {fileSystem}，文件锁和 fsync 不可靠",
    ],
  },
  diskVolatile: {
    ...RISKY_DISK,
    finding: [
      "{directory} is on tmpfs: messages are lost on reboot",
      "{directory} 位于 tmpfs：机器重启后消息会丢失",
    ],
  },
  diskNotWritable: {
    state: "problem",
    subject: DISK.subject,
    finding: ["{directory} is not writable by this user", "当前用户无权写入 {directory}"],
    advice: ["Run the broker as the user who owns the store.", "请以存储目录所有者的身份运行 Broker。"],
  },
  storeNew: {
    state: "ok",
    subject: STORE,
    finding: ["{directory} will be created on first start", "{directory} 将在首次启动时创建"],
  },
  storeInUse: {
    state: "ok",
    subject: STORE,
    finding: ["{directory} is in use by process {pid}", "{directory} 正由进程 {pid} 使用"],
  },
  storeIdle: { state: "ok", subject: STORE, finding: ["{directory} is not in use", "{directory} 未被使用"] },
  storeUnclean: {
    state: "warning",
    subject: STORE,
    finding: ["{directory} was not shut down cleanly", "{directory} 上次未正常关闭"],
    advice: [
      "The broker recovers it on the next start. To inspect it first, run `rmq store verify`.",
      "Broker 下次启动时会自动恢复。如需先检查，请运行 `rmq store verify`。",
    ],
  },
  portFree: { state: "ok", subject: PORT, finding: ["free ({purpose})", "空闲"] },
  portOwn: {
    state: "ok",
    subject: PORT,
    finding: ["in use ({purpose}), and so is the store", "使用中，存储目录也在使用中"],
  },
  portTaken: {
    state: "warning",
    subject: PORT,
    finding: [
      "in use ({purpose}), but no broker has this store open",
      "已被占用，但没有 Broker 打开此存储目录",
    ],
    advice: [
      "If another broker runs here, give each its own listenPort and storePathRootDir.",
      "如果本机还有其他 Broker，请为每个设置不同的 listenPort 和 storePathRootDir。",
    ],
  },
  addressOk: { state: "ok", ...ADDRESS },
  addressLoopback: {
    state: "warning",
    ...ADDRESS,
    advice: [
      "Clients on other machines cannot reach this address. Set brokerIP1.",
      "其他机器上的客户端无法访问此地址。请设置 brokerIP1。",
    ],
  },
  addressForeign: {
    state: "warning",
    ...ADDRESS,
    advice: [
      "No local interface has this address. Unless behind NAT or in a container, check brokerIP1.",
      "本机没有网卡使用此地址。除非位于 NAT 之后或容器中，否则请检查 brokerIP1。",
    ],
  },
  addressHostOnly: {
    state: "warning",
    ...ADDRESS,
    advice: [
      "This is a host-only network. Set brokerIP1 to an address that clients can reach.",
      "该网络仅限本机访问。请将 brokerIP1 设为客户端可达的地址。",
    ],
  },
  clockOk: { state: "ok", ...CLOCK },
  clockUnchecked: {
    state: "ok",
    ...CLOCK,
    finding: ["{time}, zone {zone} ({error})", "{time}，时区 {zone}（{error}）"],
  },
  noTimeDaemon: {
    state: "warning",
    ...CLOCK,
    advice: [
      "No time daemon found (chronyd, ntpd, systemd-timesyncd). Delays and expiry need an accurate clock.",
      "未发现时间同步服务（chronyd、ntpd、systemd-timesyncd）。延时消息和过期清理需要准确的时钟。",
    ],
  },
} as const;

export type MachineFinding = Finding<keyof typeof KINDS>;

const findings = catalog(KINDS);
export const machineFinding = findings.found;
export const describeMachineFinding = findings.describe;
