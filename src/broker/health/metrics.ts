// SPDX-License-Identifier: Apache-2.0
/** The facts of `rmq doctor` as metrics, for the shipped alert rules. */
import { isIP } from "node:net";
import { networkInterfaces } from "node:os";
import { crc32 } from "node:zlib";
import { formatHost } from "../../base/net/hosts.ts";
import { type Family, gauge, type Sample } from "../../base/metric_family.ts";
import { agreedDefinition } from "../../protocol/bodies/broker_health.ts";
import { isWritable } from "../../protocol/bodies/topic_config.ts";
import { MAX_DELAY, maxDelayMs, silenceOf } from "../../protocol/expectations.ts";
import { isSystemGroup } from "../../protocol/topic_name.ts";
import { hostAddress } from "../../remoting/host_address.ts";
import type { Health, HealthParts } from "./health.ts";

const gauges = (name: string, help: string, samples: () => Iterable<Sample>): Family => (
  { name, help, type: "gauge", samples }
);

export function healthMetrics(health: Health, parts: HealthParts): Family[] {
  return [...brokerFamilies(health, parts), ...groupFamilies(health, parts)];
}

function brokerFamilies(health: Health, parts: HealthParts): Family[] {
  const { store, settings, registration, replicaSet, isSlave } = parts;
  return [
    gauges("rmq_obstacle", "1, with the cause, while the broker is not ready", () => {
      const { obstacle } = health;
      return obstacle === undefined ? [] : [{ labels: { cause: obstacle.cause }, value: 1 }];
    }),
    gauges(
      "rmq_topic_symptom",
      "1 for each thing that is wrong with the sends to a topic, or their delivery",
      () =>
        health.topicSymptoms().map(({ kind: symptom, topic }) => ({ labels: { topic, symptom }, value: 1 })),
    ),
    gauges("rmq_proxy_silent", "1 for each host whose proxy does not answer this broker", () => {
      const hosts = new Set(health.groups.latest.silentProxies.map(({ host }) => host));
      return Array.from(hosts, (host) => ({ labels: { host }, value: 1 }));
    }),
    gauge(
      "rmq_writable",
      "1 on a master whose brokerPermission allows sends",
      () => Number(!isSlave && isWritable(settings().brokerPermission)),
    ),
    gauge(
      "rmq_slave_following",
      "On a slave: 1 while it copies its master's log",
      () => isSlave ? Number(replicaSet.isFollowing) : NaN,
    ),
    {
      ...gauge("rmq_disk_used_ratio", "Usage of the fuller one of the log's and the queues' disks", () => {
        const { commitLogPercent, consumeQueuePercent } = store.diskUse();
        return Math.max(commitLogPercent, consumeQueuePercent) / 100;
      }),
      hasFractions: true,
    },
    gauges("rmq_log_file_held", "1, with the holder, while a log file can't be deleted", () => {
      const { logHold } = health;
      return logHold === undefined ? [] : [{ labels: { holder: logHold.holder }, value: 1 }];
    }),
    gauge("rmq_retention_seconds", "How long messages are kept", () => (health.retentionMs ?? NaN) / 1000),
    gauges(
      "rmq_kept_bytes",
      "Estimated size of a backlog that is kept until consumed; overdue from 80 % of the broker's retention",
      () =>
        health.kept().backlogs.map(({ group: consumer_group, topic, isOverdue, bytes }) => (
          { labels: { consumer_group, topic, overdue: String(isOverdue) }, value: bytes }
        )),
    ),
    gauge(
      "rmq_kept_disk_full_seconds",
      "Time until sends are rejected, if the backlogs that are kept until consumed go on growing",
      () => Math.ceil((health.kept().fullInMs ?? NaN) / 1000),
    ),
    gauge("rmq_name_servers", "Name servers in namesrvAddr", () => registration.nameServers.length),
    gauge(
      "rmq_name_servers_registered",
      "Name servers at which the broker is registered",
      () => registration.nameServers.filter(({ isRegistered }) => isRegistered).length,
    ),
    gauge(
      "rmq_address_is_own",
      "1 if the broker listens on the address that it advertises; 0 behind NAT, or with a wrong brokerIP1",
      () => Number(listensOnAdvertised(parts)),
    ),
    gauges(
      "rmq_setting_checksum",
      "Checksum of a value that must be equal in the cluster or the set",
      () =>
        (["cluster", "set"] as const).flatMap((scope) =>
          Array.from(
            health.agreedSettings(scope),
            ([key, value]) => ({ labels: { key, scope }, value: crc32(value) }),
          )
        ),
    ),
  ];
}

function groupFamilies(health: Health, { clock, groups, replicaSet }: HealthParts): Family[] {
  return [
    gauges(
      "rmq_consumer_symptom",
      "1 for each thing that is wrong with a group",
      () =>
        health.symptoms().map(({ kind: symptom, group: consumer_group, topic }) => (
          { labels: { consumer_group, topic, symptom }, value: 1 }
        )),
    ),
    gauges("rmq_consumer_silenced", "1 for each concern of a group that is silenced", function* () {
      for (const [consumer_group, { attributes }] of groups.table.groups) {
        for (const concern of new Set(silenceOf(attributes, clock.nowMs())?.concerns)) {
          yield { labels: { consumer_group, concern }, value: 1 };
        }
      }
    }),
    gauges(
      "rmq_consumer_max_delay_seconds",
      "How long a group's messages may wait, if it states that",
      function* () {
        for (const [consumer_group, { attributes }] of groups.table.groups) {
          const ms = maxDelayMs(attributes.get(MAX_DELAY));
          if (ms !== undefined) yield { labels: { consumer_group }, value: Math.ceil(ms / 1000) };
        }
      },
    ),
    gauges(
      "rmq_consumer_backlog_age_seconds",
      "Age of a group's oldest unfinished message, also if the group is not connected",
      () =>
        health.groups.latest.backlogs.map(({ group: consumer_group, topic, ageMs }) => (
          { labels: { consumer_group, topic }, value: Math.floor(ageMs / 1000) }
        )),
    ),
    {
      name: "rmq_consumer_deleted_unread_messages_total",
      help: "Messages that expired or were deleted for space before a group had consumed them",
      type: "counter",
      samples: () =>
        health.deleted.losses().map(({ group: consumer_group, topic, cause, totalCount }) => (
          { labels: { consumer_group, topic, cause }, value: totalCount }
        )),
    },
    {
      name: "rmq_topic_deleted_waiting_messages_total",
      help: "Delayed, timed and half messages that expired or were deleted for space while they waited",
      type: "counter",
      samples: () =>
        health.deleted.waitingLosses().map(({ topic, cause, totalCount }) => (
          { labels: { topic, cause }, value: totalCount }
        )),
    },
    gauges(
      "rmq_consumer_definition_checksum",
      "Checksum of a group's settings; equal on all masters",
      function* () {
        for (const [consumer_group, config] of replicaSet.isCopy ? [] : groups.table.groups) {
          if (isSystemGroup(consumer_group)) continue;
          yield { labels: { consumer_group }, value: crc32([...agreedDefinition(config).values()].join()) };
        }
      },
    ),
  ];
}

function listensOnAdvertised({ settings, storeHost }: HealthParts): boolean {
  const { bindAddress, advertisedHost } = settings();
  if (bindAddress === advertisedHost) return true;
  const hosts = bindAddress === "0.0.0.0" || bindAddress === "::"
    ? Object.values(networkInterfaces()).flatMap((list = []) => list.map(({ address }) => address))
    : [bindAddress];
  return hosts.some((host) =>
    isIP(host) && formatHost(hostAddress(host, storeHost.port)) === formatHost(storeHost)
  );
}
