// SPDX-License-Identifier: Apache-2.0
/**
 * MQTT has no consumer groups. For the tools, the group `MQTT_name` stands for the session with that client id, and
 * for the shared subscriptions `$share/name/…`. It exists in the group table only once it is paused or given a setting.
 */
const PREFIX = "MQTT_";

/** The losses of all sessions are counted under this name, because a fleet has too many for a metric each. */
export const ALL_MQTT_SESSIONS = `${PREFIX}#`;

export function mqttGroupOf(name: string): string {
  return PREFIX + name;
}

/** The client id or share name; undefined for any other group. */
export function mqttNameOf(group: string): string | undefined {
  return group.startsWith(PREFIX) ? group.slice(PREFIX.length) : undefined;
}

/** What an MQTT session or share has left to do in one subscription. */
export interface SubscriberBacklog {
  readonly group: string;
  readonly topic: string;
  readonly isShared: boolean;
  readonly isConnected: boolean;
  readonly lag: number;
  /** The age of the oldest unfinished message. */
  readonly ageMs: number;
  /** How long it has finished none. */
  readonly stillMs: number;
}

/** A connected session matters once it has stood still for `stallMs`, and another once it was offline for `oldMs`. */
export interface BacklogLimits {
  readonly stallMs: number;
  readonly oldMs: number;
}

export interface SubscriberLoss {
  readonly group: string;
  readonly topic: string;
  readonly count: number;
  /** For `ALL_MQTT_SESSIONS`: the client id and filter that have lost the oldest message. */
  readonly example?: string;
}
