// SPDX-License-Identifier: Apache-2.0
/** The requests behind `rmq mqtt`. */
import { atMost } from "../base/loop/at_most.ts";
import { eachSliced, Slices } from "../base/loop/slices.ts";
import { UnreachableError } from "../base/unreachable_error.ts";
import type {
  KickRequest,
  MoveRequest,
  MqttCopies,
  MqttMoveStatus,
  MqttSessionInfo,
  MqttSessionList,
  SessionsRequest,
} from "../protocol/bodies/mqtt_sessions.ts";
import { mqttGroupOf } from "../protocol/mqtt_groups.ts";
import type { Visibility } from "../protocol/visibility.ts";
import { formatAddress } from "../remoting/connection.ts";
import { VERSION_NAMES } from "./counts.ts";
import type { Feed } from "./delivery/feed.ts";
import { clientTextOf } from "./delivery/inherited.ts";
import { backlogOffsets } from "./delivery/unread.ts";
import type { Session } from "./sessions/session.ts";
import type { State } from "./state.ts";
import { kicked } from "./wire/reasons.ts";

/** Backlogs are counted by reading them, for this long per request. */
export const COUNT_MS = 1000;
const CATCH_UP_MS = 2000;

export async function listSessions(
  state: State,
  { prefix, only, topic, limit }: SessionsRequest,
  visibility: Visibility,
): Promise<MqttSessionList> {
  const slices = new Slices(state.clock);
  const listed: Session[] = [];
  let total = 0;
  await eachSliced(state.clock, state.sessions.table.values(), (session) => {
    const isWanted = session.clientId.startsWith(prefix) && only !== (session.client ? "offline" : "online");
    if (
      !isWanted ||
      !(visibility.showsUser(session.username) || visibility.showsGroup(mqttGroupOf(session.clientId)))
    ) return;
    if ((topic === undefined || subscribesTo(session, topic)) && total++ < limit) {
      listed.push(session);
    }
  });
  const endMs = state.clock.monotonicMs() + COUNT_MS;
  const sessions: MqttSessionInfo[] = [];
  for (const session of listed) {
    const subscriptions = [];
    for (
      const [filter, parts] of Map.groupBy(session.subscriptions.values(), ({ text }) => clientTextOf(text))
    ) {
      const counts = [];
      for (const { feed } of parts) counts.push(await countBacklog(state, feed, slices, endMs));
      const backlog = counts.reduce((sum, count) => sum === null || count === null ? null : sum + count);
      subscriptions.push({ filter, qos: parts[0].options.qos, backlog });
    }
    // The backlog of such a share shows with the session that stands for this one there.
    for (const { text, options } of session.memberships?.values() ?? []) {
      subscriptions.push({ filter: text, qos: options.qos, backlog: 0 });
    }
    const { clientId, username, client, offlineSinceMs, expirySeconds, will, inFlight } = session;
    sessions.push({
      clientId,
      user: username ?? null,
      address: client === undefined ? null : formatAddress(client.remote),
      version: client === undefined ? null : VERSION_NAMES[client.version],
      offlineSinceMs: offlineSinceMs ?? null,
      expirySeconds,
      willTopic: will?.topic ?? null,
      unacknowledged: inFlight?.size ?? 0,
      subscriptions,
    });
  }
  return { total, topic, sessions };
}

/** A filter that starts with a wildcard covers every topic. */
function subscribesTo({ subscriptions }: Session, topic: string): boolean {
  return [...subscriptions.values()].some(({ feed }) => (feed.filter.namedTopic ?? topic) === topic);
}

/** The messages that a feed has not sent yet; null if the time is over, or object storage is away. */
export async function countBacklog(
  { backlog, clock }: State,
  feed: Feed,
  slices: Slices,
  endMs: number,
): Promise<number | null> {
  let { count, listedFrom } = feed.unread;
  if (listedFrom !== undefined && clock.monotonicMs() >= endMs) return null;
  try {
    for await (const offsets of backlogOffsets(backlog, feed)) {
      if (clock.monotonicMs() >= endMs) return null;
      count += offsets.length;
      if (slices.isOver) await slices.pause();
    }
  } catch (error) {
    if (error instanceof UnreachableError) return null;
    throw error;
  }
  return count;
}

/** @returns whether there was a connection to close or a session to discard */
export async function kick(
  { sessions, confirmations }: State,
  { clientId, discard }: KickRequest,
): Promise<boolean> {
  const session = sessions.table.get(clientId);
  if (session === undefined || (session.client === undefined && !discard)) return false;
  session.client?.close(kicked());
  if (!discard || !sessions.table.has(clientId)) return true;
  const error = sessions.end(session);
  if (error !== undefined) throw error;
  await new Promise<void>((confirm, fail) => confirmations.add({ isWanted: true, confirm, fail }));
  return true;
}

export function moveSessions({ departures }: State, { action, takers, sets }: MoveRequest): MqttMoveStatus {
  if (action === "start") departures.leave(takers.split(";"), sets.split(";"));
  if (action === "stop") departures.isLeaving = false;
  return departures.status;
}

/** What this master has of a master's messages, once it has tried to catch up. */
export async function copiesOf(state: State, master: string): Promise<MqttCopies> {
  const { peers, clock, counts, settings, filters, topics, mapping } = state;
  if (master === settings().brokerName) return { isBehind: false, retainedCount: counts.retainedMessages };
  if (!settings().mqttCluster) return { isBehind: false, retainedCount: 0 };
  let hasAll = false;
  const catchUp = async () => {
    await peers.refresh();
    await peers.requireAllCopied([master]);
    const peer = peers.named(master);
    await peer?.fetchingRetained;
    hasAll = peer !== undefined && !peer.isDown;
  };
  await atMost(clock, CATCH_UP_MS, catchUp().catch(() => {}));
  if (!hasAll) return { isBehind: filters.tree.size > 0, retainedCount: 0 };
  const named = new Set<string | undefined>();
  await eachSliced(clock, filters.tree.values(), ({ namedTopic }) => {
    named.add(namedTopic === undefined || topics.get(namedTopic) ? namedTopic : mapping.defaultTopic);
  });
  const subscribedTopics = [...named].filter((topic) => topic !== undefined);
  return { isBehind: false, retainedCount: counts.retainedMessages, subscribedTopics };
}
