// SPDX-License-Identifier: Apache-2.0
/** Keeps the catalog told when the popping groups have started on this set. No pop waits for that. */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import { messageOf } from "../../base/message_of.ts";
import { groupOfName } from "../../protocol/broadcast.ts";
import { isTransientTopic } from "../../protocol/keep.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { Cursors } from "../pop/cursors/cursors.ts";
import type { Topics } from "../topics/topics.ts";
import type { PopStart } from "./definitions.ts";
import type { SharedDefinitions } from "./shared_definitions.ts";

const logger = getLogger(["rmq", "catalog"]);

/** Bounds a topic's row. The oldest groups are listed. */
const MAX_GROUPS_PER_TOPIC = 1000;

export interface PopStartsOptions {
  readonly clock: Clock;
  readonly intervalMs: number;
  readonly topics: Pick<Topics, "table">;
  readonly offsets: Pick<ConsumerOffsets, "groupsOf">;
  readonly cursors: Pick<Cursors, "startMsOf" | "isWritable">;
  readonly shared: Pick<SharedDefinitions, "putPopStarts">;
}

/** @returns what stops it */
export function sharePopStarts(options: PopStartsOptions): () => void {
  const { clock, intervalMs, topics, cursors, shared } = options;
  let isStopped = false;
  let timer = clock.after(intervalMs, shareAll);

  async function shareAll(): Promise<void> {
    const slices = new Slices(clock);
    try {
      for (const topic of [...topics.table.keys()]) {
        if (isStopped || !cursors.isWritable) break;
        if (!isTransientTopic(topic)) await shared.putPopStarts(topic, startsIn(options, topic));
        if (slices.isOver) await slices.pause();
      }
    } catch (error) {
      logger.debug("the catalog gets the start times of groups later: {problem}", {
        problem: messageOf(error),
      });
    }
    if (!isStopped) timer = clock.after(intervalMs, shareAll);
  }

  return () => {
    isStopped = true;
    timer.cancel();
  };
}

function startsIn({ offsets, cursors }: PopStartsOptions, topic: string): PopStart[] {
  const starts = [...new Set(offsets.groupsOf(topic).map(groupOfName))].sort().flatMap(
    (group): PopStart[] => {
      const startMs = cursors.startMsOf(topic, group);
      return startMs === undefined ? [] : [[group, startMs]];
    },
  );
  return starts.sort(([, oneMs], [, otherMs]) => oneMs - otherMs).slice(0, MAX_GROUPS_PER_TOPIC);
}
