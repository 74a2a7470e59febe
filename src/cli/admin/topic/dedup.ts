// SPDX-License-Identifier: Apache-2.0
/** How the topic commands set and show `dedup.window`. */
import { UsageError } from "../../../base/usage_error.ts";
import type { TopicFacts } from "../../../admin/topics/topic_facts.ts";
import { DEDUP_WINDOW, DEDUP_WINDOW_RANGE, dedupWindowMs } from "../../../protocol/dedup.ts";
import { listed } from "../../command/text.ts";
import type { Context } from "../command.ts";

export const NO_WINDOW = "off";

/** @throws UsageError */
export function requireWindow(text: string): string {
  if (dedupWindowMs(text) !== undefined) return text;
  throw new UsageError(`--dedup-window takes ${NO_WINDOW} or ${DEDUP_WINDOW_RANGE}, not ${text}.`);
}

/** Each different window of the brokers. */
export function windowsText(configs: TopicFacts["configs"]): string {
  return listed([...new Set(configs.map(([, { attributes }]) => attributes.get(DEDUP_WINDOW) ?? NO_WINDOW))]);
}

/** A set knows only its own messages, and clients prefer another set for a retry. */
export async function warnOfSeveralSets(
  { cluster, surroundings }: Pick<Context, "cluster" | "surroundings">,
  topic: string,
  configs: TopicFacts["configs"],
): Promise<void> {
  if (!configs.some(([, { attributes }]) => attributes.has(DEDUP_WINDOW))) return;
  const route = await cluster.askNameServer((nameServer) => nameServer.topicRoute(topic));
  const routed = route?.queueDatas.map(({ brokerName }) => brokerName) ?? [];
  const names = [...new Set([...configs.map(([{ name }]) => name), ...routed])].sort();
  if (names.length < 2) return;
  surroundings.complain(
    `warning: ${topic} is on ${listed(names)}. ${DEDUP_WINDOW} recognizes a repeat only on the broker set ` +
      "that has the first try, and clients retry on another set. Keep the topic on one set, or send each " +
      "message to a chosen queue.\n",
  );
}
