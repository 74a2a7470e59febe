// SPDX-License-Identifier: Apache-2.0
/** Selects dead letters by id and time. It reads what it selects, and can hand that out in pages. */
import {
  letterIdHashOf,
  type LetterPlaces,
  MAX_LETTER_IDS,
  type SettledLetterList,
  type SettledLetters,
  settledLettersRequest,
} from "../../protocol/bodies/decisions.ts";
import { Property } from "../../protocol/message/properties.ts";
import { dlqTopicOf } from "../../protocol/message/retry_topic.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { tryJson } from "../../requests/ask.ts";
import { ALL_TIME, findMessages, pull } from "../../requests/messages.ts";
import { offsetByTime } from "../../requests/offsets.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import type { Broker, Cluster } from "../cluster.ts";
import { oneTopic, UnknownTopicError } from "../topics/topic_facts.ts";

/** Roughly what the properties and fields of a decoded message take. */
const LETTER_OVERHEAD_BYTES = 2048;
const PAGE_BYTES = 4 << 20;
const PULL_COUNT = 32;
/** No broker returns fewer for one key, if it has them. */
const MAX_INDEX_HITS = 32;

/** What one broker knows about the settled letters of a group. */
export class Settlements {
  readonly #ranges: readonly SettledLetters[];

  /** Undefined if the broker is Apache's or an older rmq, which keep none. */
  static async of(broker: Broker, consumerGroup: string): Promise<Settlements | undefined> {
    const fields = settledLettersRequest.encode({ consumerGroup, idHashes: undefined });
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

/** What is read of one broker's dead letters. */
export interface LetterSource {
  readonly broker: Broker;
  readonly queueCount: number;
  /** The only places that can match; undefined if the queues must be searched. */
  readonly places?: readonly Place[] | undefined;
}

type Place = Pick<ReceivedMessage, "queueId" | "queueOffset">;

/** @returns the letters, oldest first @throws Error if they exceed `maxBytes` */
export async function selectLetters(cluster: Cluster, choice: LetterChoice): Promise<Letter[]> {
  const { maxCount = Infinity, maxBytes = Infinity } = choice;
  const letters: Letter[] = [];
  let bytes = 0;
  for await (const letter of clusterLetters(cluster, choice)) {
    bytes += bytesOf(letter);
    if (bytes > maxBytes) {
      throw new Error("too many dead letters at once; select a shorter time, or use `rmq dlq`.");
    }
    letters.push(letter);
  }
  letters.sort(oldestFirst);
  return (choice.includesSettled ? letters : withoutSuperseded(letters)).slice(0, maxCount);
}

/** A selection of any size, which is read once to be confirmed and again to be changed. */
export class PagedLetters {
  count = 0;
  /** The first page. */
  first: readonly Letter[] = [];
  readonly #cluster: Cluster;
  readonly #choice: LetterChoice;
  /** By broker and queue: the offset of the last letter that `survey` has seen. */
  readonly #lastOffsets = new Map<string, number>();

  constructor(cluster: Cluster, choice: LetterChoice) {
    this.#cluster = cluster;
    this.#choice = choice;
  }

  /** Call once. Yields no empty page. */
  async *survey(): AsyncGenerator<readonly Letter[]> {
    const pages = this.#choice.ids?.length
      ? [await selectLetters(this.#cluster, this.#choice)].filter(({ length }) => length > 0)
      : pagesOf(clusterLetters(this.#cluster, this.#choice));
    for await (const page of pages) {
      if (this.count === 0) this.first = page;
      this.count += page.length;
      for (const { broker, message: { queueId, queueOffset } } of page) {
        const key = `${broker.name}/${queueId}`;
        this.#lastOffsets.set(key, Math.max(queueOffset, this.#lastOffsets.get(key) ?? 0));
      }
      yield page;
    }
  }

  /** Only the letters that `survey` has seen: a resent one may die again meanwhile. */
  async *again(): AsyncGenerator<readonly Letter[]> {
    if (this.count === this.first.length) return yield this.first;
    const lastOf = (broker: Broker, queueId: number) =>
      this.#lastOffsets.get(`${broker.name}/${queueId}`) ?? -1;
    yield* pagesOf(clusterLetters(this.#cluster, this.#choice, lastOf));
  }
}

export async function* pagesOf(letters: AsyncIterable<Letter>): AsyncGenerator<Letter[]> {
  let [page, bytes] = [[] as Letter[], 0];
  for await (const letter of letters) {
    page.push(letter);
    bytes += bytesOf(letter);
    if (bytes < PAGE_BYTES) continue;
    yield page.sort(oldestFirst);
    [page, bytes] = [[], 0];
  }
  if (page.length > 0) yield page.sort(oldestFirst);
}

function bytesOf({ message }: Letter): number {
  return message.body.length + LETTER_OVERHEAD_BYTES;
}

function oldestFirst(a: Letter, b: Letter): number {
  return a.message.storeTimestampMs - b.message.storeTimestampMs;
}

/** Broker by broker. One that fails ends its part, and is among the cluster's failures. */
async function* clusterLetters(
  cluster: Cluster,
  choice: LetterChoice,
  lastOf = (_broker: Broker, _queueId: number) => Infinity,
): AsyncGenerator<Letter> {
  for (const source of await withPlaces(await letterQueues(cluster, choice.group), choice)) {
    const letters = lettersOf(source, choice, (queueId) => lastOf(source.broker, queueId));
    const next = () => cluster.attempt(source.broker, () => letters.next());
    for (let step = await next(); step !== undefined && !step.done; step = await next()) yield step.value;
  }
}

/**
 * Looks the chosen ids up in the brokers' indexes. These may be off, and lack the ids that letters had before, so
 * unless every id is found, the brokers are asked to search their letters.
 */
export async function withPlaces(
  sources: readonly LetterSource[],
  { group, ids = [] }: LetterChoice,
): Promise<readonly LetterSource[]> {
  if (ids.length === 0) return sources;
  const missing = new Set(ids);
  const indexed = [];
  for (const { broker } of sources) {
    indexed.push(await indexedPlaces(broker, group, new Set(ids), (id) => missing.delete(id)));
  }
  const found: LetterSource[] = [];
  for (const [at, source] of sources.entries()) {
    const places = (missing.size === 0 ? indexed[at] : undefined) ??
      await searchedPlaces(source.broker, group, ids);
    found.push({ ...source, places });
  }
  return found;
}

/** Undefined if the broker may have more. */
async function indexedPlaces(
  broker: Broker,
  group: string,
  ids: ReadonlySet<string>,
  onFound: (id: string) => void,
): Promise<Place[] | undefined> {
  const places: Place[] = [];
  for (const key of ids) {
    const query = { topic: dlqTopicOf(group), key, isUniqueKey: true, maxCount: MAX_INDEX_HITS, ...ALL_TIME };
    const hits = await findMessages(broker, query).catch(() => undefined);
    if (hits === undefined || hits.length >= MAX_INDEX_HITS) return undefined;
    if (hits.length > 0) onFound(key);
    places.push(...hits.map(({ queueId, queueOffset }) => ({ queueId, queueOffset })));
  }
  return places;
}

/** Undefined if the broker is Apache's or an older rmq, or fails. Reading its queues then shows the failure. */
async function searchedPlaces(
  broker: Broker,
  consumerGroup: string,
  ids: readonly string[],
): Promise<Place[] | undefined> {
  let places: Place[] = [];
  for (let at = 0; at < ids.length;) {
    const idHashes = ids.slice(at, at + MAX_LETTER_IDS).map(letterIdHashOf).join();
    const fields = settledLettersRequest.encode({ consumerGroup, idHashes });
    const found = await tryJson<LetterPlaces>(broker, RequestCode.LIST_SETTLED_LETTERS, fields)
      .catch(() => undefined);
    if (found?.places === undefined) return undefined;
    places = places.concat(found.places);
    if (!found.isUnfinished) at += MAX_LETTER_IDS;
  }
  return places;
}

/**
 * The chosen letters of one broker, with at most `maxCount` from each queue.
 * @param lastOf the last offset of a queue that is read
 */
export async function* lettersOf(
  source: LetterSource,
  choice: LetterChoice,
  lastOf = (_queueId: number) => Infinity,
): AsyncGenerator<Letter> {
  const { broker } = source;
  const { group, ids = [], fromMs = 0, toMs = Infinity, maxCount = Infinity } = choice;
  const wanted = new Set(ids);
  const settlements = await Settlements.of(broker, group);
  const skipped = choice.includesSettled || wanted.size > 0 ? undefined : settlements;
  for (let queueId = 0; queueId < source.queueCount; queueId++) {
    let count = 0;
    const queue = { broker, topic: dlqTopicOf(group), queueId };
    const messages = source.places ? readPlaces(queue, source.places) : readQueue(queue, fromMs, skipped);
    for await (const message of messages) {
      const { storeTimestampMs, queueOffset } = message;
      if (storeTimestampMs >= toMs || queueOffset > lastOf(queueId)) break;
      if (storeTimestampMs < fromMs || (wanted.size > 0 && !idsOf(message).some((id) => wanted.has(id)))) {
        continue;
      }
      yield {
        broker,
        message,
        isTracked: settlements !== undefined,
        settled: settlements?.at(queueId, queueOffset),
      };
      if (++count === maxCount) break;
    }
  }
}

interface LetterQueue {
  readonly broker: Broker;
  readonly topic: string;
  readonly queueId: number;
}

/** An index outlives a deleted topic, so its hits are read again from the queue. */
async function* readPlaces({ broker, topic, queueId }: LetterQueue, places: readonly Place[]) {
  const offsets = places.filter((place) => place.queueId === queueId).map(({ queueOffset }) => queueOffset);
  for (const offset of new Set(offsets.sort((a, b) => a - b))) {
    const { messages } = await pull(broker, { topic, queueId, offset, maxCount: 1 });
    yield* messages.filter(({ queueOffset }) => queueOffset === offset);
  }
}

async function* readQueue(queue: LetterQueue, fromMs: number, skipped: Settlements | undefined) {
  const { broker, topic, queueId } = queue;
  for (let next = await startOf(queue, fromMs);;) {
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

/** An offset that is not after the first letter from `fromMs` on. */
async function startOf({ broker, topic, queueId }: LetterQueue, fromMs: number): Promise<number> {
  if (fromMs <= 0) return 0;
  // Apache 4.9 answers with any of the messages of the nearest time.
  return Math.max(
    0,
    await offsetByTime(broker, topic, queueId, fromMs - 1).catch((error) => {
      // The right to read letters does not include the search by time.
      if (error instanceof ResponseError) return 0;
      throw error;
    }),
  );
}

export function idsOf({ messageId, properties }: ReceivedMessage): string[] {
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

async function letterQueues(cluster: Cluster, group: string): Promise<LetterSource[]> {
  const { configs } = await oneTopic(cluster, dlqTopicOf(group), {}).catch((error) => {
    if (!(error instanceof UnknownTopicError)) throw error;
    throw new Error(cluster.nothing(`${group} has no dead letters.`, `${group} has dead letters`));
  });
  return configs.map(([broker, { readQueueNums }]) => ({ broker, queueCount: readQueueNums }));
}
