// SPDX-License-Identifier: Apache-2.0
/** Headers of broker registration and membership requests. */
import { bool, header, type HeaderOf, int, long, optional, text, withDefault } from "../header.ts";

export const registerBrokerRequest = header({
  brokerName: text,
  brokerAddr: text,
  clusterName: text,
  haServerAddr: optional(text),
  brokerId: long,
  /** The broker expires after this long without a heartbeat; two minutes by default. */
  heartbeatTimeoutMillis: optional(long),
  /** Absent in requests of brokers older than 5.0. */
  enableActingMaster: optional(bool),
  compressed: bool,
  /** `registrationCrc32` of the body; 0: not checked. */
  bodyCrc32: withDefault(int, 0),
  __ZONE_NAME: optional(text),
  /** Only in rmq: the body lists only some of the broker's topics. */
  partial: optional(bool),
});
export type RegisterBrokerRequest = HeaderOf<typeof registerBrokerRequest>;

/** Both fields are set only for a slave whose master is online. */
export const registerBrokerResponse = header({ haServerAddr: optional(text), masterAddr: optional(text) });
export type RegisterBrokerResponse = HeaderOf<typeof registerBrokerResponse>;

/**
 * An rmq extension of REGISTER_BROKER, ignored by Apache. A name server gives a new receipt if `lastReceipt` is
 * `NO_RECEIPT`, or is that of the connection's last registration and nothing has changed the set's routes since.
 * So the parts of a split registration earn a receipt only as a whole. A request without a body repeats the
 * registration of its receipt; if the response has none, the broker must register again.
 */
export const receiptRequest = header({ lastReceipt: optional(text) });
export const receiptResponse = header({ receipt: optional(text) });
export const NO_RECEIPT = "none";

/** UNREGISTER_BROKER, and QUERY_DATA_VERSION with a DataVersion as body. */
export const brokerIdentityRequest = header({
  brokerName: text,
  brokerAddr: text,
  clusterName: text,
  brokerId: long,
});
export type BrokerIdentityRequest = HeaderOf<typeof brokerIdentityRequest>;

/** The body is the version that the name server has, if it has one. */
export const queryDataVersionResponse = header({ changed: withDefault(bool, true) });

/** BROKER_HEARTBEAT; only the fields that a name server reads. */
export const brokerHeartbeatRequest = header({ brokerName: text, brokerAddr: text });

/** NOTIFY_MIN_BROKER_ID_CHANGE, from a name server to brokers. */
export const minBrokerIdChange = header({
  minBrokerId: optional(long),
  minBrokerAddr: optional(text),
  offlineBrokerAddr: optional(text),
  haBrokerAddr: optional(text),
});
export type MinBrokerIdChange = HeaderOf<typeof minBrokerIdChange>;

/** EXCHANGE_BROKER_HA_INFO and its response. A master announces itself; an empty request asks it to. */
export const haInfo = header({
  masterHaAddress: optional(text),
  masterFlushOffset: optional(long),
  masterAddress: optional(text),
});
export type HaInfo = HeaderOf<typeof haInfo>;

/** An rmq extension, ignored by Apache: the broker name of the announcing master. */
export const haInfoName = header({ brokerName: optional(text) });
