// SPDX-License-Identifier: Apache-2.0
/**
 * The topics in which a broker keeps records of its own. They have no configuration and no route, and Apache
 * ignores them. The tilde is illegal in a topic name, so no client can name one.
 */

/** POP's cursors. */
export const DELIVERY_TOPIC = "rmq_sys_delivery~state";
/** Which dead letters were resent or dropped, and which messages were skipped. */
export const DECISIONS_TOPIC = "rmq_sys_delivery~decisions";
/** Which abandoned transactions are decided, or were stored again. */
export const CLOSED_ABANDONED_TOPIC = "rmq_sys_delivery~abandoned";
/** Copies of unacknowledged popped messages whose log files are deleted. */
export const LEASED_TOPIC = "rmq_sys_delivery~leased";
/** How far timed and delayed messages were carried out of old log files. */
export const CARRY_MARKS_TOPIC = "rmq_sys_delivery~carried";
/** Due messages on their way to a broker that leads a queue of their static topic. */
export const MOVED_TOPIC = "rmq_sys_delivery~moved";
/** How far mirrors have copied to this broker. */
export const MIRROR_STATE_TOPIC = "rmq_sys_delivery~mirrors";
/** The delayed and timed messages of mirrored brokers, until a cutover. */
export const MIRROR_WAITING_TOPIC = "rmq_sys_delivery~mirrored";
/** The decisions and staged messages of JMS transactions. */
export const JMS_COMMITS_TOPIC = "rmq_sys_jms~commits";
/** MQTT's sessions and retained messages; queue 0 has their changes. */
export const MQTT_STATE_TOPIC = "rmq_sys_mqtt~state";
/** The messages that wait for MQTT sessions. */
export const MQTT_BACKLOG_TOPIC = "rmq_sys_mqtt~backlog";
/** MQTT messages that were published on other masters. */
export const MQTT_COPIES_TOPIC = "rmq_sys_mqtt~copies";
/** The log files that other masters have yet to read for their kept MQTT sessions. */
export const MQTT_READERS_TOPIC = "rmq_sys_mqtt~readers";

/** Whether MQTT sessions read their backlogs through this topic. */
export function isMqttBacklogTopic(topic: string): boolean {
  return topic === MQTT_BACKLOG_TOPIC || topic === MQTT_COPIES_TOPIC;
}

/** These leave the log together with the messages that they are about. */
export function isTieredPrivateTopic(topic: string): boolean {
  return topic === DECISIONS_TOPIC || isMqttBacklogTopic(topic);
}

/** Also true for a topic of these features that a later version adds. */
export function isPrivateQueueName(name: string): boolean {
  return /^rmq_sys_(mqtt|jms|delivery)~/.test(name);
}

/**
 * While Apache runs on the store, a timed message can reach any queue. A record therefore carries its topic's mark
 * in `preparedTransactionOffset`, which no producer can set. A new topic needs a mark; the released formats of JMS
 * and MQTT have none.
 */
export const RECORD_MARKS: ReadonlyMap<string, number> = new Map([
  [DELIVERY_TOPIC, 0x726d716a],
  [DECISIONS_TOPIC, 0x726d7164],
  [CLOSED_ABANDONED_TOPIC, 0x726d7161],
  [LEASED_TOPIC, 0x726d716c],
  [CARRY_MARKS_TOPIC, 0x726d7163],
  [MOVED_TOPIC, 0x726d7176],
  [MIRROR_STATE_TOPIC, 0x726d716d],
  [MIRROR_WAITING_TOPIC, 0x726d7177],
  [MQTT_READERS_TOPIC, 0x726d7172],
]);
