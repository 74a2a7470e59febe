// SPDX-License-Identifier: Apache-2.0
/** Creates topics and groups on the target, and opens and closes topics for producers. All by ordinary admin calls. */
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { describeError } from "../admin/checks/sentences.ts";
import { attributeChanges } from "../admin/config_change.ts";
import type { serially } from "../base/loop/serially.ts";
import { type Attribute, GROUP_ATTRIBUTES, TOPIC_ATTRIBUTES } from "../protocol/attributes.ts";
import { isClosedByMirror, MIRROR_CLOSED, MIRROR_FOLLOWS, type Stream } from "../protocol/bodies/mirror.ts";
import type { GroupConfig } from "../protocol/bodies/subscription_group.ts";
import { isWritable, Perm, type TopicConfig } from "../protocol/bodies/topic_config.ts";
import { isRetryTopic } from "../protocol/message/retry_topic.ts";
import { ResponseError } from "../protocol/response_error.ts";
import { isDelayTopic } from "../protocol/topic_rules.ts";
import type { AdminPeer } from "../requests/ask.ts";
import { groupConfigs, putGroup } from "../requests/groups.ts";
import { putTopic, topicConfigOf, topicStats } from "../requests/topics.ts";
import type { Survey } from "./survey.ts";

const POLL_MS = 50;

/** Keeps the topics and groups of one master of the target like the source's. */
export class Definitions {
  /** What the target has refused in the last update. The next one tries again. */
  problems: readonly string[] = [];
  readonly #queueCounts = new Map<string, number>();
  /** The settings that each topic was last given. */
  readonly #topics = new Map<string, { queueCount: number; attributes: TopicConfig["attributes"] }>();
  /** The settings that each group last had at the source. */
  readonly #groups = new Map<string, GroupConfig>();

  /** @param inOrder shared by all that change the target's topics @param isCutOver topics are then left open */
  constructor(
    readonly sourceName: string,
    readonly target: AdminPeer,
    readonly inOrder: ReturnType<typeof serially>,
    readonly isCutOver: boolean,
  ) {}

  /** Whether the target has all queues of a topic that were opened. */
  has(topic: string): boolean {
    if (isDelayTopic(topic)) return true;
    const given = this.#topics.get(topic);
    return given !== undefined && given.queueCount === this.#queueCounts.get(topic);
  }

  async update({ topics, groups }: Survey, opened: readonly Stream[]): Promise<void> {
    const { target, isCutOver } = this;
    const problems: string[] = [];
    const attempt = (name: string, create: () => Promise<unknown>) =>
      create().catch((error) => {
        if (!(error instanceof ResponseError)) throw error;
        problems.push(`can't create ${name} on the target: ${describeError(error)}`);
      });
    for (const { topic, targetQueueId } of opened) {
      this.#queueCounts.set(topic, Math.max(this.#queueCounts.get(topic) ?? 0, targetQueueId + 1));
    }
    for (const [topic, config] of topics) {
      const queueCount = this.#queueCounts.get(topic);
      if (queueCount === undefined) continue;
      const settings = { queueCount, attributes: config.attributes };
      if (isDeepStrictEqual(this.#topics.get(topic), settings)) continue;
      await attempt(topic, async () => {
        const wasClosed = this.#topics.has(topic);
        await this.inOrder(() => copyTopic(target, config, { queueCount, isCutOver, wasClosed }));
        this.#topics.set(topic, settings);
      });
    }
    const changed = [...groups.values()].filter((one) =>
      !isDeepStrictEqual(this.#groups.get(one.groupName), one)
    );
    const known = changed.length === 0 ? undefined : await groupConfigs(target);
    for (const config of changed) {
      await attempt(`the group ${config.groupName}`, async () => {
        await copyGroup(target, config, known!.get(config.groupName), this);
        this.#groups.set(config.groupName, config);
      });
    }
    this.problems = problems;
  }
}

/** Whether a master takes sends to a topic, and has had some. */
export async function isInUse(master: AdminPeer, topic: string): Promise<boolean> {
  const config = await topicConfigOf(master, topic);
  if (config === undefined || !isWritable(config.perm) || isClosedByMirror(config)) return false;
  const stats = await topicStats(master, topic);
  return [...stats?.offsetTable ?? []].some(([, { maxOffset }]) => maxOffset > 0);
}

/**
 * Gives the target's topic the source's attributes, and at least `queueCount` queues. Until the cutover it takes no
 * sends, which the groups that follow would skip. It is closed only once: a cutover may have opened it since.
 */
async function copyTopic(
  target: AdminPeer,
  config: TopicConfig,
  { queueCount, isCutOver, wasClosed }: { queueCount: number; isCutOver: boolean; wasClosed: boolean },
): Promise<void> {
  const known = await topicConfigOf(target, config.topicName);
  const count = Math.max(queueCount, known?.readQueueNums ?? 0);
  const closes = !isCutOver && !isRetryTopic(config.topicName) && !(wasClosed && known !== undefined);
  const perm = closes ? Perm.READ : known?.perm ?? Perm.READ | Perm.WRITE;
  const wanted = new Map(config.attributes);
  wanted.delete(MIRROR_CLOSED);
  if (closes) wanted.set(MIRROR_CLOSED, "true");
  const attributes = knownOf(wanted, TOPIC_ATTRIBUTES).filter(([name, value]) =>
    known === undefined ||
    (!isCutOver && known.attributes.get(name) !== value && TOPIC_ATTRIBUTES.get(name)!.changeable)
  );
  if (known?.readQueueNums === count && known.perm === perm && attributes.length === 0) return;
  const changed = { ...known ?? config, readQueueNums: count, writeQueueNums: count, perm };
  await putTopic(target, changed, attributeChanges(attributes));
}

/** A group that this mirror has not created keeps its settings. @param known the target's group */
async function copyGroup(
  target: AdminPeer,
  config: GroupConfig,
  known: GroupConfig | undefined,
  { sourceName, isCutOver }: Pick<Definitions, "sourceName" | "isCutOver">,
): Promise<void> {
  if (known !== undefined && (isCutOver || known.attributes.get(MIRROR_FOLLOWS) !== sourceName)) return;
  const attributes = new Map(knownOf(config.attributes, GROUP_ATTRIBUTES)).set(MIRROR_FOLLOWS, sourceName);
  if (isDeepStrictEqual(known, { ...config, attributes })) return;
  const deleted = [...known?.attributes.keys() ?? []].filter((name) => !attributes.has(name));
  await putGroup(target, { ...config, attributes: attributeChanges(attributes, deleted) });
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
