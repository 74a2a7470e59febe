// SPDX-License-Identifier: Apache-2.0
/** Sends and recalls messages for an operator. */
import { Buffer } from "node:buffer";
import { rmqCommand } from "../../base/text/command_line.ts";
import { UsageError } from "../../base/usage_error.ts";
import { shortVersion } from "../../protocol/version.ts";
import { parseDuration } from "../../base/text/time_text.ts";
import { clientSettings, shownRuntimeInfo } from "../../requests/brokers.ts";
import { type Broker, Cluster } from "../cluster.ts";
import { locateMessages } from "./message_locating.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { OutgoingMessage } from "../../client/outgoing_message.ts";
import { Producer } from "../../client/producer.ts";
import { isWritable } from "../../protocol/bodies/topic_config.ts";
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import { noSuchTopic } from "../topics/topic_facts.ts";

/** @throws Error if the message cannot be delivered as requested */
export async function previewSend<M extends Omit<OutgoingMessage, "body">>(
  cluster: Cluster,
  message: M,
): Promise<M> {
  // Fails early, with a clearer error than a send, if the cluster is unreachable. A send needs only one set.
  const masters = await cluster.asking().masters({ broker: message.brokerName });
  await requireRoute(cluster, message);
  if (message.delayMs !== undefined || message.deliverAtMs !== undefined) {
    await requireTimers(cluster, masters);
  }
  return message;
}

export async function withProducer<T>(cluster: Cluster, use: (producer: Producer) => Promise<T>): Promise<T> {
  const producer = new Producer(cluster.producerOptions);
  try {
    return await use(producer);
  } finally {
    producer.stop();
  }
}

/** Keeps a send from auto-creating a mistyped topic. @throws Error */
async function requireRoute(
  cluster: Cluster,
  { topic, queueId = 0, brokerName: wanted }: Omit<OutgoingMessage, "body">,
): Promise<void> {
  const route = await cluster.askNameServer((nameServer) => nameServer.topicRoute(topic));
  if (route === undefined) {
    await cluster.noteAbsences();
    throw new Error(await noSuchTopic(cluster, topic, "Create it with `rmq topic create`."));
  }
  const { queueDatas, brokerDatas } = route;
  const masters = brokerDatas.filter(({ brokerAddrs }) => brokerAddrs.has(MASTER_ID));
  const names = new Set(masters.map(({ brokerName }) => brokerName));
  const writable = queueDatas.filter(({ perm, brokerName }) => isWritable(perm) && names.has(brokerName));
  const chosen = writable.filter(({ brokerName }) => wanted === undefined || brokerName === wanted);
  if (chosen.some(({ writeQueueNums }) => queueId < writeQueueNums)) return;
  const where = wanted === undefined ? "" : ` on ${wanted}`;
  if (writable.length > 0) throw new Error(`${topic} has no writable queue ${queueId}${where}.`);
  throw new Error(
    `topic ${topic} has no writable queue: it is read-only, or its brokers are drained or have no ` +
      `master. See \`${rmqCommand`topic route ${topic}`}\`.`,
  );
}

/** Apache 4.9 would deliver a timed message immediately. */
async function requireTimers(cluster: Cluster, masters: readonly Broker[]): Promise<void> {
  for (const [{ name }, { info }] of await cluster.each(masters, shownRuntimeInfo)) {
    const version = info.get("brokerVersionDesc") ?? "";
    if (version.startsWith("V4_")) {
      throw new Error(
        `${name} runs version ${shortVersion(version)}, which supports only delay levels; use --delay LEVEL.`,
      );
    }
  }
}

/** The delays of a broker's levels 1, 2, …; undefined if the user may not read its settings. */
export async function delayLevelsOf(
  cluster: Cluster,
  brokerName: string,
): Promise<(number | undefined)[] | undefined> {
  const [master] = await cluster.masters({ broker: brokerName });
  const settings = await clientSettings(master).catch(() => undefined);
  return settings?.get("messageDelayLevel")?.trim().split(/\s+/).map(parseDuration);
}

export interface Recall {
  readonly topic: string;
  readonly broker: string;
  readonly handle: string;
}

export async function previewRecall(cluster: Cluster, topic: string, handle: string): Promise<Recall> {
  const broker = brokerOf(handle);
  await cluster.info();
  return { topic, broker, handle };
}

/** @throws Error unless exactly one timed message with this id or key is still scheduled */
export async function previewRecallById(cluster: Cluster, key: string, topic?: string): Promise<Recall> {
  const { messages } = await locateMessages(cluster, { key, topic }, {});
  const scheduled = messages.filter(({ whereabouts }) => whereabouts.state === "scheduled");
  if (scheduled.length > 1) {
    throw new Error(`${scheduled.length} scheduled messages have the key ${key}; name one by its ID.`);
  }
  if (scheduled.length === 0) {
    const state = messages.at(-1)?.whereabouts.state.replace("-", " ");
    const none = cluster.nothing(`no scheduled message ${key} was found.`, `${key} is scheduled`);
    throw new Error(state ? `${key} is not scheduled, but ${state}.` : none);
  }
  const [{ broker, whereabouts }] = scheduled;
  if (whereabouts.recallHandle === undefined) {
    throw new Error(`${key} waits at a delay level, and only timed messages can be recalled.`);
  }
  return { topic: whereabouts.topic, broker, handle: whereabouts.recallHandle };
}

export async function applyRecall(cluster: Cluster, { topic, broker, handle }: Recall): Promise<void> {
  await withProducer(
    cluster,
    (producer) => producer.recall(topic, { brokerName: broker, recallHandle: handle }),
  ).catch((error) => {
    if (!(error instanceof ResponseError) || !error.remark.includes("operation is forbidden")) throw error;
    throw new Error(`${broker} does not allow recalls; set recallMessageEnable=true there.`, {
      cause: error,
    });
  });
}

/** A handle is `v1 TOPIC BROKER TIME ID` in Base64. [RMQ RecallMessageHandle] */
function brokerOf(handle: string): string {
  const [version, , broker] = Buffer.from(handle, "base64url").toString().split(" ");
  if (version !== "v1" || !broker) throw new UsageError(`invalid recall handle "${handle}".`);
  return broker;
}
