// SPDX-License-Identifier: Apache-2.0
/**
 * Resends dead letters. An rmq broker copies a letter to its group itself, and settles it. A copy for the original
 * topic, and any copy on Apache, is an ordinary send from here.
 */
import { isJmsGroup } from "../../protocol/jms_groups.ts";
import { boundTopicOf } from "../../protocol/lite.ts";
import { Property } from "../../protocol/message/properties.ts";
import { letterOriginOf, retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { isUnanswered } from "../../remoting/errors.ts";
import type { Producer } from "../../client/producer.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import type { Cluster } from "../cluster.ts";
import {
  batchesOf,
  failuresOf,
  type LetterOutcome,
  requireLetters,
  requireSettleable,
  settleBatch,
} from "./dead_letters.ts";
import { membershipOf } from "../groups/group_facts.ts";
import { groupConfigs } from "../../requests/groups.ts";
import { type Letter, type LetterChoice, selectLetters } from "./letter_selection.ts";
import { plainBody } from "./message_body.ts";
import { propertiesOf, UnconfirmedCopyError } from "./message_copy.ts";
import { withProducer } from "./message_sending.ts";
import { type PopRetryPlace, popRetryPlaceOf, resendToPopRetry } from "./pop_resend.ts";
import { describeError } from "../checks/sentences.ts";

export interface ResendRequest extends LetterChoice {
  /** Send to the original topic, and thus to all of its groups. */
  readonly isToTopic?: boolean;
}

export interface Resend {
  readonly group: string;
  readonly letters: readonly Letter[];
  readonly isToTopic: boolean;
  /** Where each copy goes; undefined if a letter does not name its topic. */
  readonly targets: ReadonlyMap<Letter, string | undefined>;
  /** For a JMS group on brokers that don't resend themselves: where the copies go, by their original topic. */
  readonly popPlaces: ReadonlyMap<string | undefined, PopRetryPlace>;
}

/** What the pages of one resend share. */
export interface ResendRun {
  /** A copy may be stored while its letter stays open. A second run doubles each such copy, so no more are sent. */
  hasCopyInDoubt: boolean;
}

/** The error of each letter after a copy in doubt. */
export const HELD_BACK = "not sent, because an earlier copy was not confirmed";

interface Sent extends LetterOutcome {
  /** Undefined if the copy has the letter's id. */
  readonly newMessageId?: string;
}

/** @throws Error if nothing matches, or the group would not receive the copies */
export async function previewResend(cluster: Cluster, request: ResendRequest): Promise<Resend> {
  const letters = await selectLetters(cluster, request);
  await requireLetters(cluster, request, letters);
  return await planResend(cluster, request, letters);
}

/** @throws Error if the group would not receive the copies */
export async function planResend(
  cluster: Cluster,
  { group, isToTopic = false }: ResendRequest,
  letters: readonly Letter[],
): Promise<Resend> {
  const tracked = letters.filter(({ isTracked }) => isTracked);
  const targets = await requireSettleable(group, tracked, isToTopic ? "mark" : "resend");
  const sentFromHere = letters.filter(({ isTracked }) => isToTopic || !isTracked);
  const messages = sentFromHere.map(({ message }) => message);
  const popPlaces = isToTopic ? new Map() : await requireReaders(cluster, group, messages);
  for (const letter of sentFromHere) {
    const origin = letterOriginOf(letter.message.properties, group);
    const forGroup = popPlaces.get(origin)?.retryTopic ?? retryTargetOf(letter.message, group);
    targets.set(letter, isToTopic ? origin : forGroup);
  }
  return { group, letters, isToTopic, targets, popPlaces };
}

export async function applyResend(
  cluster: Cluster,
  resend: Resend,
  run: ResendRun = { hasCopyInDoubt: false },
) {
  const outcomes: Sent[] = [];
  await withProducer(cluster, async (producer) => {
    for (const batch of batchesOf(resend.group, resend.letters)) {
      const isByBroker = batch[0].isTracked && !resend.isToTopic;
      outcomes.push(
        ...await (isByBroker
          ? settleBatch(resend.group, batch, "resend")
          : sendBatch(producer, resend, batch, run)),
      );
    }
  });
  const resent = outcomes.filter(({ error }) => error === undefined).map(
    ({ letter, topic, newMessageId }) => {
      const { messageId } = letter.message;
      return { messageId, newMessageId: newMessageId ?? messageId, topic: topic! };
    },
  );
  return { resent, failed: failuresOf(outcomes) };
}

async function sendBatch(
  producer: Producer,
  resend: Resend,
  batch: readonly Letter[],
  run: ResendRun,
): Promise<Sent[]> {
  const outcomes = new Map<Letter, Sent>();
  for (const letter of batch) {
    if (run.hasCopyInDoubt) {
      outcomes.set(letter, { letter, error: HELD_BACK });
      continue;
    }
    try {
      outcomes.set(letter, await sendCopy(producer, resend, letter));
    } catch (error) {
      run.hasCopyInDoubt = error instanceof UnconfirmedCopyError || isUnanswered(error);
      outcomes.set(letter, { letter, error: describeError(error) });
    }
  }
  const sent = batch.filter((letter) => letter.isTracked && outcomes.get(letter)!.error === undefined);
  for (const { letter, error } of sent.length === 0 ? [] : await settleBatch(resend.group, sent, "mark")) {
    if (error !== undefined) {
      outcomes.set(letter, { letter, error: `sent, but not marked as resent: ${error}` });
    }
  }
  return [...outcomes.values()];
}

async function sendCopy(producer: Producer, resend: Resend, letter: Letter): Promise<Sent> {
  const { group, isToTopic, targets, popPlaces } = resend;
  const { message } = letter;
  const topic = targets.get(letter);
  const body = plainBody(message);
  if (topic === undefined) throw new Error("the original topic is unknown");
  if (body === undefined) throw new Error("cannot decompress the message body");
  const properties = propertiesOf(message, isToTopic);
  const place = popPlaces.get(letterOriginOf(message.properties, group));
  if (place !== undefined) {
    return { letter, topic, newMessageId: await resendToPopRetry(place, message, body, properties) };
  }
  const keys = message.properties.get(Property.KEYS);
  const { status, messageId } = await producer.send({ topic, body, tags: message.tags, keys, properties });
  if (status !== "SEND_OK") throw new UnconfirmedCopyError(status);
  return { letter, topic, newMessageId: messageId };
}

/** The dead letter of a gRPC consumer may come from a pop retry topic, which only its group reads. */
function retryTargetOf({ properties }: ReceivedMessage, group: string): string | undefined {
  const source = properties.get(Property.RETRY_TOPIC);
  if (letterOriginOf(properties, group) !== source) return source;
  return isJmsGroup(group) ? undefined : retryTopicOf(group);
}

/** @returns `Resend.popPlaces` @throws Error if the group would not receive copies that are sent from here */
async function requireReaders(cluster: Cluster, group: string, letters: readonly ReceivedMessage[]) {
  const popPlaces = new Map<string | undefined, PopRetryPlace>();
  if (isJmsGroup(group)) {
    for (
      const topic of new Set(letters.flatMap(({ properties }) => letterOriginOf(properties, group) ?? []))
    ) {
      popPlaces.set(topic, await popRetryPlaceOf(cluster, group, topic));
    }
    return popPlaces;
  }
  if (letters.some(({ properties }) => properties.has(Property.LITE_TOPIC))) {
    await requireUnbound(cluster, group);
  }
  if (letters.some((letter) => retryTargetOf(letter, group) === retryTopicOf(group))) {
    await requireRetryTopic(cluster, group);
  }
  return popPlaces;
}

async function requireUnbound(cluster: Cluster, group: string): Promise<void> {
  const tables = await cluster.each(await cluster.readers(), groupConfigs);
  if (!tables.some(([, configs]) => boundTopicOf(configs.get(group)))) return;
  throw new Error(`${group} consumes lite topics, which have no retry topic; use --to-topic.`);
}

async function requireRetryTopic(cluster: Cluster, group: string): Promise<void> {
  const topic = retryTopicOf(group);
  if (await cluster.askNameServer((nameServer) => nameServer.topicRoute(topic)) === undefined) {
    throw new Error(
      `${group} has no retry topic because no consumer has connected yet. Start one, or use --to-topic.`,
    );
  }
  const { online } = await membershipOf(cluster, await cluster.readers(), group);
  if (online === undefined || online.subscriptions.has(topic)) return;
  throw new Error(
    `the consumers of ${group} do not read ${topic} (pop consumers never do); use --to-topic.`,
  );
}
