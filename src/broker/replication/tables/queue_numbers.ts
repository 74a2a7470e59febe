// SPDX-License-Identifier: Apache-2.0
/**
 * If all messages of a queue expired before the log was replicated, only the source broker knows the queue's
 * next offset. Restarting such a queue at 0 would make its consumer groups skip new messages.
 */
import { nextTurn } from "../../../base/loop/slices.ts";
import type { MasterApi } from "../../../requests/master_api.ts";
import { isTieredPrivateTopic } from "../../../protocol/message/private_topics.ts";
import { isInternalTopic } from "../../../protocol/topic_rules.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { MessageStore } from "../../../store/message_store.ts";
import type { CommittedOffset } from "../../offsets/offset_table.ts";
import { isBrokerGroup } from "../../../protocol/topic_name.ts";
import type { Topics } from "../../topics/topics.ts";

export type NumberedStore =
  & Pick<MessageStore, "minPhysicalOffset" | "maxOffset" | "startQueueAt">
  & Partial<Pick<MessageStore, "tiers">>;

export interface QueueStart {
  readonly topic: string;
  readonly queueId: number;
  readonly nextOffset: number;
  /** Whether tiered storage has the queue's last message, so that the log will bring no earlier one. */
  readonly isTiered: boolean;
}

const OFFSETS_PER_TURN = 10_000;

/** Private topics are in no table. */
export function hasQueues(topics: Pick<Topics, "has">, topic: string): boolean {
  return topics.has(topic) || isTieredPrivateTopic(topic);
}

/**
 * Asks the other broker for the next offset of each queue that is empty here, but has consumer offsets or tiered
 * messages. While object storage can't be listed, any queue may have such messages.
 */
export async function missingQueueStarts(
  other: Pick<MasterApi, "maxOffset">,
  positions: Iterable<CommittedOffset>,
  store: NumberedStore,
  topics: Pick<Topics, "has" | "table">,
): Promise<QueueStart[]> {
  // A complete log covers every queue.
  if (store.minPhysicalOffset === 0) return [];
  const numbers = new Map<string, QueueStart>();
  const tiered = Array.from(await store.tiers?.queueEnds() ?? [], (end) => ({ ...end, group: "" }));
  const unlisted = store.tiers?.isListed === false ? allQueues(topics) : [];
  let count = 0;
  for (
    const { group, topic, queueId, offset } of [tiered, positions, unlisted].values().flatMap((list) => list)
  ) {
    if (++count % OFFSETS_PER_TURN === 0) await nextTurn();
    const isKnown = offset <= 0 || store.maxOffset(topic, queueId) > 0 || numbers.has(`${queueId}@${topic}`);
    if (isKnown || isBrokerGroup(group) || !hasQueues(topics, topic)) continue;
    const nextOffset = await other.maxOffset(topic, queueId).catch((error) => {
      if (!(error instanceof ResponseError)) throw error;
      return 0; // The topic was deleted there.
    });
    numbers.set(`${queueId}@${topic}`, {
      topic,
      queueId,
      nextOffset,
      isTiered: group === "" && nextOffset === offset,
    });
  }
  return [...numbers.values()].filter(({ nextOffset }) => nextOffset > 0);
}

/** Their offsets are unknown. */
function* allQueues({ table }: Pick<Topics, "table">): Iterable<CommittedOffset> {
  for (const { topicName: topic, readQueueNums, writeQueueNums } of table.values()) {
    const count = isInternalTopic(topic) ? 0 : Math.max(readQueueNums, writeQueueNums);
    for (let queueId = 0; queueId < count; queueId++) yield { group: "", topic, queueId, offset: Infinity };
  }
}
