// SPDX-License-Identifier: Apache-2.0
/** What the topic commands warn of when a topic has a `dedup.window`. */
import type { TopicFacts } from "../../../admin/topics/topic_facts.ts";
import { DEDUP_WINDOW } from "../../../protocol/dedup.ts";
import { listed } from "../../command/text.ts";
import type { Context } from "../command.ts";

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
