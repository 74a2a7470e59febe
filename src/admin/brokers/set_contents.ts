// SPDX-License-Identifier: Apache-2.0
/** What clients would miss if a set were removed. A question that fails is an error, never "nothing". */
import { inParallel } from "../../base/loop/in_parallel.ts";
import { rmqCommand } from "../../base/text/command_line.ts";
import { printable } from "../../base/text/printable.ts";
import { MIRROR_COUNT } from "../../protocol/bodies/mirror.ts";
import type { MqttCopies } from "../../protocol/bodies/mqtt_sessions.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { isMirrorReader, mirrorTargetOf } from "../../protocol/keep.ts";
import { RESERVE_TIME, retentionMsOf, retentionText } from "../../protocol/retention.ts";
import { isSystemGroup, PROBE_TOPIC } from "../../protocol/topic_name.ts";
import { brokerConfig, runtimeInfo } from "../../requests/brokers.ts";
import { groupsBoundTo } from "../../requests/groups.ts";
import { mirrorLinks } from "../../requests/mirrors.ts";
import { allConsumeStats } from "../../requests/offsets.ts";
import { parseSettings } from "../../requests/settings_text.ts";
import { groupsOfTopic, topicConfigs, topicStats } from "../../requests/topics.ts";
import type { Broker, Cluster } from "../cluster.ts";
import { lagOf } from "../groups/group_facts.ts";
import { exactStatuses, unfinishedCount } from "../groups/group_status.ts";
import { mqttCopies, mqttSessions } from "../mqtt.ts";
import { countsOf, topicExtras } from "../topics/topic_counts.ts";
import { kindOfTopic, reservedNames } from "../topics/topic_facts.ts";
import { unlistedBacklogs } from "../topics/topic_storage.ts";
import { drainedBrokers } from "./broker_drain.ts";

/** By the key of their address in a broker's runtime table. */
const PROTOCOLS = new Map([["grpcAddress", "gRPC"], ["amqpAddress", "AMQP"], ["mqttAddress", "MQTT"]]);

interface Master extends Broker {
  readonly info: ReadonlyMap<string, string>;
  readonly topics: ReadonlyMap<string, TopicConfig>;
  /** What it has of the leaving master. */
  readonly mqtt: MqttCopies | undefined;
}

interface Removal {
  readonly cluster: Cluster;
  readonly master: Master;
  readonly settings: ReadonlyMap<string, string>;
  /** The masters that stay. */
  readonly others: readonly Master[];
}

/** One sentence for each thing; none if the set is drained and empty. */
export async function contentsOf(cluster: Cluster, name: string): Promise<string[]> {
  const masters = await cluster.masters();
  const leaving = masters.find((one) => one.name === name);
  if (leaving === undefined) return ["it has no master, so its messages are unknown"];
  const staying = masters.filter((one) => one !== leaving && one.cluster === leaving.cluster);
  // The others catch up when they are asked, so they then have what the leaving master has reported.
  const master = await inspect(leaving, name);
  const others = await inParallel(staying, (broker) => inspect(broker, name));
  const removal = { cluster, master, others, settings: parseSettings(await brokerConfig(master)) };
  const isDrained = (await drainedBrokers(cluster)).includes(name);
  return [
    ...isDrained ? [] : [`producers are still routed to it; run \`${rmqCommand`broker drain ${name}`}\``],
    ...await backlogs(master),
    ...waitingMessages(master),
    ...await topicContents(removal),
    ...tieredMessages(removal),
    ...await mirrors(master),
    ...await sessionsOfMqtt(master),
    ...await uncopiedForMqtt(removal),
    ...onlyPorts(removal),
  ].map(printable);
}

async function inspect(broker: Broker, leavingName: string): Promise<Master> {
  const info = await runtimeInfo(broker);
  const mqtt = info.has("mqttAddress") ? await mqttCopies(broker, leavingName) : undefined;
  return { ...broker, info, topics: await topicConfigs(broker), mqtt };
}

/** Unlike a drain, this also counts the groups that are offline. */
async function backlogs(master: Broker): Promise<string[]> {
  return (await unfinishedByGroup(master)).filter(([group, count]) => count > 0 && !isSystemGroup(group))
    .map(([group, count]) => `the group ${group} has not consumed ${count} messages`);
}

/** Apache tells only offsets, which miss lite topics and waiting retries. */
async function unfinishedByGroup(master: Broker): Promise<[group: string, count: number][]> {
  const statuses = await exactStatuses(master);
  if (statuses !== undefined) return statuses.map((status) => [status.group, unfinishedCount(status)]);
  return [...(await allConsumeStats(master)).groups].map(([group, byTopic]) => {
    const positions = byTopic.flatMap(({ offsetTable }) => offsetTable.map(([, position]) => position));
    return [group, positions.reduce((sum, position) => sum + lagOf(position).lag, 0)];
  });
}

function waitingMessages({ info }: Master): string[] {
  const delayed = [...info].filter(([key]) => key.startsWith("scheduleMessageOffset_"))
    .map(([, value]) => value.split(",").map(Number)).map(([offset, maxOffset]) => maxOffset - offset);
  const counts = [
    ...delayed,
    ...["timerCongestNum", "timerOffsetBehind"].map((key) => Number(info.get(key) ?? 0)),
  ];
  const scheduledCount = counts.reduce((sum, count) => sum + count, 0);
  const openCount = Number(info.get("openTransactionCount") ?? 0);
  const abandonedCount = Number(info.get("abandonedTransactionCount") ?? 0);
  return [
    ...scheduledCount > 0 ? [`${scheduledCount} messages wait for their time`] : [],
    ...openCount > 0 ? [`${openCount} transactions are open`] : [],
    ...abandonedCount > 0 ? [`${abandonedCount} abandoned transactions wait for a decision`] : [],
  ];
}

async function topicContents(removal: Removal): Promise<string[]> {
  const { cluster, master, others } = removal;
  const reserved = await reservedNames(cluster);
  const extras = await topicExtras(cluster, [master]);
  const found = await inParallel([...master.topics], async ([topic, config]) => {
    const kind = kindOfTopic(topic, reserved);
    if (kind === "system" || topic === PROBE_TOPIC) return [];
    const stats = await topicStats(master, topic);
    const count = stats === undefined ? 0 : countsOf(stats).messages;
    const unlisted = count > 0 ? await otherBacklogs(master, topic) : [];
    if (kind === "retry") {
      const isUnread = count > 0 && (await readersOf(master, config)).length === 0;
      return isUnread ? [`no group has read ${count} retries in ${topic}`] : unlisted;
    }
    if (kind === "dlq") return count > extras.of(topic).settled ? [`${topic} has dead letters`] : unlisted;
    return [
      ...others.some(({ topics }) => topics.has(topic)) ? [] : [`no other set has the topic ${topic}`],
      ...await staticQueues(removal, topic),
      ...unlisted,
      ...count > 0 ? await neededMessages(removal, config, count) : [],
    ];
  });
  return found.flat();
}

async function otherBacklogs(master: Broker, topic: string): Promise<string[]> {
  return (await unlistedBacklogs(master, topic)).map(({ reader, count }) =>
    isMirrorReader(reader)
      ? `the mirror to ${mirrorTargetOf(reader)} has not copied ${count} messages of the topic ${topic}`
      : `the group ${reader} has unsubscribed from ${count} messages of the topic ${topic}`
  );
}

async function staticQueues({ cluster, master }: Removal, topic: string): Promise<string[]> {
  const route = await cluster.askNameServer((nameServer) => nameServer.topicRoute(topic));
  const count = route?.topicQueueMappingByBroker?.get(master.name)?.currIdMap.size ?? 0;
  return count > 0 ? [`it leads ${count} queues of the static topic ${topic}`] : [];
}

/** Why a topic's messages matter although no group here lags. */
async function neededMessages(
  { master, others, settings }: Removal,
  config: TopicConfig,
  count: number,
): Promise<string[]> {
  const { topicName: topic, attributes } = config;
  if (attributes.get("cleanup.policy") === "COMPACTION") {
    return [`it has keys of the compacted topic ${topic}`];
  }
  const messages = `${count} messages of the topic ${topic}`;
  const retention = attributes.get(RESERVE_TIME);
  if ((retentionMsOf(retention) ?? 0) > Number(settings.get("fileReservedTime") ?? 0) * 3_600_000) {
    return [`${messages} are to be kept for ${retentionText(retention)}`];
  }
  const [here, ...elsewhere] = await inParallel([master, ...others], (one) => readersOf(one, config));
  const isReadOverMqtt = others.some(({ mqtt }) => mqtt?.subscribedTopics?.includes(topic));
  if (here.length === 0 && !isReadOverMqtt) return [`no group has read ${messages}`];
  return [...new Set(elsewhere.flat())].filter((group) => !here.includes(group))
    .map((group) => `the group ${group} has not read ${messages}`);
}

async function readersOf(master: Broker, { topicName, attributes }: TopicConfig): Promise<string[]> {
  const bound = attributes.get("message.type") === "LITE" ? await groupsBoundTo(master, topicName) : [];
  return [...await groupsOfTopic(master, topicName), ...bound].filter((group) => !isSystemGroup(group));
}

function tieredMessages({ master: { info }, settings }: Removal): string[] {
  const mayHaveAny = Number(info.get("tieredStoredBytes")) > 0 || info.get("tieredStorage") !== "up";
  return settings.get("tieredStoreUrl") && mayHaveAny
    ? ["no other set can read its messages in tiered storage"]
    : [];
}

async function mirrors(master: Master): Promise<string[]> {
  const links = master.info.has(MIRROR_COUNT) ? await mirrorLinks(master) : undefined;
  return links?.some(({ cutOverMs }) => cutOverMs === undefined)
    ? ["it has the position and the waiting messages of a mirror"]
    : [];
}

async function sessionsOfMqtt(master: Master): Promise<string[]> {
  if (!master.info.has("mqttAddress")) return [];
  const sessions = await mqttSessions(master, { prefix: "", only: undefined, topic: undefined, limit: 0 });
  const command = rmqCommand`broker drain ${master.name} --move-sessions`;
  return sessions?.total ? [`it has ${sessions.total} MQTT sessions; run \`${command}\``] : [];
}

async function uncopiedForMqtt({ cluster, master, others }: Removal): Promise<string[]> {
  const [ownCount, ...counts] = [master, ...others].map(({ mqtt }) => mqtt?.retainedCount ?? 0);
  const uncopiedCount = ownCount - Math.max(0, ...counts);
  const servesMqtt = [master, ...others].some(({ info }) => info.has("mqttAddress"));
  const absent = servesMqtt ? await cluster.noteAbsences({ cluster: master.cluster }) : [];
  return [
    ...uncopiedCount > 0 ? [`no other set has ${uncopiedCount} of its retained MQTT messages`] : [],
    ...[...others.filter(({ mqtt }) => mqtt?.isBehind), ...absent]
      .map(({ name }) => `${name} has not copied its messages for MQTT subscribers`),
  ];
}

function onlyPorts({ master, others }: Removal): string[] {
  return [...PROTOCOLS].filter(([key]) => master.info.has(key) && !others.some(({ info }) => info.has(key)))
    .map(([, protocol]) => `no other set has a port for ${protocol}`);
}
