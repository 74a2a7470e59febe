// SPDX-License-Identifier: Apache-2.0
/** rmq's extensions of requests to the members of a broker set. Apache ignores them. */
import { bool, header, type HeaderOf, int, long, optional, text } from "../header.ts";

/** EXCHANGE_BROKER_HA_INFO: a slave states which version of the master's tables it has copied. Versions restart with each epoch. */
export const tablesCopied = header({ memberId: long, tablesEpoch: int, tablesVersion: long });

/** A master whose log, tables and offsets have not changed for this long is quiet. */
export const QUIET_MS = 30_000;

/** `offsetsVersion` is the last version that also changed consumer offsets. */
export const tablesOffered = header({
  tablesEpoch: optional(int),
  tablesVersion: optional(long),
  offsetsVersion: optional(long),
  isQuiet: optional(bool),
});

/** GET_BROKER_CONFIG: the request asks for the set-wide settings only, and the response says that it has them. */
export const SET_WIDE_FIELD = "setWide";

/** GET_BROKER_RUNTIME_INFO: the request needs only the first and last offset of the log. */
export const LOG_EXTENT_FIELD = "logExtent";

/** UPDATE_BROKER_CONFIG without a body: the keys, separated by commas, that stop being set-wide. */
export const unsetRequest = header({ unsetKeys: optional(text) });

/**
 * EXCHANGE_BROKER_HA_INFO: the request announces an election to the master. The response has the field too if
 * the in-sync slaves have copied the consumer offsets.
 */
export const HAND_OVER_FIELD = "handOver";

/**
 * A send or END_TRANSACTION that a former master forwards: the epoch in which it takes the receiver for the master.
 * Only a receiver that knows a later epoch forwards it again, so no request goes in a circle.
 */
export const FORWARDED_FIELD = "forwardedInEpoch";

/**
 * EXCHANGE_BROKER_HA_INFO in a classic set. In the request, the count of changes that the slave has copied, or -1;
 * in the response, the master's count.
 */
export const tableChanges = header({ tableChangeCount: optional(long) });

/** Accompanies `tableChanges` in the request. `hasFailed`: the slave's last copy is incomplete. */
export const copyingSlave = header({
  slaveId: optional(long),
  slaveAddress: optional(text),
  hasFailed: optional(bool),
});
export type CopyingSlave = HeaderOf<typeof copyingSlave>;

/** In a classic master's response to a change: the addresses of the slaves that may lack it, separated by `;`. */
export const UNCONFIRMED_SLAVES_FIELD = "unconfirmedSlaves";

/** In the response to a change, if a slave of a controlled set has made it. Its master's tables will replace it. */
export const BY_SLAVE_FIELD = "changedOnSlave";

/** GET_RETAINED_SEGMENTS, only in rmq: an object of the local tier, or a range of one. */
export const retainedRequest = header({
  key: optional(text),
  position: optional(long),
  bytes: optional(int),
});

/** GET_LOG_BYTES, only in rmq: a range of the log, as it is on the disk. */
export const logBytesRequest = header({ offset: long, bytes: int });

/** GET_TABLE_FILE, only in rmq: a file of the store's `config`, compressed with gzip. */
export const tableFileRequest = header({ name: text });

/** Added by a slave to GET_ALL_TOPIC_CONFIG and GET_ALL_SUBSCRIPTIONGROUP_CONFIG, to get only what has changed. */
export const tableChangesRequest = header({
  /** From the answer that the slave has last adopted. Any other text asks for a first cursor. */
  changeCursor: optional(text),
  /** The names of the rows that the slave has changed since, as a JSON array. */
  ownChanges: optional(text),
  /** From the last answer. If it still holds, the master leaves out the deleted topics. */
  deletionCursor: optional(text),
});
