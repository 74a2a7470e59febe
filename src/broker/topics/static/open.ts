// SPDX-License-Identifier: Apache-2.0
import type { BrokerContext } from "../../context.ts";
import type { Topics } from "../topics.ts";
import { StaticTopics, type StaticTopicsOptions } from "./static_topics.ts";

const TRIM_INTERVAL_MS = 300_000;

export function openStaticTopics(
  context: BrokerContext,
  { topics, routes, filterOf }: { topics: Topics } & Pick<StaticTopicsOptions, "routes" | "filterOf">,
  hold: { wakeTopic(topic: string): void },
): StaticTopics {
  const staticTopics = new StaticTopics({
    isSlave: context.isSlave,
    clock: context.clock,
    client: context.delegatingClient,
    topics,
    routes,
    filterOf,
  });
  if (!context.isSlave) {
    const trimming = context.clock.every(TRIM_INTERVAL_MS, () => void staticTopics.trim());
    context.onStop(() => trimming.cancel());
  }
  // A consumer that waits at a queue that has moved must look for it elsewhere.
  topics.onChange((changed) => {
    for (const { topicName } of changed) if (topics.mappings.get(topicName)) hold.wakeTopic(topicName);
  });
  return staticTopics;
}
