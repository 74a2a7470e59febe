// SPDX-License-Identifier: Apache-2.0
/** The excuses that follow from what `offset reset` and `group skip` show before they ask. */
import type { Terms } from "./excuses.ts";
import { isIn, type Message, type Queue } from "./message.ts";

/** A group's offset goes from one place of a queue to another. */
interface Move extends Queue {
  readonly from: number;
  readonly to: number;
}

type Part = Omit<Terms, "decision" | "readers">;

/** @param messages those of the topic that is shown; their places may become known later */
export function resetTerms(shown: string, messages: () => readonly Message[]): Terms[] {
  const moves = [...shown.matchAll(/^(broker-\w) +(\d+) +(\d+) +(\d+)/gm)].map(([, broker, ...numbers]) => {
    const [queueId, from, to] = numbers.map(Number);
    return { broker, queueId, from, to };
  });
  const retryCount = Number(/(\d+) in retry topics/.exec(shown)?.[1] ?? 0);
  return [...lossesOf(moves, messages), lossOfRetries(retryCount), repeatsAfter(moves)]
    .map((part) => ({ ...part, decision: "reset" }));
}

/** @param messages as for `resetTerms` */
export function skipTerms(shown: string, messages: () => readonly Message[]): Terms[] {
  const [, verb, offset, topic, broker, queueId] = /(\S+) message (\d+) of (\S+) (\S+)\/(\d+)/.exec(shown)!;
  const move = { broker, queueId: Number(queueId), from: Number(offset), to: Number(offset) + 1 };
  const losses = topic.startsWith("%RETRY%") ? [lossOfRetries(1)] : lossesOf([move], messages);
  const parts = verb === "Skip"
    ? losses
    : losses.map((part): Part => ({ ...part, allows: "early dead letter" }));
  if (/later messages? again/.test(shown)) parts.push(repeatsAfter([move]));
  return parts.map((part) => ({ ...part, decision: "skip" }));
}

/** Each skipped offset whose message is unknown covers one message whose place is unknown. */
function lossesOf(moves: readonly Move[], messages: () => readonly Message[]): Part[] {
  const isSkipped = (message: Message) =>
    moves.some((move) =>
      isIn(message, move) && move.from <= message.place!.offset && message.place!.offset < move.to
    );
  const skippedCount = moves.reduce((sum, { from, to }) => sum + Math.max(0, to - from), 0);
  return [{ allows: "loss", covers: isSkipped }, {
    allows: "loss",
    covers: ({ place }) => place === undefined,
    maxCount: () => skippedCount - messages().filter(isSkipped).length,
  }];
}

/** The commands don't say whose retries they are. */
function lossOfRetries(count: number): Part {
  return { allows: "loss", covers: () => true, maxCount: () => count };
}

function repeatsAfter(moves: readonly Move[]): Part {
  const covers = (message: Message) =>
    message.place === undefined ||
    moves.some((move) => isIn(message, move) && message.place!.offset >= move.to);
  return { allows: "repeat", covers, isOnce: true };
}
