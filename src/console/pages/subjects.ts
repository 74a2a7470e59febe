// SPDX-License-Identifier: Apache-2.0
/** Looks up what a page is about. */
import type { GroupState } from "../observe/groups.ts";
import type { PolledResource } from "../observe/round.ts";
import type { TopicState } from "../observe/topics.ts";
import { Refusal, type View } from "../view.ts";

/** Makes the observer keep an item up to date. */
export function markShown<T extends PolledResource>(item: T): T {
  item.shownMs = Date.now();
  return item;
}

/** For a reader who sees only a part of the cluster. */
export function unseen(name: string): Refusal {
  return new Refusal(
    `You lack the right Get on ${name}, or no responding broker has it.`,
    `你没有 ${name} 的 Get 权限，或在线的 Broker 上没有它。`,
    404,
  );
}

/** @throws Refusal */
export function topicOf({ observer, seesCluster, params: { topic } }: View): TopicState {
  const state = observer.topics.get(topic);
  if (state) return markShown(state);
  if (!seesCluster) throw unseen(topic);
  throw new Refusal(
    `No responding broker has the topic ${topic}.`,
    `在线的 Broker 上没有主题 ${topic}。`,
    404,
  );
}

/** @throws Refusal */
export function groupOf({ observer, seesCluster, params: { group } }: View): GroupState {
  const state = observer.groups.get(group);
  if (state) return markShown(state);
  if (!seesCluster) throw unseen(group);
  throw new Refusal(
    `No responding broker has the group ${group}.`,
    `在线的 Broker 上没有消费组 ${group}。`,
    404,
  );
}

/** @throws Refusal */
export function brokerOf({ observer, params: { broker } }: View) {
  const seen = observer.brokers.get(broker);
  if (seen) return seen;
  throw new Refusal(`No broker ${broker} is registered.`, `Broker ${broker} 未注册。`, 404);
}

/** Gives the observer one more round to see something that was just created. @throws Refusal */
export async function observed<T>(view: View, lookUp: (view: View) => T): Promise<T> {
  try {
    return lookUp(view);
  } catch {
    await view.observer.refresh();
    return lookUp(view);
  }
}
