// SPDX-License-Identifier: Apache-2.0
import type { Family } from "./command.ts";

/** All families, in the order in which help texts show them. */
export const FAMILIES: readonly Family[] = [
  {
    name: "cluster",
    summary: "Set up, deploy, upgrade and list clusters",
    load: async () => (await import("./cluster/commands.ts")).clusterCommands,
  },
  {
    name: "broker",
    summary: "Inspect, configure and drain running brokers",
    load: async () => (await import("./broker/commands.ts")).brokerCommands,
  },
  {
    name: "topic",
    summary: "Manage topics",
    load: async () => (await import("./topic/commands.ts")).topicCommands,
  },
  {
    name: "group",
    summary: "Manage consumer groups and show their lag",
    load: async () => (await import("./group/commands.ts")).groupCommands,
  },
  {
    name: "producer",
    summary: "List connected producers",
    load: async () => (await import("./producer_commands.ts")).producerCommands,
  },
  {
    name: "client",
    summary: "List and disconnect the clients of every protocol",
    load: async () => (await import("./client_commands.ts")).clientCommands,
  },
  {
    name: "message",
    summary: "Send, tail, find and trace messages",
    load: async () => (await import("./message/commands.ts")).messageCommands,
  },
  {
    name: "offset",
    summary: "Show, reset and copy consumer offsets",
    load: async () => (await import("./group/offset_commands.ts")).offsetCommands,
  },
  {
    name: "dlq",
    summary: "List and resend dead letters",
    load: async () => (await import("./message/dlq_commands.ts")).dlqCommands,
  },
  {
    name: "mqtt",
    summary: "List MQTT sessions and disconnect clients",
    load: async () => (await import("./mqtt_commands.ts")).mqttCommands,
  },
  {
    name: "mirror",
    summary: "Copy topics and groups to another cluster, and switch over",
    load: async () => (await import("./mirror_commands.ts")).mirrorCommands,
  },
  {
    name: "user",
    summary: "Manage users",
    load: async () => (await import("./access/user_commands.ts")).userCommands,
  },
  {
    name: "acl",
    summary: "Manage and check the rights of users",
    load: async () => (await import("./access/acl_commands.ts")).aclCommands,
  },
  {
    name: "quota",
    summary: "Limit what a user or a topic may use",
    load: async () => (await import("./access/quota_commands.ts")).quotaCommands,
  },
  {
    name: "catalog",
    summary: "Inspect, adopt and recover the cluster's catalog",
    load: async () => (await import("./catalog_commands.ts")).catalogCommands,
  },
  {
    name: "kv",
    summary: "Manage the key-value store of name servers",
    load: async () => (await import("./kv_commands.ts")).kvCommands,
  },
  {
    name: "config",
    summary: "Show and change name server configuration",
    load: async () => (await import("./config_commands.ts")).configCommands,
  },
  {
    name: "context",
    summary: "Save connection options under a name",
    load: async () => (await import("./context_commands.ts")).contextCommands,
  },
  {
    name: "top",
    summary: "Watch topic throughput and group lag",
    isSingle: true,
    load: async () => [(await import("./top/top.ts")).topCommand],
  },
  {
    name: "bench",
    summary: "Measure throughput, latency and the brokers' processor time",
    load: async () => (await import("./bench_commands.ts")).benchCommands,
  },
  {
    name: "doctor",
    summary: "Check this machine and its cluster for problems",
    isSingle: true,
    load: async () => [(await import("./doctor/doctor.ts")).doctorCommand],
  },
  {
    name: "shutdown",
    summary: "Stop a broker or name server on this machine",
    load: async () => (await import("./shutdown_commands.ts")).shutdownCommands,
  },
  {
    name: "completion",
    summary: "Print a shell completion script",
    load: async () => (await import("./completion.ts")).completionCommands,
  },
];
