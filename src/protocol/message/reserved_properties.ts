// SPDX-License-Identifier: Apache-2.0
/** The stored properties that are not an application's own, for every protocol. */
import { Property } from "./properties.ts";

export const BORN_HOST = "__BORNHOST";
export const TRACE_CONTEXT = "TRACE_CONTEXT";
/** On a retry from a topic with a retention: when its original was stored, in ms since 1970. */
export const ORIGIN_STORE_TIME = "ORIGIN_STORE_TIME";

/** The fields of an MQTT message. The first four have the names that Apache's MQTT gateway gives them. */
export const MqttProperty = {
  TOPIC: "originMqttTopic",
  QOS: "qosLevel",
  CLIENT_ID: "clientId",
  /** RocketMQ's clients can't handle an empty body, so it is stored as one zero byte. */
  IS_EMPTY: "IS_EMPTY_MSG",
  RETAIN: "mqttRetain",
  /** Set on QoS 2 messages of kept sessions. */
  PACKET_ID: "mqttPacketId",
  EXPIRY_SECONDS: "mqttExpirySeconds",
  PAYLOAD_FORMAT: "mqttPayloadFormat",
  CONTENT_TYPE: "mqttContentType",
  RESPONSE_TOPIC: "mqttResponseTopic",
  /** The value is in base64. */
  CORRELATION_DATA: "mqttCorrelationData",
  /** All forwarded properties as MQTT encodes them, in base64, if the other properties can't express them. */
  ENCODED: "mqttProperties",
} as const;

/** The headers of a JMS message, and the markers that restore its AMQP form. */
export const JmsProperty = {
  /** The kind of message, such as `textMessage`. The name is that of Apache's rocketmq-jms. */
  MODEL: "jmsMsgModel",
  /** `text`, `bytes`, `amqp` for encoded sections, or `empty`: RocketMQ stores no empty body. */
  BODY: "jmsBody",
  /** A letter for each property that is not a string: `count:i,ratio:d`. */
  TYPES: "jmsTypes",
  /** In base64: AMQP maps with the remaining annotations, properties, application properties and any footer. */
  REST: "jmsAmqp",
  /** A hash of the sender's client id, for `noLocal`. */
  ORIGIN: "jmsOrigin",
  /** The index of the kind of `JMSReplyTo`: queue, topic, temporary queue, temporary topic. */
  REPLY_KIND: "jmsReplyToKind",
  CONTENT_TYPE: "jmsContentType",
  DELIVERY_MODE: "JMSDeliveryMode",
  PRIORITY: "JMSPriority",
  EXPIRATION: "JMSExpiration",
  MESSAGE_ID: "JMSMessageID",
  CORRELATION_ID: "JMSCorrelationID",
  REPLY_TO: "JMSReplyTo",
  TYPE: "JMSType",
  GROUP_ID: "JMSXGroupID",
} as const;

/** [RMQ MessageConst] */
const APACHE_NAMES =
  `WAIT DELAY RETRY_TOPIC ORIGIN_GROUP REAL_TOPIC REAL_QID TRAN_MSG PGROUP MIN_OFFSET MAX_OFFSET
  BUYER_ID ORIGIN_MESSAGE_ID TRANSFER_FLAG CORRECTION_FLAG MQ2_FLAG RECONSUME_TIME MSG_REGION TRACE_ON
  UNIQ_KEY EXTEND_UNIQ_INFO MAX_RECONSUME_TIMES CONSUME_START_TIME TRAN_PREPARED_QUEUE_OFFSET DUP_INFO
  INSTANCE_ID CORRELATION_ID REPLY_TO_CLIENT TTL ARRIVE_TIME PUSH_REPLY_TIME CLUSTER MSG_TYPE POP_CK
  POP_CK_OFFSET 1ST_POP_TIME INNER_MULTI_QUEUE_OFFSET TIMER_DELAY_MS TIMER_DELAY_SEC TIMER_DELIVER_MS
  TIMER_ENQUEUE_MS TIMER_DEQUEUE_MS TIMER_ROLL_TIMES TIMER_OUT_MS TIMER_DEL_UNIQKEY TIMER_DELAY_LEVEL
  __BORNHOST BORN_TIMESTAMP DLQ_ORIGIN_TOPIC DLQ_ORIGIN_MESSAGE_ID __CRC32# _SYS_MSG_PRIORITY_
  INNER_MULTI_DISPATCH INNER_NUM INNER_BASE __LITE_TOPIC`.split(/\s+/);

const BROKER_NAMES = Object.values(Property).filter((name) =>
  name !== Property.TAGS && name !== Property.KEYS
);
const MQTT_MARKERS = [MqttProperty.IS_EMPTY, MqttProperty.PACKET_ID, MqttProperty.ENCODED];
const JMS_MARKERS = [
  JmsProperty.MODEL,
  JmsProperty.BODY,
  JmsProperty.TYPES,
  JmsProperty.REST,
  JmsProperty.ORIGIN,
  JmsProperty.REPLY_KIND,
  JmsProperty.CONTENT_TYPE,
];

type Protocol = "grpc" | "mqtt" | "amqp";

/**
 * Each row names the protocols that hide its properties from consumers, and don't store them as a producer has
 * set them: gRPC refuses the send, MQTT adds a prefix, AMQP keeps them in `JmsProperty.REST`. Remoting clients
 * see and set all properties, and gRPC's reserve what Apache's proxy does, so no marker may be trusted.
 */
const TABLE: readonly (readonly [names: readonly string[], reservedBy: readonly Protocol[]])[] = [
  [[...APACHE_NAMES, Property.UNANSWERED], ["grpc", "mqtt", "amqp"]],
  [[...BROKER_NAMES, "__STARTDELIVERTIME"], ["mqtt", "amqp"]],
  // Where a protocol has no field for tag or keys, its clients use the property.
  [[Property.TAGS], ["grpc", "mqtt"]],
  [[Property.KEYS], ["grpc"]],
  [[TRACE_CONTEXT], ["mqtt"]],
  [[ORIGIN_STORE_TIME], ["grpc", "mqtt", "amqp"]],
  // Clients of other protocols read and set these fields as properties.
  [Object.values(MqttProperty), ["mqtt"]],
  [Object.values(JmsProperty), ["amqp"]],
  [[...MQTT_MARKERS, ...JMS_MARKERS, JmsProperty.EXPIRATION], ["mqtt", "amqp"]],
];

export function reservedProperties(protocol: Protocol): ReadonlySet<string> {
  return new Set(TABLE.flatMap(([names, reservedBy]) => reservedBy.includes(protocol) ? names : []));
}

/**
 * Dropped from a gRPC send. As in Apache, consumers see these as user properties, so applications copy them to new
 * messages, where an inherited check count would make the broker give up a transaction unchecked.
 */
export const INHERITED_PROPERTIES: ReadonlySet<string> = new Set([
  Property.TRANSACTION_CHECK_TIMES,
  Property.TRANSACTION_ID,
  Property.SHARDING_KEY,
]);
