// SPDX-License-Identifier: Apache-2.0
import { inParallel } from "../../base/loop/in_parallel.ts";
import {
  addLag,
  consumedCountOf,
  deliveredCountOf,
  type Lag,
  lagOf,
  type Membership,
  membershipOf,
  NO_LAG,
} from "../../admin/groups/group_facts.ts";
import {
  addedByGroup,
  exactStatuses,
  type GroupStatus,
  lagOfStatus,
} from "../../admin/groups/group_status.ts";
import { groupConfigs } from "../../requests/groups.ts";
import { byName, byQueue } from "../../admin/names.ts";
import { allConsumeStats } from "../../requests/offsets.ts";
import type { ConsumeStats } from "../../protocol/bodies/consume_stats.ts";
import type { GroupConfig } from "../../protocol/bodies/subscription_group.ts";
import { MASTER_ID } from "../../protocol/bodies/topic_route.ts";
import { parseLiteQueue } from "../../protocol/lite.ts";
import { isSystemGroup } from "../../protocol/topic_name.ts";
import { href } from "../web/href.ts";
import { Rate, sum } from "./history.ts";
import { askUnlessFailed, dueOf, type PolledResource, type Round } from "./round.ts";

const MAX_POLLED_GROUPS = 500;
/** Consumers commit every five seconds, so a shorter window would make the rate jump. */
const RATE_WINDOW_MS = 30_000;

export type Positions = ConsumeStats["offsetTable"];

/** What lists show of a group. An MQTT session or share has no more: no settings, offsets or rate. */
export interface ListedGroup {
  readonly name: string;
  readonly isSystem: boolean;
  readonly backlog: Lag;
  readonly memberCount: number | undefined;
  readonly rate?: Rate;
}

export class GroupState implements ListedGroup, PolledResource {
  readonly name: string;
  readonly isSystem: boolean;
  readonly rate = new Rate(RATE_WINDOW_MS);
  config: GroupConfig;
  /** Whether any broker has consumption disabled. */
  isPaused = false;
  /** Lite topics are listed under their parent. */
  topics: ReadonlyMap<string, Positions> = new Map();
  backlog: Lag = NO_LAG;
  /** Undefined until the group was polled. */
  membership: Membership | undefined;
  lastMember: { readonly clientId: string; readonly seenMs: number } | undefined;
  askedMs = 0;
  shownMs = 0;

  constructor(config: GroupConfig) {
    this.name = config.groupName;
    this.isSystem = isSystemGroup(this.name);
    this.config = config;
  }

  get memberCount(): number | undefined {
    return this.membership?.members.length;
  }
}

export function backlogOf(positions: Positions): Lag {
  return positions.map(([, position]) => lagOf(position)).reduce(addLag, NO_LAG);
}

/** @returns the groups that exist now, sorted by name */
export async function observeGroups(
  round: Round,
  known: ReadonlyMap<string, GroupState>,
): Promise<Map<string, GroupState>> {
  const { cluster, readers, note } = round;
  const tables = await cluster.each(readers, groupConfigs);
  const configs = Map.groupBy(tables.flatMap(([, table]) => [...table.values()]), (one) => one.groupName);
  const answers = await cluster.each(readers, allConsumeStats);
  const stats = answers.map(([, { groups }]) => new Map(groups));
  // A reader may have died since the round began.
  const unread = new Set([...round.unread, ...readers.map(({ name }) => name)]);
  for (const [{ name }] of answers) unread.delete(name);
  for (const [name, { config, topics }] of known) {
    const isUnread = [...topics.values()].flat().some(([{ brokerName }]) => unread.has(brokerName));
    if (isUnread && !configs.has(name)) configs.set(name, [config]);
  }
  const groups = new Map<string, GroupState>();
  for (const [name, own] of [...configs].sort(([a], [b]) => byName(a, b))) {
    const group = known.get(name) ?? new GroupState(own[0]);
    update(group, own, stats.flatMap((table) => table.get(name) ?? []), unread);
    groups.set(name, group);
    if (!group.isSystem && !known.has(name)) {
      note([`Group ${name} appeared`, `出现新消费组 ${name}`], href("groups", name));
    }
  }
  for (const name of known.keys()) {
    if (!groups.has(name)) note([`Group ${name} is gone`, `消费组 ${name} 已消失`], "/groups");
  }
  const wanted = groups.values().filter(({ isSystem, shownMs }) => !isSystem || shownMs > 0);
  await inParallel(
    dueOf(wanted, MAX_POLLED_GROUPS, ({ backlog }) => backlog.lag > 0),
    (group) => pollMembers(round, group),
  );
  return groups;
}

/** The statuses of MQTT groups, by the name of a broker set. */
export type StatusesBySet = ReadonlyMap<string, readonly GroupStatus[]>;

/** Only a master knows of MQTT and of leases. While it does not respond, its last figures stay. Apache's tell none. */
export async function observeStatuses(
  { cluster, readers, unread }: Round,
  known: StatusesBySet,
): Promise<StatusesBySet> {
  const names = [...unread, ...readers.map(({ name }) => name)];
  const statuses = new Map(names.map((name) => [name, known.get(name) ?? []]));
  await inParallel(readers.filter(({ id }) => id === MASTER_ID), async (master) => {
    const answer = await askUnlessFailed(cluster, master, () => exactStatuses(master));
    if (answer !== undefined) statuses.set(master.name, answer);
  });
  return statuses;
}

/** By group, summed over the broker sets. */
export function summedStatuses(statuses: StatusesBySet): ReadonlyMap<string, GroupStatus> {
  return new Map(addedByGroup([...statuses.values()].flat()).map((status) => [status.group, status]));
}

export function listedOfMqtt(statuses: ReadonlyMap<string, GroupStatus>): ListedGroup[] {
  return [...statuses.values()].filter(({ mode }) => mode === "mqtt").map((status) => {
    return {
      name: status.group,
      isSystem: false,
      backlog: lagOfStatus(status),
      memberCount: status.memberCount,
    };
  });
}

/** @param unread the broker sets whose last known positions stay, so that their lag is not forgotten */
function update(
  group: GroupState,
  configs: readonly GroupConfig[],
  stats: readonly ConsumeStats[],
  unread: ReadonlySet<string>,
): void {
  const kept = [...group.topics.values()].flat().filter(([{ brokerName }]) => unread.has(brokerName));
  const positions = [...stats.flatMap((one) => one.offsetTable), ...kept].sort(byQueue);
  group.config = configs[0];
  group.isPaused = configs.some(({ consumeEnable }) => !consumeEnable);
  group.topics = Map.groupBy(positions, ([{ topic }]) => parentOrSelf(topic));
  // Broadcasting consumers keep their offsets themselves, so the brokers' offsets never advance.
  group.backlog = group.membership?.online?.messageModel === "BROADCASTING" ? NO_LAG : backlogOf(positions);
  // Lite topics come and go all the time, so those of one broker count as one queue.
  const queues = new Set(
    positions.map(([one]) => `${parentOrSelf(one.topic)}/${one.brokerName}/${one.queueId}`),
  );
  const total = deliveredCountOf(stats) ?? sum(positions, ([, one]) => consumedCountOf(one));
  group.rate.sample(performance.now(), total, queues.size - kept.length);
}

function parentOrSelf(topic: string): string {
  return parseLiteQueue(topic)?.parent ?? topic;
}

async function pollMembers({ cluster, readers, note }: Round, group: GroupState): Promise<void> {
  const responding = () =>
    readers.filter(({ address }) => !cluster.failures.some((one) => one.address === address));
  const membership = await membershipOf(cluster, responding(), group.name);
  const { name, memberCount: before = 0 } = group;
  const count = membership.members.length;
  group.askedMs = Date.now();
  group.membership = responding().length === 0 ? undefined : membership;
  if (count > 0) group.lastMember = { clientId: membership.members[0].clientId, seenMs: group.askedMs };
  if (count < before) {
    note(
      [`Consumers of ${name}: ${before} → ${count}`, `${name} 的消费者：${before} → ${count}`],
      href("groups", name),
    );
  }
}
