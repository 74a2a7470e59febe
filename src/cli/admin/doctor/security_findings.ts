// SPDX-License-Identifier: Apache-2.0
/** What the security checks can find. Codes and the names of values are stable. */
import { catalog, type Finding } from "../../../admin/checks/findings.ts";

const subject = ["security of {server}", "{server} 的安全"] as const;
const RENEW = [
  "Replace the certificate's files; servers reload them.",
  "请更换证书文件，服务器会自动重新加载。",
] as const;
const PASSWORD = [
  "Set a random password of at least 12 characters; see docs/deploy/access-control.md.",
  "请设置至少 12 个字符的随机密码，参见 docs/deploy/access-control.md。",
] as const;

const KINDS = {
  portLocal: {
    state: "ok",
    subject,
    finding: ["listens only on {host}", "仅监听 {host}"],
  },
  portOpen: {
    state: "warning",
    subject,
    finding: [
      "anyone who reaches {host} at {count|port|ports} {ports} has full access",
      "任何能访问 {host} 端口 {ports} 的人都拥有全部权限",
    ],
    advice: [
      "Set {setting} (see docs/deploy/access-control.md), or restrict it with bindAddress or a firewall.",
      "请设置 {setting}（参见 docs/deploy/access-control.md），或用 bindAddress、防火墙限制访问。",
    ],
  },
  portNeedsUser: {
    state: "ok",
    subject,
    finding: ["a user is required at {count|port|ports} {ports}", "端口 {ports} 需要用户认证"],
  },
  portNeedsCertificate: {
    state: "ok",
    subject,
    finding: [
      "a client certificate is required at {count|port|ports} {ports}",
      "端口 {ports} 需要客户端证书",
    ],
  },
  rightsUnchecked: {
    state: "warning",
    subject,
    finding: ["every user may use every topic and group", "所有用户都能使用全部 Topic 和消费组"],
    advice: [
      "Give users rules, then set authorizationEnabled=true.",
      "请为用户配置规则，再设置 authorizationEnabled=true。",
    ],
  },
  whiteListed: {
    state: "warning",
    subject,
    finding: ["{key} skips checks for {list}", "{key} 对 {list} 跳过检查"],
    advice: ["Remove the entries that are not needed.", "请删除不需要的条目。"],
  },
  plainAccepted: {
    state: "warning",
    subject,
    finding: [
      "accepts connections without TLS, whose requests can be read and replayed",
      "接受非 TLS 连接，其请求可被窃听和重放",
    ],
    advice: [
      "Move clients to TLS, then set tls.server.mode=enforcing; see docs/deploy/tls.md.",
      "请将客户端切换到 TLS，再设置 tls.server.mode=enforcing，参见 docs/deploy/tls.md。",
    ],
  },
  replicationOpen: {
    state: "warning",
    subject,
    finding: [
      "anyone who reaches the replication port {port} can read every message",
      "任何能访问复制端口 {port} 的人都能读取全部消息",
    ],
    advice: [
      "Set haSecretFile or haTlsEnable without haAllowUnprotected (rmq only), or use a firewall.",
      "请设置 haSecretFile 或 haTlsEnable 并去掉 haAllowUnprotected（仅限 rmq），或使用防火墙。",
    ],
  },
  controllerMetricsOpen: {
    state: "warning",
    subject,
    finding: [
      "anyone who reaches the metrics port {port} can see the names and states of broker sets",
      "任何能访问指标端口 {port} 的人都能看到副本组的名称和状态",
    ],
    advice: ["Restrict it with a firewall.", "请用防火墙限制访问。"],
  },
  metricsOpen: {
    state: "warning",
    subject,
    finding: [
      "anyone who reaches the metrics port {port} can see the names of topics and groups",
      "任何能访问指标端口 {port} 的人都能看到 Topic 和消费组的名称",
    ],
    advice: [
      "Restrict it with metricsPromExporterHost or a firewall.",
      "请用 metricsPromExporterHost 或防火墙限制访问。",
    ],
  },
  users: {
    state: "ok",
    subject,
    finding: [
      "{count} enabled {count|user|users}; super users: {names}",
      "{count} 个已启用的用户；超级用户：{names}",
    ],
  },
  passwordKnown: {
    state: "problem",
    subject,
    finding: ["well-known default password: {names}", "使用众所周知的默认密码：{names}"],
    advice: PASSWORD,
  },
  passwordWeak: {
    state: "warning",
    subject,
    finding: ["short or guessable password: {names}", "密码过短或容易猜到：{names}"],
    advice: PASSWORD,
  },
  passwordsHidden: {
    state: "warning",
    subject,
    finding: ["passwords were not checked, because the server hides them", "服务器隐藏了密码，未能检查"],
    advice: ["Run rmq doctor as a super user.", "请以超级用户身份运行 rmq doctor。"],
  },
  securityUnchecked: {
    state: "warning",
    subject,
    finding: ["not fully checked: {error}", "未能完成检查：{error}"],
  },
  certificateOk: {
    state: "ok",
    subject,
    finding: ["certificate {name} is valid until {date}", "证书 {name} 有效期至 {date}"],
  },
  certificateExpiring: {
    state: "warning",
    subject,
    finding: ["certificate {name} expires on {date}", "证书 {name} 将于 {date} 过期"],
    advice: RENEW,
  },
  certificateExpired: {
    state: "problem",
    subject,
    finding: ["certificate {name} expired on {date}", "证书 {name} 已于 {date} 过期"],
    advice: RENEW,
  },
  certificateSelfSigned: {
    state: "warning",
    subject,
    finding: ["clients can't verify its self-signed certificate", "客户端无法验证其自签名证书"],
    advice: [
      "Set tls.server.certPath and tls.server.keyPath.",
      "请设置 tls.server.certPath 和 tls.server.keyPath。",
    ],
  },
  tlsBroken: {
    state: "problem",
    subject,
    finding: ["TLS does not work: {error}", "TLS 不可用：{error}"],
    advice: ["Check the tls.* keys and the server's log.", "请检查 tls.* 配置项和服务器日志。"],
  },
} as const;

export type SecurityFinding = Finding<keyof typeof KINDS>;
export const { found: securityFinding, describe: describeSecurityFinding } = catalog(KINDS);
