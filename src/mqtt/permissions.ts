// SPDX-License-Identifier: Apache-2.0
/** Applies `brokerPermission` and the topics' `perm`. A topic that no master has allows everything. */
import { isReadable } from "../protocol/bodies/topic_config.ts";
import { readableQueueCount, writableQueueCount } from "../protocol/topic_rules.ts";
import type { Broker } from "./broker_view.ts";
import { MqttError } from "./wire/reasons.ts";

export interface PermissionSource extends Pick<Broker, "settings" | "topics"> {
  readonly peers?: { forbids(topic: string): boolean };
}

/** @param storedTopic undefined for a filter that starts with a wildcard, and so names no topic */
export function mayRead(
  { settings, topics, peers }: PermissionSource,
  storedTopic: string | undefined,
): boolean {
  if (!isReadable(settings().brokerPermission)) return false;
  if (storedTopic === undefined) return true;
  const config = topics.get(storedTopic);
  return config === undefined ? !peers?.forbids(storedTopic) : readableQueueCount(config) > 0;
}

/** Like `mayRead`, for the topic in which a filter's new messages are: the default topic, if it has none of its own. */
export function mayReadNewMessages(source: PermissionSource, namedTopic: string | undefined): boolean {
  const isMissing = namedTopic !== undefined && source.topics.get(namedTopic) === undefined;
  return mayRead(source, namedTopic) && (!isMissing || mayRead(source, source.settings().mqttDefaultTopic));
}

/** RocketMQ's producers learn this from the route. The send itself checks `brokerPermission`. */
export function refusalToWrite(
  { topics }: Pick<Broker, "topics">,
  storedTopic: string,
): MqttError | undefined {
  const config = topics.get(storedTopic);
  if (config === undefined || writableQueueCount(config) > 0) return undefined;
  return new MqttError("not_authorized", `the topic ${storedTopic} is not writable`);
}
