// SPDX-License-Identifier: Apache-2.0
/** What `rmq doctor --probe` can find. Codes and the names of values are stable. */
import { catalog, type Finding } from "../../../admin/checks/findings.ts";

const subject = ["probe {broker}", "探测 {broker}"] as const;

const KINDS = {
  probeOk: {
    state: "ok",
    subject,
    finding: [
      "{protocol} at {address}: sent and received in {elapsedMs} ms",
      "{protocol} ({address})：发送并收到，用时 {elapsedMs} 毫秒",
    ],
  },
  probeFailed: {
    state: "problem",
    subject,
    finding: ["{protocol} at {address}: {error}", "{protocol} ({address})：{error}"],
    advice: [
      "Clients of this protocol may meet the same error. See the other findings, and this broker's log.",
      "使用此协议的客户端可能遇到同样的错误。请查看其他检查结果和该 Broker 的日志。",
    ],
  },
  probeImpossible: {
    state: "problem",
    subject,
    finding: ["no message was sent: {error}", "未能发送消息：{error}"],
    advice: [
      "A probe needs a master, and a user who may create, use and delete the topic and groups RMQ_PROBE*.",
      "探测需要主节点，且用户须有权创建、使用和删除 RMQ_PROBE* 主题和消费组。",
    ],
  },
  probeSkipped: {
    state: "warning",
    subject,
    finding: [
      "{protocol} at {address}: not probed, because it would send the password in the clear",
      "{protocol} ({address})：未探测，因为密码将以明文发送",
    ],
    advice: ["Connect with --tls-ca or --tls.", "请使用 --tls-ca 或 --tls 连接。"],
  },
} as const;

export type ProbeFinding = Finding<keyof typeof KINDS>;
export const { found: probeFinding, describe: describeProbeFinding } = catalog(KINDS);
