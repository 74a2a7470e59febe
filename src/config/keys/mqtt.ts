// SPDX-License-Identifier: Apache-2.0
import { area, key } from "../key.ts";
import { bytes, count, flag, int, kind, long, nameList, seconds } from "../kinds.ts";

export const DEFAULT_MQTT_PORT = 1883;

const live = { live: true };
const topic = kind("topic", "a topic name of letters, digits, _ and -", (text) => {
  return /^(?!rmq_sys_)[\w-]{1,127}$/.test(text) ? text : undefined;
});

export const mqttArea = area("MQTT", {
  mqttPort: key(int("port", -1, 65535), undefined).as("mqttPort")
    .doc(
      `Port for MQTT over TCP, TLS and WebSocket; -1: none. If unset, only \`standalone\` uses ${DEFAULT_MQTT_PORT}.`,
    ),
  mqttClusterEnable: key(flag(), true).as("mqttCluster")
    .doc(
      "Whether the cluster's masters are one MQTT service. If false, this master is a service of its own.",
    ),
  mqttMasterWaitSeconds: key(seconds(0), 120, live).as("mqttMasterWaitSeconds")
    .doc(
      "How long a client must wait for an absent master that may have its session, and a will for a silent one.",
    ),
  mqttDefaultTopic: key(topic, "MQTT_DEFAULT").as("mqttDefaultTopic")
    .doc("Topic for the MQTT topics whose first level can't be a topic, or has none and creates none."),
  mqttMaxCreatedTopics: key(count(), undefined, live).as("mqttMaxCreatedTopics")
    .doc(
      "Most topics that publishes create, for names with a digit and again for others. If unset, 64; with access control, no limit.",
    ),
  mqttWebSocketOrigins: key(nameList(), "", live).as("mqttWebSocketOrigins")
    .doc("Origins of web pages that may connect, besides loopback and the broker's own host; `*`: all."),
  mqttMaxPacketSize: key(bytes(1024, 0x0fff_ffff), 4 << 20, live).as("mqttMaxPacketBytes")
    .doc("Largest packet that a client may send. `maxMessageSize` limits the payload."),
  mqttMaxConnections: key(count(1), 200_000, live).as("mqttMaxConnections").doc("Most connected clients."),
  mqttMaxConnectsPerSecond: key(count(), 0, live).as("mqttMaxConnectsPerSecond", (limit) => limit || Infinity)
    .doc("Most clients that are admitted per second; 0: no limit."),
  mqttMaxSessions: key(count(), 1_000_000, live).as("mqttMaxSessions")
    .doc("Most kept sessions, online or offline."),
  mqttMaxSessionExpirySeconds: key(seconds(1), 30 * 86_400, live).as("mqttMaxSessionExpirySeconds")
    .doc("Longest time that a session is kept without a connection. MQTT 3 sessions are kept this long."),
  mqttMaxKeepAliveSeconds: key(count(0, 65535), 0, live).as(
    "mqttMaxKeepAliveSeconds",
    (limit) => limit || Infinity,
  )
    .doc("Longest keep-alive of an MQTT 5 client, which is told in the CONNACK; 0: no limit."),
  mqttMaxSubscriptions: key(count(1), 1000, live).as("mqttMaxSubscriptions").doc(
    "Most subscriptions per session.",
  ),
  mqttReceiveMaximum: key(count(1, 65535), 1024, live).as("mqttReceiveMaximum")
    .doc("Messages that a client may publish before it must wait for an acknowledgement."),
  mqttMaxInflight: key(count(1, 32767), 256, live).as("mqttMaxInflight")
    .doc("Most unacknowledged messages per subscriber. An MQTT 5 client may ask for fewer."),
  mqttMaxRetainedMessages: key(count(), 1_000_000, live).as("mqttMaxRetainedMessages")
    .doc("Most retained messages."),
  mqttMaxRetainedBytes: key(long("bytes"), 256 << 20, live)
    .doc(
      "Memory for retained messages: their topics, properties and 4/3 of their payloads. The [memory budget](../operate/memory.md) may lower it.",
    ),
}, "Only in rmq. See [MQTT](../develop/mqtt.md).");
