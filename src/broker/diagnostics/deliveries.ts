// SPDX-License-Identifier: Apache-2.0
/** What has become of a message in one queue, for one group that has not finished it. */
import type { HeadMessage } from "../../protocol/bodies/group_status.ts";
import { isJmsGroup, jmsMemberIdOf } from "../../protocol/jms_groups.ts";
import { isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { mqttNameOf } from "../../protocol/mqtt_groups.ts";
import { formatAddress } from "../../remoting/connection.ts";
import { attemptsAfter, dueMsOf, type Holder, type Lease, NO_TOKEN } from "../pop/cursors/lease.ts";
import type { Diagnostics } from "./diagnostics.ts";
import type { Position } from "./positions.ts";

export interface Delivery extends Pick<HeadMessage, "state" | "attempts" | "client" | "untilMs"> {
  /** When a consumer has popped it. */
  readonly poppedMs?: number | undefined;
}

/** `attempts` counts only the deliveries from this queue. @returns undefined if the message is finished */
export function deliveryAt(
  diagnostics: Diagnostics,
  position: Position,
  offset: number,
): Delivery | undefined {
  const { topic, floor, next, cursor } = position;
  if (offset < floor && !(cursor && diagnostics.pop.leased.has(cursor, offset))) return undefined;
  if (offset >= next) return { state: isRetryTopic(topic) ? "retrying" : "ready", attempts: 0 };
  if (cursor === undefined) return { state: "unacknowledged", client: pullerOf(diagnostics, position) };
  const lease = cursor.pending.get(offset);
  if (lease === undefined) return undefined;
  const { clock } = diagnostics;
  const leftMs = Math.round(dueMsOf(lease) - clock.monotonicMs());
  return {
    state: stateOf(topic, lease, clock.monotonicMs()),
    attempts: attemptsAfter(lease),
    client: lease.holder && nameOf(diagnostics, position.group, lease.holder),
    untilMs: leftMs > 0 ? clock.nowMs() + leftMs : undefined,
    poppedMs: lease.token === NO_TOKEN ? undefined : lease.token,
  };
}

/** @param nowMs by the monotonic clock */
export function stateOf(topic: string, lease: Lease, nowMs: number): Delivery["state"] {
  const wasGivenBack = lease.holder?.isRenewed && lease.renewalMs === 0;
  if (dueMsOf(lease) > nowMs && !wasGivenBack) return "unacknowledged";
  return attemptsAfter(lease) > 0 || isRetryTopic(topic) ? "retrying" : "ready";
}

/** Whether the name stands for an MQTT session or share, and no other consumers use it. */
export function isOfMqtt({ protocols, offsets }: Diagnostics, group: string): boolean {
  return mqttNameOf(group) !== undefined && protocols.has("mqtt") && offsets.topicsOf(group).length === 0;
}

/** The client that has locked the queue, for a group that pulls in order. */
export function lockHolderOf({ locks, settings }: Diagnostics, { topic, group, queueId }: Position) {
  return locks.holderOf(group, { topic, brokerName: settings().brokerName, queueId });
}

/** Consumers that pull divide the queues among themselves, so the broker does not always know. */
function pullerOf(diagnostics: Diagnostics, position: Position): string | undefined {
  const members = diagnostics.clients.consumerGroup(position.group)?.members ?? [];
  return lockHolderOf(diagnostics, position) ?? (members.length === 1 ? members[0].clientId : undefined);
}

function nameOf({ clients }: Diagnostics, group: string, { clientId, address, isRenewed }: Holder): string {
  const text = formatAddress(address);
  const members = clients.consumerGroup(group)?.members ?? [];
  const name = clientId ??
    members.find(({ connection }) => formatAddress(connection.remote) === text)?.clientId;
  // A broker leaves the group with its last JMS consumer, and keeps the messages for the next.
  return name ?? (isRenewed && isJmsGroup(group) ? jmsMemberIdOf(text) : text);
}

/** An expression that can't be parsed lets no message through, but that is no filtering. */
export function isFilteredOut(
  { clients }: Diagnostics,
  { group, topic }: { group: string; topic: string },
  properties: ReadonlyMap<string, string>,
): boolean {
  const filters = clients.wanted.get(group)?.topic(topic)?.filters ?? [];
  return filters.length > 0 && !filters.some((filter) => filter.selects(properties));
}
