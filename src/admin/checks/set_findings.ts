// SPDX-License-Identifier: Apache-2.0
/** What the checks of controllers and their broker sets can find. */

const CONTROLLER = ["controller {address}", "Controller {address}"] as const;
const SET = ["broker set {broker}", "副本组 {broker}"] as const;
const SEE_MEMBERS = [
  "Run `rmq broker set {broker}`, then start the missing member or see its log. " +
  "Remove one that is gone for good with `rmq broker forget {broker} ID`.",
  "请运行 `rmq broker set {broker}`，启动缺失的成员或查看其日志。永久下线的成员可用 `rmq broker forget {broker} ID` 移除。",
] as const;

const ETCD = ["etcd", "etcd"] as const;
const REPAIR_ETCD = [
  "Start that member. In a cluster from `rmq cluster init`, `rmq cluster deploy` also brings back one that lost its data.",
  "请启动该成员。对于用 `rmq cluster init` 创建的集群，`rmq cluster deploy` 还能恢复丢失了数据的成员。",
] as const;

export const SET_KINDS = {
  controllerOk: {
    state: "ok",
    subject: CONTROLLER,
    finding: ["ready, in a group of {count}", "就绪，组内共 {count} 个"],
  },
  controllerUnusable: {
    state: "problem",
    subject: CONTROLLER,
    finding: ["can't elect: {error}", "无法选举：{error}"],
    advice: [
      "Check that its port is open, and that it reaches a majority of etcd's members.",
      "请检查其端口是否开放，以及能否连上 etcd 的多数成员。",
    ],
  },
  controllerAlone: {
    state: "warning",
    subject: CONTROLLER,
    finding: [
      "is the only controller of its group, so failover depends on it",
      "是组内唯一的 Controller，故障切换完全依赖它",
    ],
    advice: [
      "Run three, with the same controllerGroup and controllerEtcdEndpoints.",
      "请运行三个，并使用相同的 controllerGroup 和 controllerEtcdEndpoints。",
    ],
  },
  etcdMemberSilent: {
    state: "warning",
    subject: ETCD,
    finding: ["no answer from {endpoints}", "{endpoints} 没有响应"],
    advice: REPAIR_ETCD,
  },
  etcdWithoutSpare: {
    state: "problem",
    subject: ETCD,
    finding: [
      "no answer from {endpoints}, so the loss of one more host can stop failover and sends",
      "{endpoints} 没有响应，再失去一台主机就可能导致无法故障切换和发送",
    ],
    advice: REPAIR_ETCD,
  },
  setOk: {
    state: "ok",
    subject: SET,
    finding: [
      "master {master} in epoch {epoch}, {count} in sync",
      "主节点 {master}，任期 {epoch}，{count} 个成员已同步",
    ],
  },
  setWaits: {
    state: "problem",
    subject: SET,
    finding: [
      "no master; only these members can be elected: {members}",
      "没有主节点；只有这些成员可以当选：{members}",
    ],
    advice: [
      "Start one of them. If they are gone for good, run `rmq broker elect {broker} ID --unclean`.",
      "请启动其中之一。若它们已永久下线，请运行 `rmq broker elect {broker} ID --unclean`。",
    ],
  },
  setWaitsForAll: {
    state: "problem",
    subject: SET,
    finding: [
      "no master; the controllers don't know which member has every message",
      "没有主节点；Controller 不知道哪个成员拥有全部消息",
    ],
    advice: [
      "Start all its members. If one is gone for good, run `rmq broker elect {broker} ID --unclean`.",
      "请启动它的所有成员。若有成员已永久下线，请运行 `rmq broker elect {broker} ID --unclean`。",
    ],
  },
  setWithoutStandby: {
    state: "problem",
    subject: SET,
    finding: ["no slave is in sync, so the master can't be replaced", "没有已同步的从节点，主节点无法被接替"],
    advice: SEE_MEMBERS,
  },
  setWithoutSpare: {
    state: "warning",
    subject: SET,
    finding: [
      "sends need all {count} members that are in sync (minInSyncReplicas), so the loss of one more host stops them",
      "发送需要全部 {count} 个已同步的成员（minInSyncReplicas），再失去一台主机就无法发送",
    ],
    advice: ["Bring back the missing member, or add one.", "请恢复缺失的成员，或增加一个成员。"],
  },
  setIncomplete: {
    state: "warning",
    subject: SET,
    finding: ["not in sync: {members}", "未同步：{members}"],
    advice: SEE_MEMBERS,
  },
  memberPartlyHeard: {
    state: "warning",
    subject: SET,
    finding: [
      "only {heard} of {count} controllers hear {address}",
      "{count} 个 Controller 中只有 {heard} 个收到 {address} 的心跳",
    ],
    advice: [
      "List all controllers in that broker's controllerAddr.",
      "请在该 Broker 的 controllerAddr 中列出全部 Controller。",
    ],
  },
} as const;
