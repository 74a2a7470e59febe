// SPDX-License-Identifier: Apache-2.0
/** What a topic takes on the disks, and the ways to give up its unconsumed messages. */
import { inParallel } from "../../base/loop/in_parallel.ts";
import {
  type Amount,
  type BrokerTopicStorage,
  type DeletedOffsets,
  deleteOffsetsRequest,
  purgeRequest,
  type PurgeResult,
  type TopicStorage,
  topicStorageRequest,
} from "../../protocol/bodies/topic_storage.ts";
import type { Fields } from "../../protocol/header.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { type AdminPeer, askJson, tryJson } from "../../requests/ask.ts";
import {
  type Answers,
  type Broker,
  type BrokerChoice,
  brokersOf,
  type Cluster,
  requireMasters,
} from "../cluster.ts";
import { byName } from "../names.ts";
import { oneTopic } from "./topic_facts.ts";

export type Purge = Answers<Broker, PurgeResult>;

/** The sum over the brokers, with the weakest of their promises. Undefined unless all of them tell. */
export async function topicStorage(
  brokers: readonly AdminPeer[],
  topic: string,
): Promise<TopicStorage | undefined> {
  const fields = topicStorageRequest.encode({ topic });
  const all = await inParallel(
    brokers,
    (broker) => tryJson<TopicStorage>(broker, RequestCode.GET_TOPIC_STORAGE, fields).catch(() => undefined),
  );
  if (all.length === 0 || !all.every((one) => one !== undefined)) return undefined;
  const retentionMs = Math.min(...all.map((one) => one.retentionMs ?? Infinity));
  return {
    ...sumOf(all),
    retentionMs: Number.isFinite(retentionMs) ? retentionMs : undefined,
    isKeptUntilConsumed: all.every((one) => one.isKeptUntilConsumed),
  };
}

/** Empty for Apache's brokers and older versions. */
export async function unlistedBacklogs(
  broker: AdminPeer,
  topic: string,
): Promise<BrokerTopicStorage["unlisted"]> {
  const fields = topicStorageRequest.encode({ topic });
  return (await tryJson<BrokerTopicStorage>(broker, RequestCode.GET_TOPIC_STORAGE, fields))?.unlisted ?? [];
}

/** @param beforeMs undefined for all messages */
export async function previewPurge(
  cluster: Cluster,
  topic: string,
  beforeMs: number | undefined,
  choice: BrokerChoice,
): Promise<Purge> {
  const fields = purgeRequest.encode({ topic, beforeMs, dryRun: true });
  return await cluster.each(
    await mastersToChange(cluster, topic, choice),
    (broker) => askRmq<PurgeResult>(broker, RequestCode.PURGE_TOPIC, fields),
  );
}

/** Messages that have arrived since the preview stay. */
export function applyPurge(cluster: Cluster, topic: string, preview: Purge): Promise<Purge> {
  const previews = new Map(preview);
  return cluster.each(brokersOf(preview), (broker) => {
    const fields = purgeRequest.encode({ topic, beforeMs: previews.get(broker)!.beforeMs, dryRun: false });
    return askRmq<PurgeResult>(broker, RequestCode.PURGE_TOPIC, fields);
  });
}

export function purgeTotals(purge: Purge): Omit<PurgeResult, "beforeMs"> {
  const results = purge.map(([, result]) => result);
  const byGroup = Map.groupBy(results.flatMap(({ losses }) => losses), ({ group }) => group);
  const losses = Array.from(
    byGroup,
    ([group, some]) => ({ group, count: some.reduce((sum, { count }) => sum + count, 0) }),
  );
  return {
    ...sumOf(results),
    losses: losses.sort((a, b) => byName(a.group, b.group)),
    hidesGroups: results.some(({ hidesGroups }) => hidesGroups),
  };
}

/** @returns the brokers on which the group had offsets */
export async function deleteOffsets(
  cluster: Cluster,
  brokers: readonly Broker[],
  group: string,
  topic: string,
): Promise<Broker[]> {
  const fields = deleteOffsetsRequest.encode({ consumerGroup: group, topic });
  const answers = await cluster.each(
    brokers,
    (broker) => askRmq<DeletedOffsets>(broker, RequestCode.DELETE_CONSUMER_OFFSETS, fields),
  );
  return brokersOf(answers.filter(([, { hadOffsets }]) => hadOffsets));
}

/** The masters that have the topic. */
export async function mastersToChange(
  cluster: Cluster,
  topic: string,
  choice: BrokerChoice,
): Promise<Broker[]> {
  const brokers = brokersOf((await oneTopic(cluster, topic, choice)).configs);
  requireMasters(brokers);
  await cluster.willChange(choice);
  return brokers;
}

async function askRmq<T>(broker: Broker, code: number, fields: Fields): Promise<T> {
  const answer = await askJson<T>(broker, code, fields);
  if (answer === undefined) throw new Error("this requires rmq 0.4.0 or later");
  return answer;
}

function sumOf(amounts: readonly Amount[]): Amount {
  return amounts.reduce((a, b) => ({ count: a.count + b.count, bytes: a.bytes + b.bytes }), {
    count: 0,
    bytes: 0,
  });
}
