// SPDX-License-Identifier: Apache-2.0
/** Counts, reads and drops dead letters. One that was resent or dropped is *settled*, and does not count. */
import {
  MAX_LETTERS_SETTLED,
  type SettledLetterList,
  type SettledLetters,
  settledLettersRequest,
  settleRequest,
  type SettleResult,
} from "../../protocol/bodies/decisions.ts";
import { Property } from "../../protocol/message/properties.ts";
import { DLQ_PREFIX, dlqTopicOf, letterOriginOf } from "../../protocol/message/retry_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { askJson, tryJson } from "../../requests/ask.ts";
import { type Broker, type BrokerChoice, type Cluster, requireMasters } from "../cluster.ts";
import { pull } from "../../requests/messages.ts";
import { matcher } from "../names.ts";
import { describeError } from "../checks/sentences.ts";
import { countTopics, topicExtras } from "../topics/topic_counts.ts";
import { oneTopic, topicFacts, UnknownTopicError } from "../topics/topic_facts.ts";

/** Roughly what the properties and fields of a decoded message take. */
const LETTER_OVERHEAD_BYTES = 2048;
const PULL_COUNT = 32;

/** The groups that have dead letters that are not settled, sorted by name. */
export async function deadLetterGroups(
  cluster: Cluster,
  choice: BrokerChoice & { pattern?: string | undefined },
) {
  const isWanted = matcher(choice.pattern);
  const groupOf = (topic: string) => topic.slice(DLQ_PREFIX.length);
  const topics = (await topicFacts(cluster, choice)).filter(({ topic, kind }) =>
    kind === "dlq" && isWanted(groupOf(topic))
  );
  const extras = await topicExtras(cluster, await cluster.readers(choice));
  return [...await countTopics(cluster, topics)].map(([topic, { messages, lastMessageMs }]) => {
    return { group: groupOf(topic), topic, messages: messages - extras.of(topic).settled, lastMessageMs };
  }).filter(({ messages }) => messages > 0);
}

/** What one broker knows about the settled letters of a group. */
export class Settlements {
  readonly #ranges: readonly SettledLetters[];

  /** Undefined if the broker is Apache's or an older rmq, which keep none. */
  static async of(broker: Broker, consumerGroup: string): Promise<Settlements | undefined> {
    const fields = settledLettersRequest.encode({ consumerGroup });
    const list = await tryJson<SettledLetterList>(broker, RequestCode.LIST_SETTLED_LETTERS, fields);
    return list && new Settlements(list.ranges);
  }

  private constructor(ranges: readonly SettledLetters[]) {
    this.#ranges = ranges;
  }

  at(queueId: number, offset: number): SettledLetters | undefined {
    let [low, high] = [0, this.#ranges.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      const range = this.#ranges[middle];
      if ((range.queueId - queueId || range.endOffset - 1 - offset) < 0) low = middle + 1;
      else high = middle;
    }
    const range = this.#ranges[low];
    return range?.queueId === queueId && range.startOffset <= offset ? range : undefined;
  }

  /** The first offset from `offset` on whose letter is not settled. */
  nextOpen(queueId: number, offset: number): number {
    let next = offset;
    for (let range = this.at(queueId, next); range !== undefined; range = this.at(queueId, next)) {
      next = range.endOffset;
    }
    return next;
  }
}

export interface Letter {
  readonly broker: Broker;
  readonly message: ReceivedMessage;
  /** Whether its broker can settle it. */
  readonly isTracked: boolean;
  readonly settled: Pick<SettledLetters, "action" | "timeMs"> | undefined;
}

/** Without IDs and times, selects all dead letters of the group that are not settled. */
export interface LetterChoice {
  readonly group: string;
  /** If all letters with an id are settled, the id selects the last of them. */
  readonly ids?: readonly string[];
  readonly fromMs?: number | undefined;
  readonly toMs?: number | undefined;
  readonly includesSettled?: boolean;
  /** Only so many, the oldest. */
  readonly maxCount?: number;
  /** Limits the memory that the selected letters take. */
  readonly maxBytes?: number;
}

/** @returns the letters, oldest first @throws Error if they exceed `maxBytes` */
export async function selectLetters(cluster: Cluster, choice: LetterChoice): Promise<Letter[]> {
  const { group, ids = [], fromMs = 0, toMs = Infinity, maxCount = Infinity, maxBytes = Infinity } = choice;
  const wanted = new Set(ids);
  const isSelected = (message: ReceivedMessage) =>
    (wanted.size === 0 || idsOf(message).some((id) => wanted.has(id))) &&
    message.storeTimestampMs >= fromMs && message.storeTimestampMs < toMs;
  const letters: Letter[] = [];
  let bytes = 0;
  for (const [broker, queueCount] of await letterQueues(cluster, group)) {
    await cluster.attempt(broker, async () => {
      const settlements = await Settlements.of(broker, group);
      const skipped = choice.includesSettled || wanted.size > 0 ? undefined : settlements;
      for (let queueId = 0; queueId < queueCount; queueId++) {
        const endCount = letters.length + maxCount;
        for await (const message of readQueue(broker, dlqTopicOf(group), queueId, skipped)) {
          if (!isSelected(message)) continue;
          bytes += message.body.length + LETTER_OVERHEAD_BYTES;
          if (bytes > maxBytes || letters.length === endCount) break;
          const settled = settlements?.at(queueId, message.queueOffset);
          letters.push({ broker, message, isTracked: settlements !== undefined, settled });
        }
      }
    });
  }
  if (bytes > maxBytes) {
    throw new Error("too many dead letters at once; select a shorter time, or use `rmq dlq`.");
  }
  letters.sort((a, b) => a.message.storeTimestampMs - b.message.storeTimestampMs);
  return (choice.includesSettled ? letters : withoutSuperseded(letters)).slice(0, maxCount);
}

export function noMatchingLetters(cluster: Cluster, group: string): string {
  return cluster.nothing(`${group} has no matching dead letters.`, `${group} has such dead letters`);
}

/** For a resend or drop, which misses the letters of an absent set. @throws Error if no letter was found */
export async function requireLetters(
  cluster: Cluster,
  { group, ids = [] }: LetterChoice,
  found: readonly Letter[],
): Promise<void> {
  if (found.length === 0) throw new Error(noMatchingLetters(cluster, group));
  const foundIds = new Set(found.flatMap(({ message }) => idsOf(message)));
  if (ids.length === 0 || !ids.every((id) => foundIds.has(id))) await cluster.willChange({});
}

function idsOf({ messageId, properties }: ReceivedMessage): string[] {
  return [messageId, properties.get(Property.ORIGIN_MESSAGE_ID) ?? messageId];
}

/** A message that dies again after a resend has several letters with one id. */
function withoutSuperseded(letters: readonly Letter[]): Letter[] {
  const chosen = new Map<string, Letter>();
  for (const letter of letters) {
    const known = chosen.get(letter.message.messageId);
    if (known === undefined || known.settled !== undefined) chosen.set(letter.message.messageId, letter);
  }
  return letters.filter((letter) =>
    letter.settled === undefined || chosen.get(letter.message.messageId) === letter
  );
}

async function letterQueues(cluster: Cluster, group: string): Promise<[Broker, number][]> {
  const { configs } = await oneTopic(cluster, dlqTopicOf(group), {}).catch((error) => {
    if (!(error instanceof UnknownTopicError)) throw error;
    throw new Error(cluster.nothing(`${group} has no dead letters.`, `${group} has dead letters`));
  });
  return configs.map(([broker, { readQueueNums }]) => [broker, readQueueNums]);
}

async function* readQueue(broker: Broker, topic: string, queueId: number, skipped: Settlements | undefined) {
  for (let next = 0;;) {
    const offset = skipped?.nextOpen(queueId, next) ?? next;
    const { messages, nextOffset, maxOffset } = await pull(broker, {
      topic,
      queueId,
      offset,
      maxCount: PULL_COUNT,
    });
    yield* messages.filter(({ queueOffset }) => skipped?.at(queueId, queueOffset) === undefined);
    if (nextOffset === offset || (nextOffset >= maxOffset && messages.length === 0)) return;
    next = nextOffset;
  }
}

export interface LetterOutcome {
  readonly letter: Letter;
  /** Where its copy went. */
  readonly topic?: string | undefined;
  readonly error?: string | undefined;
}

/** The letters that one request can settle. */
export function batchesOf(group: string, letters: readonly Letter[]): Letter[][] {
  const keyOf = ({ broker, message, settled }: Letter) =>
    `${broker.name} ${message.queueId} ${settled === undefined} ${letterOriginOf(message.properties, group)}`;
  return [...Map.groupBy(letters, keyOf).values()].flatMap((alike) => {
    const length = Math.ceil(alike.length / MAX_LETTERS_SETTLED);
    return Array.from(
      { length },
      (_, at) => alike.slice(at * MAX_LETTERS_SETTLED, (at + 1) * MAX_LETTERS_SETTLED),
    );
  });
}

/** Never rejects. @param batch from `batchesOf`, and tracked */
export async function settleBatch(
  consumerGroup: string,
  batch: readonly Letter[],
  action: "resend" | "mark" | "drop",
  dryRun = false,
): Promise<LetterOutcome[]> {
  const [{ broker, message: { queueId, properties }, settled }] = batch;
  const fields = settleRequest.encode({
    consumerGroup,
    action,
    topic: letterOriginOf(properties, consumerGroup) ?? "",
    queueId,
    offsets: batch.map(({ message }) => message.queueOffset).join(),
    repeat: settled !== undefined,
    dryRun,
  });
  try {
    const { letters } = (await askJson<SettleResult>(broker, RequestCode.SETTLE_DEAD_LETTERS, fields))!;
    return letters.map(({ topic, error }, at) => ({ letter: batch[at], topic, error }));
  } catch (error) {
    return batch.map((letter) => ({ letter, error: describeError(error) }));
  }
}

/**
 * Asks the brokers about one letter of each batch, and changes nothing.
 * @returns the topic of each letter's copy @throws Error with the first objection
 */
export async function requireSettleable(
  group: string,
  letters: readonly Letter[],
  action: "resend" | "mark" | "drop",
): Promise<Map<Letter, string | undefined>> {
  requireMasters([...new Set(letters.map(({ broker }) => broker))]);
  const targets = new Map<Letter, string | undefined>();
  for (const batch of batchesOf(group, letters)) {
    const [{ topic, error }] = await settleBatch(group, batch.slice(-1), action, true);
    if (error !== undefined) throw new Error(`${error}.`);
    for (const letter of batch) targets.set(letter, topic);
  }
  return targets;
}

export interface Drop {
  readonly group: string;
  readonly letters: readonly Letter[];
}

/** @throws Error if nothing matches, or a broker can't drop letters */
export async function previewDrop(cluster: Cluster, choice: LetterChoice): Promise<Drop> {
  const { group } = choice;
  const letters = (await selectLetters(cluster, choice)).filter(({ settled }) => settled === undefined);
  await requireLetters(cluster, choice, letters);
  const apache = letters.find(({ isTracked }) => !isTracked)?.broker;
  if (apache !== undefined) {
    throw new Error(`${apache.name} is Apache's or an older rmq, and keeps dead letters until they expire.`);
  }
  await requireSettleable(group, letters, "drop");
  return { group, letters };
}

export async function applyDrop({ group, letters }: Drop) {
  const outcomes: LetterOutcome[] = [];
  for (const batch of batchesOf(group, letters)) outcomes.push(...await settleBatch(group, batch, "drop"));
  return {
    dropped: outcomes.filter(({ error }) => error === undefined).map(({ letter }) =>
      letter.message.messageId
    ),
    failed: failuresOf(outcomes),
  };
}

export function failuresOf(outcomes: readonly LetterOutcome[]): { messageId: string; error: string }[] {
  return outcomes.flatMap(({ letter, error }) =>
    error === undefined ? [] : { messageId: letter.message.messageId, error }
  );
}
