// SPDX-License-Identifier: Apache-2.0
import { consumeStats } from "../../client/admin/offsets.ts";
import { groupsOfTopic } from "../../client/admin/topics.ts";
import { counted, listed } from "../command/text.ts";
import { type Broker, inParallel } from "../../client/admin/cluster.ts";
import type { Context } from "./command.ts";
import { confirm } from "../command/confirm.ts";
import { lagOf } from "../../client/admin/group_facts.ts";

/** A change in a topic's read queue count on one broker. */
export interface ReadQueues {
  readonly broker: Broker;
  readonly before: number;
  readonly after: number;
}

/** Prompts before removing queues that hold unconsumed messages. @throws Error unless confirmed */
export async function confirmFewerQueues(
  { cluster, surroundings }: Pick<Context, "cluster" | "surroundings">,
  isYes: boolean,
  topic: string,
  changes: readonly ReadQueues[],
): Promise<void> {
  if (isYes) return;
  const counts = new Map(
    changes.filter(({ before, after }) => after < before).map(({ broker, after }) => [broker, after]),
  );
  let messages = 0;
  const late = new Set<string>();
  const answers = await cluster.each([...counts.keys()], async (broker) => {
    const groups = await groupsOfTopic(broker, topic);
    return await inParallel(
      groups,
      async (group) => [group, await consumeStats(broker, group, topic)] as const,
    );
  });
  for (const [broker, stats] of answers) {
    for (const [group, { offsetTable }] of stats) {
      for (const [{ queueId }, position] of offsetTable) {
        const { lag } = lagOf(position);
        if (queueId < counts.get(broker)! || lag === 0) continue;
        messages += lag;
        late.add(group);
      }
    }
  }
  if (messages === 0) return;
  const what = `${counted(messages, "message")} not yet consumed by ${listed(late)}`;
  await confirm(surroundings, isYes, `Remove queues of ${topic} that hold ${what}`);
}
