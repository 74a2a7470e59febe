// SPDX-License-Identifier: Apache-2.0
/** Operators' requests about MQTT, which only rmq has. The responses are JSON. */
import { bool, header, type HeaderOf, int, optional, text, withDefault } from "../header.ts";

export const sessionsRequest = header({
  /** The prefix of the client ids. */
  prefix: withDefault(text, ""),
  /** "online" or "offline". */
  only: optional(text),
  /** Only sessions that subscribe to messages of this RocketMQ topic. */
  topic: optional(text),
  limit: withDefault(int, 100),
});

export const kickRequest = header({
  clientId: text,
  /** Also end the session, with its subscriptions and its backlog. */
  discard: withDefault(bool, false),
});

export const moveRequest = header({
  /** "start", "stop", or "status". */
  action: withDefault(text, "status"),
  /** The masters that get the sessions, separated by `;`. */
  takers: withDefault(text, ""),
  /** All sets of the cluster, also absent ones, separated by `;`. */
  sets: withDefault(text, ""),
});

export const copiesRequest = header({ master: text });

export type MoveRequest = HeaderOf<typeof moveRequest>;
export type SessionsRequest = HeaderOf<typeof sessionsRequest>;
export type KickRequest = HeaderOf<typeof kickRequest>;

export interface MqttSessionInfo {
  readonly clientId: string;
  readonly user: string | null;
  /** Null while it is offline, like `version`. */
  readonly address: string | null;
  readonly version: string | null;
  readonly offlineSinceMs: number | null;
  /** 0 if the session ends with its connection. */
  readonly expirySeconds: number;
  readonly willTopic: string | null;
  readonly unacknowledged: number;
  /** `backlog` is null if counting it would have taken too long. */
  readonly subscriptions: readonly { filter: string; qos: number; backlog: number | null }[];
}

export interface MqttSessionList {
  /** The matching sessions, including those beyond the limit. */
  readonly total: number;
  /** The topic of the request. Older brokers ignore it, and leave this out. */
  readonly topic?: string | undefined;
  readonly sessions: readonly MqttSessionInfo[];
}

export interface MqttMoveStatus {
  readonly isRunning: boolean;
  readonly movedCount: number;
  readonly remainingCount: number;
  /** Why the last move has stopped. */
  readonly problem: string | null;
}

/** What a broker has copied from a master, which may be itself. */
export interface MqttCopies {
  /** Whether its subscribers lack messages of that master. */
  readonly isBehind: boolean;
  /** All of its retained messages; 0 if it has not caught up with that master. */
  readonly retainedCount: number;
  /** The topics that its subscribers name, if it has caught up with another master. */
  readonly subscribedTopics?: readonly string[];
}
