// SPDX-License-Identifier: Apache-2.0
/** What the checks of mirrors can find on their target. */

const subject = ["mirror of {sourceBroker} from {source}", "来自 {source} 的 {sourceBroker} 的镜像"] as const;

export const MIRROR_KINDS = {
  mirrorOk: {
    state: "ok",
    subject,
    finding: ["{lagMs:time} behind", "落后 {lagMs:time}"],
  },
  mirrorStopped: {
    state: "problem",
    subject,
    finding: ["is not running, and {lagMs:time} behind", "未在运行，落后 {lagMs:time}"],
    advice: [
      "Start `rmq mirror run`, or read its log. If the source is gone for good, use `rmq mirror cutover --source-lost`.",
      "请启动 `rmq mirror run` 或查看其日志。若源集群已永久丢失，请使用 `rmq mirror cutover --source-lost`。",
    ],
  },
  mirrorLate: {
    state: "warning",
    subject,
    finding: [
      "is {lagMs:time} and {count:count} {count|message|messages} behind",
      "落后 {lagMs:time}、{count:count} 条消息",
    ],
    advice: [
      "If the lag does not shrink, check the link and --max-bytes-per-second.",
      "若延迟没有缩小，请检查网络链路和 --max-bytes-per-second。",
    ],
  },
  mirrorIncomplete: {
    state: "warning",
    subject,
    finding: ["{error}", "{error}"],
    advice: ["Remove that cause, or mirror with other --topics.", "请消除该原因，或改用其他 --topics。"],
  },
  mirrorMissed: {
    state: "warning",
    subject,
    finding: [
      "the source deleted {count:count} {count|message|messages} before the mirror had copied {count|it|them}",
      "源集群在镜像复制之前删除了 {count:count} 条消息",
    ],
    advice: [
      "Keep messages at the source for longer than the mirror may stop.",
      "源集群的消息保留时间应长于镜像可能停止的时间。",
    ],
  },
} as const;
