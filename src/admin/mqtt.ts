// SPDX-License-Identifier: Apache-2.0
/** Requests to a broker's MQTT server. Each resolves to undefined if the broker serves no MQTT. */
import {
  copiesRequest,
  type KickRequest,
  kickRequest,
  type MoveRequest,
  moveRequest,
  type MqttCopies,
  type MqttMoveStatus,
  type MqttSessionList,
  type SessionsRequest,
  sessionsRequest,
} from "../protocol/bodies/mqtt_sessions.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ACCEPTS_PARTIAL } from "../protocol/visibility.ts";
import { type AdminPeer, askJson, tryJson } from "../requests/ask.ts";

export function mqttSessions(
  broker: AdminPeer,
  request: SessionsRequest,
): Promise<MqttSessionList | undefined> {
  return askJson(broker, RequestCode.LIST_MQTT_SESSIONS, {
    ...sessionsRequest.encode(request),
    ...ACCEPTS_PARTIAL,
  });
}

/** The sessions that subscribe to messages of a topic. Only those that the user may see count. Undefined if no broker tells. */
export async function mqttSubscriberCount(
  brokers: readonly AdminPeer[],
  topic: string,
): Promise<number | undefined> {
  const request = { prefix: "", only: undefined, topic, limit: 0 };
  const lists = await Promise.all(
    brokers.map((broker) => mqttSessions(broker, request).catch(() => undefined)),
  );
  const totals = lists.flatMap((list) => list?.topic === topic ? [list.total] : []);
  return totals.length === 0 ? undefined : totals.reduce((sum, total) => sum + total);
}

/**
 * Client ids and share names that a misspelt name may stand for. A fleet is too large to list, so these come from
 * the first sessions of all, and the first that begin like the name. A broker that fails adds none.
 */
export async function mqttNamesLike(brokers: readonly AdminPeer[], name: string): Promise<string[]> {
  const prefixes = new Set(["", name.slice(0, name.length / 2), name.slice(0, -2)]);
  const lists = await Promise.all(
    brokers.flatMap((broker) =>
      Array.from(
        prefixes,
        (prefix) =>
          mqttSessions(broker, { prefix, only: undefined, topic: undefined, limit: 100 }).catch(() =>
            undefined
          ),
      )
    ),
  );
  return lists.flatMap((list) => list?.sessions ?? []).flatMap(({ clientId, subscriptions }) => [
    clientId,
    ...subscriptions.flatMap(({ filter }) => /^\$share\/([^/]+)/.exec(filter)?.[1] ?? []),
  ]);
}

/** `found` is false if there was nothing to close or discard. */
export function kickMqttSession(
  broker: AdminPeer,
  request: KickRequest,
): Promise<{ found: boolean } | undefined> {
  return askJson(broker, RequestCode.KICK_MQTT_SESSION, kickRequest.encode(request));
}

/** Also undefined for a broker before 0.4.0. */
export function askMqttMove(
  broker: AdminPeer,
  { action = "status", takers = "", sets = "" }: Partial<MoveRequest> = {},
): Promise<MqttMoveStatus | undefined> {
  return tryJson(broker, RequestCode.MOVE_MQTT_SESSIONS, moveRequest.encode({ action, takers, sets }));
}

/** Also undefined for a broker before 0.4.0. */
export function mqttCopies(broker: AdminPeer, master: string): Promise<MqttCopies | undefined> {
  return tryJson(broker, RequestCode.GET_MQTT_COPIES, copiesRequest.encode({ master }));
}
