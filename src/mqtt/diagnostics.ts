// SPDX-License-Identifier: Apache-2.0
/** Answers the broker's questions about groups and messages for sessions and shares; see `protocol/mqtt_groups`. */
import { eachSliced, Slices } from "../base/loop/slices.ts";
import { type BrokerGroupStatus, type HeadMessage, STALL_MS } from "../protocol/bodies/group_status.ts";
import { type DeliveryState, MAX_DELIVERY_STATES } from "../protocol/bodies/whereabouts.ts";
import { Property, PropertyText } from "../protocol/message/properties.ts";
import { mqttGroupOf, mqttNameOf } from "../protocol/mqtt_groups.ts";
import { COUNT_MS, countBacklog } from "./admin.ts";
import { originalOf } from "./cluster/copies.ts";
import type { Feed } from "./delivery/feed.ts";
import type { Delivery } from "./delivery/in_flight.ts";
import { fetchListed } from "./delivery/old_messages.ts";
import type { Subscription } from "./delivery/subscription.ts";
import { topicsOf } from "./messages/message.ts";
import { matchesFilter } from "./messages/topics.ts";
import type { Session } from "./sessions/session.ts";
import type { State } from "./state.ts";

/** The limit for shares, and again for sessions. */
const MAX_LISTED = 100;

/** The session, shares, feeds and members that have a client id or share name. */
export function readersOf({ sessions, shares: all }: State, name: string) {
  const session = sessions.table.get(name);
  const shares = [...all.values()].filter((share) => share.name === name);
  const subscriptions = [
    ...session?.subscriptions.values() ?? [],
    ...shares.flatMap(({ members }) => [...members]),
  ]
    .filter((subscription) => subscription.name === name);
  const feeds = new Set(subscriptions.map(({ feed }) => feed));
  const members = new Set(subscriptions.flatMap(({ clientId }) => sessions.table.get(clientId) ?? []));
  return { session, shares, feeds, members };
}

/** The statuses of the shares, and of the connected sessions that are paused or have long held a message. */
export async function statusesToReport(state: State): Promise<BrokerGroupStatus[]> {
  const { clock, sessions, shares, pauses } = state;
  const names = new Set(shares.values().take(MAX_LISTED).map(({ name }) => name));
  const limit = names.size + MAX_LISTED;
  await eachSliced(clock, sessions.table.values(), ({ clientId, client, inFlight }) => {
    const heldMs = clock.monotonicMs() - (inFlight?.values().next().value?.sentMs ?? Infinity);
    const isStuck = client !== undefined && (heldMs >= STALL_MS || pauses.has(clientId));
    if (isStuck && names.size < limit) names.add(clientId);
  });
  const statuses = [];
  for (const name of names) {
    statuses.push(...await statusesOf(state, mqttGroupOf(name), COUNT_MS / names.size));
  }
  return statuses;
}

/** @returns one status, or none if there is no such session or share */
export async function statusesOf(
  state: State,
  group: string,
  countMs = COUNT_MS,
): Promise<BrokerGroupStatus[]> {
  const { clock, pauses } = state;
  const name = mqttNameOf(group)!;
  const { session, shares, feeds, members } = readersOf(state, name);
  if (session === undefined && shares.length === 0) return [];
  const held = [...members].flatMap((member) =>
    deliveriesOf(member, feeds).map((delivery) => ({ member, delivery }))
  );
  const slices = new Slices(clock);
  const endMs = clock.monotonicMs() + countMs;
  let ready = 0;
  for (const feed of feeds) {
    // If counting takes too long, the backlog counts as one more than is known.
    ready += await countBacklog(state, feed, slices, endMs) ?? feed.unread.count + 1;
  }
  const retrying = shares.reduce((sum, { returned }) => sum + returned.size, 0);
  const [first] = held.sort((a, b) => a.delivery.offset - b.delivery.offset);
  const head = first && await headOf(state, first.member, first.delivery, ready + held.length - 1);
  return [{
    group,
    ready,
    unacknowledged: held.length,
    retrying,
    dead: 0,
    mode: "mqtt",
    isOrdered: false,
    isPaused: pauses.has(name),
    isAtLimit: false,
    memberCount: [...new Set([...members, session])].filter((member) => member?.client !== undefined).length,
    oldestUnacknowledgedMs: head?.storedMs,
    head,
  }];
}

/** A session's unacknowledged messages from these feeds, except retained ones, which are in no queue. */
export function deliveriesOf({ inFlight }: Session, feeds: ReadonlySet<Feed>): Delivery[] {
  return [...inFlight?.values() ?? []].filter(({ subscriptions, retained }) =>
    retained === undefined && subscriptions.some(({ feed }) => feeds.has(feed))
  );
}

async function headOf(
  { store, clock }: State,
  { clientId }: Session,
  { offset, bytes, sentMs }: Delivery,
  laterCount: number,
): Promise<HeadMessage | undefined> {
  const fetched = await fetchListed(store, offset, bytes);
  const record = fetched && originalOf(fetched);
  return record && {
    topic: record.topic,
    queueId: record.queueId,
    offset: record.queueOffset,
    messageId: new PropertyText(record.properties).get(Property.UNIQ_KEY),
    storedMs: record.storeTimestampMs,
    state: "unacknowledged",
    sinceMs: clock.nowMs() - Math.round(clock.monotonicMs() - sentMs),
    client: clientId,
    isOrdered: false,
    laterCount,
  };
}

/** The outcome of a message for each matching session and share. One more than can be listed means "and others". */
export async function deliveryStatesOf(state: State, physicalOffset: number): Promise<DeliveryState[]> {
  const { store, mapping, filters, sessions, clock, isSystemTopic } = state;
  const record = store.readMessage(physicalOffset);
  if (record === undefined || record.topic.startsWith("%") || isSystemTopic(record.topic)) return [];
  const topics = topicsOf(mapping, record.topic, new PropertyText(record.properties));
  if (!topics.some((topic) => filters.tree.filtersOf(topic).length > 0)) return [];
  const outcomes = new Map<string, DeliveryState>();
  const slices = new Slices(clock);
  for (const session of sessions.table.values()) {
    for (const subscription of session.subscriptions.values()) {
      if (!topics.some((topic) => matchesFilter(subscription.feed.filter.text, topic))) continue;
      const outcome = outcomeOf(session, subscription, physicalOffset);
      // Only the member that holds the message knows it.
      if (!outcomes.has(outcome.group) || outcome.state === "held") outcomes.set(outcome.group, outcome);
    }
    if (outcomes.size > MAX_DELIVERY_STATES) break;
    if (slices.isOver) await slices.pause();
  }
  return [...outcomes.values()];
}

function outcomeOf(
  session: Session,
  { name, feed, share, options }: Subscription,
  offset: number,
): DeliveryState {
  const group = mqttGroupOf(name);
  if (deliveriesOf(session, new Set([feed])).some((delivery) => delivery.offset === offset)) {
    return { group, state: "held", client: session.clientId };
  }
  if (share?.returned.has(offset)) return { group, state: "retrying" };
  if (offset >= feed.unreadFrom) return { group, state: "waiting" };
  return { group, state: offset >= feed.startOffset && options.qos > 0 ? "acknowledged" : "passed" };
}
