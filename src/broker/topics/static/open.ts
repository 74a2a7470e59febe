// SPDX-License-Identifier: Apache-2.0
import type { BrokerContext } from "../../context.ts";
import type { Topics } from "../topics.ts";
import { InterruptedMoves } from "./interrupted_moves.ts";
import { StaticTopics, type StaticTopicsOptions } from "./static_topics.ts";

const TRIM_INTERVAL_MS = 300_000;
const MOVE_CHECK_INTERVAL_MS = 30_000;

export function openStaticTopics(
  context: BrokerContext,
  { topics, routes, filterOf }: { topics: Topics } & Pick<StaticTopicsOptions, "routes" | "filterOf">,
  hold: { wakeTopic(topic: string): void },
): StaticTopics {
  const options = {
    isSlave: context.isSlave,
    clock: context.clock,
    client: context.delegatingClient,
    topics,
    routes,
    filterOf,
  };
  const staticTopics = new StaticTopics(options);
  if (!context.isSlave) {
    const trimming = context.clock.every(TRIM_INTERVAL_MS, () => void staticTopics.trim());
    context.onStop(() => trimming.cancel());
    const moves = new InterruptedMoves(options);
    const checking = context.clock.every(MOVE_CHECK_INTERVAL_MS, () => void moves.check());
    context.onStop(() => checking.cancel());
  }
  // A consumer that waits at a queue that has moved must look for it elsewhere.
  topics.onChange((changed) => {
    for (const { topicName } of changed) if (topics.mappings.get(topicName)) hold.wakeTopic(topicName);
  });
  return staticTopics;
}
