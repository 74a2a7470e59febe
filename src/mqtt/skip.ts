// SPDX-License-Identifier: Apache-2.0
/**
 * Skips a message for a session or a share. A subscription has one saved position, so only its first unfinished
 * message can go.
 */
import type { SkipResult } from "../protocol/bodies/decisions.ts";
import { mqttNameOf } from "../protocol/mqtt_groups.ts";
import { refused } from "../protocol/response_error.ts";
import type { Feed } from "./delivery/feed.ts";
import { restoredDelivery } from "./delivery/in_flight.ts";
import { firstUnfinished } from "./delivery/unread.ts";
import { deliveriesOf, readersOf } from "./diagnostics.ts";
import type { Session } from "./sessions/session.ts";
import type { State } from "./state.ts";
import { kicked } from "./wire/reasons.ts";

export interface MqttSkip {
  readonly group: string;
  readonly physicalOffset: number;
  readonly bytes: number;
  readonly dryRun: boolean;
}

/** @throws ResponseError, and I/O errors */
export async function skip(
  state: State,
  { group, physicalOffset, bytes, dryRun }: MqttSkip,
): Promise<SkipResult> {
  const { sessions, handshakes } = state;
  const { feeds: all, members, shares } = readersOf(state, mqttNameOf(group)!);
  const feeds = new Set<Feed>();
  for (const feed of all) if (await firstUnfinished(state.backlog, feed) === physicalOffset) feeds.add(feed);
  if (feeds.size === 0) {
    throw refused(`${group} can skip only the first unfinished message of a subscription`);
  }
  const holders = [...members].filter((member) =>
    deliveriesOf(member, feeds).some(({ offset }) => offset === physicalOffset)
  );
  // A client counts the message against its receive maximum until it connects again.
  const connected = holders.filter(({ client }) => client !== undefined);
  const fleeting = connected.find(({ isKept }) => !isKept);
  if (fleeting !== undefined && !shares.some(({ feed }) => feeds.has(feed) && feed.isKept)) {
    throw refused(
      `${fleeting.clientId} must connect again to go on, and has no session that would keep its later messages; ` +
        "`rmq mqtt kick` drops them all",
    );
  }
  const result = { repeatedCount: 0, disconnectedClient: connected[0]?.clientId };
  if (dryRun) return result;
  for (const { client } of connected) client?.close(kicked());
  for (const holder of holders) endDelivery(state, holder, feeds, physicalOffset);
  for (const share of shares) if (feeds.has(share.feed)) share.forgetReturned(physicalOffset);
  for (const feed of feeds) feed.skip(physicalOffset, bytes);
  handshakes.flush();
  sessions.savePositions(Infinity);
  return result;
}

/** @param session is offline */
function endDelivery(state: State, session: Session, feeds: ReadonlySet<Feed>, physicalOffset: number): void {
  const { inFlight, clientId } = session;
  if (inFlight === undefined) return;
  for (const [packetId, { offset, subscriptions, awaits, sentMs }] of inFlight) {
    if (offset !== physicalOffset || !subscriptions.some(({ feed }) => feeds.has(feed))) continue;
    for (const { feed } of subscriptions) feed.settle(offset);
    if (awaits === "PUBACK") {
      inFlight.delete(packetId);
      state.counts.unacknowledged--;
    } else {
      // The client may hold the packet id, so it still gets its PUBREL.
      inFlight.set(packetId, restoredDelivery([packetId], session.subscriptions, sentMs));
      state.handshakes.add(session, ["sending", clientId, [packetId]]);
    }
  }
  if (inFlight.size === 0) session.inFlight = undefined;
}
