// SPDX-License-Identifier: Apache-2.0
/** Which changes to the mapping of a static topic are valid. [RMQ TopicQueueMappingManager, TopicQueueMappingUtils] */
import type { MappingItem, TopicQueueMapping } from "../../../protocol/bodies/topic_queue_mapping.ts";
import { refused } from "../../../protocol/response_error.ts";

/** Checks a mapping for a broker with `queueCount` physical queues. @throws ResponseError */
export function requireValidMapping(
  mapping: TopicQueueMapping,
  expected: { topic: string; brokerName: string; queueCount: number; maxQueueCount: number },
): void {
  const { topic, brokerName, queueCount, maxQueueCount } = expected;
  if (mapping.topic !== topic || mapping.bname !== brokerName) {
    throw refused(`the mapping is not that of the topic ${topic} on the broker ${brokerName}`);
  }
  if (mapping.totalQueues < 0 || mapping.totalQueues > maxQueueCount) {
    throw refused(`a static topic can't have ${mapping.totalQueues} queues, at most ${maxQueueCount}`);
  }
  const used = new Set<number>();
  for (const [logicalId, items] of mapping.hostedQueues) {
    const invalid = (problem: string) => refused(`logical queue ${logicalId} of ${topic}: ${problem}`);
    if (logicalId < 0 || logicalId >= mapping.totalQueues) throw invalid("the topic has no such queue");
    if (items.length === 0) throw invalid("it has no physical queue");
    for (const [index, item] of items.entries()) {
      const problem = problemOf(item, items[index + 1]);
      if (problem !== undefined) throw invalid(problem);
      if (item.bname !== brokerName) continue;
      if (item.queueId >= queueCount) throw invalid(`this broker has no physical queue ${item.queueId}`);
      if (used.has(item.queueId)) throw invalid(`the physical queue ${item.queueId} is used twice`);
      used.add(item.queueId);
    }
    if (items[0].logicOffset < 0) throw invalid("its first physical queue has no logical offset");
  }
}

function problemOf(item: MappingItem, next: MappingItem | undefined): string | undefined {
  if (item.gen < 0 || item.queueId < 0 || item.startOffset < 0) return "a number is negative";
  if (next === undefined) return undefined;
  if (item.logicOffset < 0) return "only its last physical queue may lack a logical offset";
  if (next.gen <= item.gen) return "its generations do not increase";
  return next.logicOffset >= 0 && next.logicOffset <= item.logicOffset
    ? "its logical offsets do not increase"
    : undefined;
}

/**
 * The mapping after a change. Queues that the change omits stay.
 * @param isForced skips the checks
 * @throws ResponseError for an older epoch, another scope or a changed history
 */
export function changedMapping(
  current: TopicQueueMapping | undefined,
  wanted: TopicQueueMapping,
  isForced: boolean,
): TopicQueueMapping {
  if (current === undefined) return wanted;
  const hostedQueues = new Map([...current.hostedQueues, ...wanted.hostedQueues]);
  if (isForced) return { ...wanted, hostedQueues };
  if (wanted.epoch < current.epoch) {
    throw refused(`Can't accept data with small epoch ${wanted.epoch} < ${current.epoch}`);
  }
  if (wanted.scope !== current.scope) {
    throw refused(`Can't accept data with unmatched scope ${wanted.scope.slice(0, 128)} != ${current.scope}`);
  }
  for (const [logicalId, known] of current.hostedQueues) {
    const items = wanted.hostedQueues.get(logicalId);
    if (items !== undefined) {
      hostedQueues.set(logicalId, changedHistory(logicalId, known, items, wanted.epoch === current.epoch));
    } else if (wanted.epoch === current.epoch) throw refused("Cannot accept equal epoch with null data");
  }
  return { ...wanted, hostedQueues };
}

function changedHistory(
  logicalId: number,
  known: readonly MappingItem[],
  items: readonly MappingItem[],
  isSameEpoch: boolean,
): readonly MappingItem[] {
  const knownGen = known.at(-1)?.gen ?? -1;
  const { gen, logicOffset } = items.at(-1)!;
  // mqadmin resends the outdated history that a former leader has. Taking it would give the queue two leaders.
  if (gen < knownGen) return known;
  if (isSameEpoch && gen !== knownGen) throw refused("The new leader is different but epoch equal");
  const byGen = new Map(known.map((item) => [item.gen, item]));
  for (const item of items) {
    const before = byGen.get(item.gen) ?? item;
    const isSame = before.bname === item.bname && before.queueId === item.queueId &&
      before.startOffset === item.startOffset &&
      (before.logicOffset === item.logicOffset || before.logicOffset < 0 || item.logicOffset < 0);
    if (!isSame) {
      throw refused(`the history of logical queue ${logicalId} can't be changed (generation ${item.gen})`);
    }
  }
  // A repeated move starts over, but consumers may already have the offsets that it decided.
  return gen === knownGen && logicOffset < 0 ? known : items;
}
