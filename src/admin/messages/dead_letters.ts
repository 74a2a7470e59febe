// SPDX-License-Identifier: Apache-2.0
/** Counts and drops dead letters. One that was resent or dropped is *settled*, and does not count. */
import { MAX_LETTERS_SETTLED, settleRequest, type SettleResult } from "../../protocol/bodies/decisions.ts";
import { DLQ_PREFIX, letterOriginOf } from "../../protocol/message/retry_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { askJson } from "../../requests/ask.ts";
import { type BrokerChoice, type Cluster, requireMasters } from "../cluster.ts";
import { matcher } from "../names.ts";
import { describeError } from "../checks/sentences.ts";
import { countTopics, topicExtras } from "../topics/topic_counts.ts";
import { topicFacts } from "../topics/topic_facts.ts";
import { idsOf, type Letter, type LetterChoice, selectLetters } from "./letter_selection.ts";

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
  const letters = (await selectLetters(cluster, choice)).filter(isOpen);
  await requireLetters(cluster, choice, letters);
  return await planDrop(choice.group, letters);
}

export function isOpen({ settled }: Letter): boolean {
  return settled === undefined;
}

/** @param letters not settled @throws Error if a broker can't drop letters */
export async function planDrop(group: string, letters: readonly Letter[]): Promise<Drop> {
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
