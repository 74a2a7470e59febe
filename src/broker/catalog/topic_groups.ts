// SPDX-License-Identifier: Apache-2.0
/** Keeps the catalog told which groups read kept topics on this set, and when popping ones have started. No client waits for that. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { alignedDelayMs } from "../../base/loop/periodic_tasks.ts";
import { Slices } from "../../base/loop/slices.ts";
import { messageOf } from "../../base/message_of.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import { isTransientTopic } from "../../protocol/keep.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { Cursors } from "../pop/cursors/cursors.ts";
import type { Keep } from "../retention/keep.ts";
import type { Topics } from "../topics/topics.ts";
import { type GroupSince, MAX_GROUPS_PER_TOPIC } from "./definitions.ts";
import type { SharedDefinitions } from "./shared_definitions.ts";

const logger = getLogger(["rmq", "catalog"]);

export interface TopicGroupsOptions {
  readonly clock: Clock;
  readonly intervalMs: number;
  readonly topics: Pick<Topics, "table">;
  readonly offsets: Pick<ConsumerOffsets, "groupsOf">;
  readonly cursors: Pick<Cursors, "startMsOf" | "isWritable">;
  readonly keep: Pick<Keep, "ownGroupsOf">;
  readonly shared: Pick<SharedDefinitions, "putTopicGroups">;
}

/** @returns what stops it */
export function shareTopicGroups(options: TopicGroupsOptions): () => void {
  const { clock, intervalMs, topics, cursors, keep, shared } = options;
  let isStopped = false;
  let timer = clock.after(alignedDelayMs(clock, intervalMs), shareAll);

  async function shareAll(): Promise<void> {
    const slices = new Slices(clock);
    try {
      for (const topic of [...topics.table.keys()]) {
        if (isStopped || !cursors.isWritable) break;
        if (!isTransientTopic(topic)) {
          await shared.putTopicGroups(
            topic,
            startsIn(options, topic),
            keep.ownGroupsOf(topic),
            clock.nowMs(),
          );
        }
        if (slices.isOver) await slices.pause();
      }
    } catch (error) {
      logger.debug("the catalog gets the groups of topics later: {problem}", {
        problem: messageOf(error),
      });
    }
    if (!isStopped) timer = clock.after(alignedDelayMs(clock, intervalMs), shareAll);
  }

  return () => {
    isStopped = true;
    timer.cancel();
  };
}

function startsIn({ offsets, cursors }: TopicGroupsOptions, topic: string): GroupSince[] {
  const starts = [...new Set(offsets.groupsOf(topic).map(groupOfName))].sort().flatMap(
    (group): GroupSince[] => {
      const startMs = cursors.startMsOf(topic, group);
      return startMs === undefined ? [] : [[group, startMs]];
    },
  );
  return starts.sort(([, oneMs], [, otherMs]) => oneMs - otherMs).slice(0, MAX_GROUPS_PER_TOPIC);
}
