// SPDX-License-Identifier: Apache-2.0
/** Creates topics and groups on the target, and opens and closes topics for producers. All by ordinary admin calls. */
import { setTimeout } from "node:timers/promises";
import { attributeChanges } from "../admin/config_change.ts";
import { type Attribute, GROUP_ATTRIBUTES, TOPIC_ATTRIBUTES } from "../protocol/attributes.ts";
import { isClosedByMirror, MIRROR_CLOSED } from "../protocol/bodies/mirror.ts";
import type { GroupConfig } from "../protocol/bodies/subscription_group.ts";
import { Perm, type TopicConfig } from "../protocol/bodies/topic_config.ts";
import { isRetryTopic } from "../protocol/message/retry_topic.ts";
import type { AdminPeer } from "../requests/ask.ts";
import { groupConfigs, putGroup } from "../requests/groups.ts";
import { putTopic, topicConfigOf } from "../requests/topics.ts";

const POLL_MS = 50;

/**
 * Gives the target's topic the source's attributes, and at least `queueCount` queues. Until the cutover it takes no
 * sends, which the groups that follow would skip.
 */
export async function copyTopic(
  target: AdminPeer,
  config: TopicConfig,
  { queueCount, isCutOver }: { queueCount: number; isCutOver: boolean },
): Promise<void> {
  const known = await topicConfigOf(target, config.topicName);
  const count = Math.max(queueCount, known?.readQueueNums ?? 0);
  const isOpen = isCutOver || isRetryTopic(config.topicName);
  const perm = isOpen ? known?.perm ?? Perm.READ | Perm.WRITE : Perm.READ;
  const wanted = new Map(config.attributes);
  wanted.delete(MIRROR_CLOSED);
  if (!isOpen) wanted.set(MIRROR_CLOSED, "true");
  const attributes = knownOf(wanted, TOPIC_ATTRIBUTES).filter(([name, value]) =>
    known === undefined ||
    (!isCutOver && known.attributes.get(name) !== value && TOPIC_ATTRIBUTES.get(name)!.changeable)
  );
  if (known?.readQueueNums === count && known.perm === perm && attributes.length === 0) return;
  const changed = { ...known ?? config, readQueueNums: count, writeQueueNums: count, perm };
  await putTopic(target, changed, attributeChanges(attributes));
}

/** Groups that the target has keep their settings. */
export async function createGroups(target: AdminPeer, groups: readonly GroupConfig[]): Promise<void> {
  const known = await groupConfigs(target);
  for (const config of groups.filter(({ groupName }) => !known.has(groupName))) {
    await putGroup(target, {
      ...config,
      attributes: attributeChanges(knownOf(config.attributes, GROUP_ATTRIBUTES)),
    });
  }
}

/** @param knowsMirrors false for Apache's brokers and older versions, which can only take the topic from the routes */
export async function closeTopic(master: AdminPeer, topic: string, knowsMirrors: boolean): Promise<void> {
  const config = await topicConfigOf(master, topic);
  if (config === undefined) return;
  const attributes = attributeChanges(knowsMirrors ? [[MIRROR_CLOSED, "true"]] : []);
  await putTopic(master, { ...config, perm: config.perm & ~Perm.WRITE }, attributes);
  if (knowsMirrors) await untilClosedIs(true, master, topic);
}

export async function openTopic(master: AdminPeer, topic: string): Promise<void> {
  const config = await topicConfigOf(master, topic);
  if (config === undefined) return;
  const attributes = attributeChanges([], isClosedByMirror(config) ? [MIRROR_CLOSED] : []);
  await putTopic(master, { ...config, perm: config.perm | Perm.WRITE }, attributes);
  await untilClosedIs(false, master, topic);
}

/** In a cluster with a catalog, a master gets attributes from the catalog's home. */
async function untilClosedIs(isClosed: boolean, master: AdminPeer, topic: string): Promise<void> {
  for (
    const endMs = performance.now() + master.timeoutMs;
    performance.now() < endMs;
    await setTimeout(POLL_MS)
  ) {
    const config = await topicConfigOf(master, topic);
    if (config === undefined || isClosedByMirror(config) === isClosed) return;
  }
  throw new Error(`${master.address} has not applied the change of ${topic}; repeat the command`);
}

/** Other versions of Apache have attributes and values that mean nothing here. */
function knownOf(attributes: ReadonlyMap<string, string>, table: ReadonlyMap<string, Attribute>) {
  return [...attributes].filter(([name, value]) =>
    table.has(name) && table.get(name)!.problem(value) === undefined
  );
}
