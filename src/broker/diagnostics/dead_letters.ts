// SPDX-License-Identifier: Apache-2.0
/**
 * SETTLE_DEAD_LETTERS and LIST_SETTLED_LETTERS. A letter that is resent or dropped is *settled*: it stays in its
 * topic until it expires, but does not count any more. The copies precede the decision in the log, so a crash can
 * make a letter come twice, and never lose one.
 */
import { getLogger } from "@logtape/logtape";
import { onTopic } from "../../access/access.ts";
import { messageOf } from "../../base/message_of.ts";
import { Slices } from "../../base/loop/slices.ts";
import {
  type LetterPlaces,
  MAX_LETTER_IDS,
  MAX_LETTERS_SETTLED,
  type SettledLetterList,
  type SettledLetters,
  type SettledLettersRequest,
  type SettleRequest,
  type SettleResult,
} from "../../protocol/bodies/decisions.ts";
import { parseProperties } from "../../protocol/message/properties.ts";
import { dlqTopicOf, letterOriginOf } from "../../protocol/message/retry_topic.ts";
import { refused } from "../../protocol/response_error.ts";
import type { Request } from "../../remoting/request.ts";
import { messageAt } from "../queue_records.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { Resender } from "./resend.ts";

const logger = getLogger(["rmq", "broker"]);

const ACTIONS = new Map<string, SettledLetters["action"]>([
  ["resend", "resent"],
  ["mark", "resent"],
  ["drop", "dropped"],
]);

/** Counts dead letters as of the last update of the decisions. */
export function letterCounts(
  { store, decisions }: Diagnostics,
  group: string,
): { open: number; settled: number } {
  const topic = dlqTopicOf(group);
  let [stored, settled] = [0, 0];
  for (const queueId of store.queueIdsOf(topic)) {
    stored += store.maxOffset(topic, queueId) - store.minOffset(topic, queueId);
    settled += decisions.of({ topic, group: OF_LETTERS, queueId }).size;
  }
  return { open: stored - settled, settled };
}

/** The queue offset of the first letter that is not settled, as of the last update of the decisions. */
export function firstOpenLetter({ store, decisions }: Diagnostics, topic: string, queueId: number): number {
  const settled = decisions.of({ topic, group: OF_LETTERS, queueId });
  let offset = store.minOffset(topic, queueId);
  while (settled.has(offset)) offset++;
  return offset;
}

/** The group under which decisions about dead letters are kept. Their topic's own consumers may skip them too. */
export const OF_LETTERS = "";

export async function settledLetters(
  { store, decisions, letterIds }: Diagnostics,
  { consumerGroup, idHashes }: SettledLettersRequest,
): Promise<SettledLetterList | LetterPlaces> {
  const topic = dlqTopicOf(consumerGroup);
  if (idHashes !== undefined) {
    return await letterIds.find(topic, numbersOf("idHashes", idHashes, MAX_LETTER_IDS));
  }
  await decisions.update();
  const ranges: SettledLetters[] = [];
  for (const queueId of store.queueIdsOf(topic).toSorted((a, b) => a - b)) {
    const settled = decisions.of({ topic, group: OF_LETTERS, queueId });
    for (const offset of Float64Array.from(settled.keys()).sort()) {
      const { action, timeMs } = settled.get(offset)!;
      const last = ranges.at(-1);
      const continues = last?.queueId === queueId && last.endOffset === offset && last.timeMs === timeMs &&
        last.action === action;
      if (continues) last.endOffset++;
      else if (action !== "skipped") {
        ranges.push({ queueId, startOffset: offset, endOffset: offset + 1, action, timeMs });
      }
    }
  }
  return { ranges };
}

/** @throws ResponseError */
export function settleLetters(
  diagnostics: Diagnostics,
  request: SettleRequest,
  peer: string,
  asked: Request,
): Promise<SettleResult> {
  const { consumerGroup: group, queueId, dryRun } = request;
  const action = ACTIONS.get(request.action);
  if (action === undefined) throw refused(`the action must be one of ${[...ACTIONS.keys()].join(", ")}`);
  const offsets = numbersOf("offsets", request.offsets, MAX_LETTERS_SETTLED);
  const mayPublish = () => diagnostics.allows(asked, [onTopic(request.topic, "Pub")]);
  const resender = new Resender(diagnostics, request, mayPublish);
  return diagnostics.decisions.inTurn(async () => {
    const slices = new Slices(diagnostics.clock);
    const letters: SettleResult["letters"][number][] = [];
    for (const offset of offsets) {
      letters.push(
        await settle(diagnostics, request, resender, offset).then(
          (topic) => ({ offset, topic }),
          (error) => ({ offset, error: messageOf(error) }),
        ),
      );
      if (slices.isOver) await slices.pause();
    }
    const settled = letters.filter(({ error }) => error === undefined).map(({ offset }) => offset);
    if (dryRun || settled.length === 0) return { letters };
    const queue = { topic: dlqTopicOf(group), group: OF_LETTERS, queueId };
    const doubt = await diagnostics.decisions.record(queue, action, settled);
    logger.info("dead letters of {group} {action} by {peer}: {count}", {
      group,
      action,
      peer,
      count: settled.length,
    });
    if (doubt !== undefined) throw doubt;
    return { letters };
  });
}

/** @throws ResponseError */
function numbersOf(field: string, text: string, maxCount: number): Set<number> {
  const items = text.split(",", maxCount + 1);
  if (items.length <= maxCount && items.every((item) => /^\d{1,15}$/.test(item))) {
    return new Set(items.map(Number));
  }
  throw refused(`${field} must be 1 to ${maxCount} numbers, separated by commas`);
}

/** @returns the topic of the copy, if there is one @throws Error with the reason for the operator */
async function settle(
  diagnostics: Diagnostics,
  request: SettleRequest,
  resender: Resender,
  offset: number,
): Promise<string | undefined> {
  const { store, decisions } = diagnostics;
  const { consumerGroup: group, queueId, action, repeat } = request;
  const topic = dlqTopicOf(group);
  const isStored = offset >= store.minOffset(topic, queueId) && offset < store.maxOffset(topic, queueId);
  if (!isStored) throw new Error("it has expired");
  const earlier = decisions.of({ topic, group: OF_LETTERS, queueId }).get(offset);
  if (earlier !== undefined && !repeat) throw new Error(`it was ${earlier.action} meanwhile`);
  if (action === "drop") return undefined;
  const letter = await messageAt(store, topic, queueId, offset);
  if (letter === undefined) throw new Error("it has expired");
  const origin = letterOriginOf(parseProperties(letter.properties), group) ?? "";
  if (origin !== request.topic) {
    throw new Error(`it does not come from ${request.topic || "an unknown topic"}`);
  }
  return action === "mark" ? undefined : resender.resend(letter);
}
