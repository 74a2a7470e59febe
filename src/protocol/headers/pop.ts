// SPDX-License-Identifier: Apache-2.0
/**
 * POP consumption: POP_MESSAGE (200050), ACK_MESSAGE (200051), PEEK_MESSAGE (200052),
 * CHANGE_MESSAGE_INVISIBLETIME (200053), NOTIFICATION (200054), POLLING_INFO (200055).
 * [RMQ PopMessageRequestHeader, AckMessageRequestHeader, ChangeInvisibleTimeRequestHeader, …]
 */
import {
  bool,
  type Fields,
  header,
  type HeaderOf,
  int,
  long,
  optional,
  text,
  withDefault,
} from "../header.ts";

/** The queue id that stands for all queues of a topic. */
export const ALL_QUEUES = -1;

export const popRequest = header({
  consumerGroup: text,
  topic: text,
  /** Or `ALL_QUEUES`. */
  queueId: int,
  maxMsgNums: int,
  /** How long the messages are hidden from other consumers, in ms. */
  invisibleTime: long,
  /** The long-polling timeout in ms, counted from `bornTime`. */
  pollTime: long,
  /** By the client's clock; 0 means the time of arrival. */
  bornTime: withDefault(long, 0),
  /** Where a new group begins, see `PopInitMode`. */
  initMode: int,
  expType: optional(text),
  exp: optional(text),
  /** Deliver a queue's messages only after the earlier ones are acknowledged. */
  order: bool,
  /** A retried ordered pop repeats this id. */
  attemptId: optional(text),
});
export type PopRequest = HeaderOf<typeof popRequest> & PopExtras;

/** What rmq's own servers add to a pop. Apache ignores it. */
export interface PopExtras {
  /** An ordered pop keeps the order of each message group, instead of that of the whole queue. */
  orderByKey?: boolean | undefined;
  /** The server renews the leases while its client works on the messages. */
  renewed?: boolean | undefined;
  /** The id of the client that gets the messages. In a broadcasting group it names the member. */
  receiver?: string | undefined;
  /** When that client joined its group, by the clock of `bornTime`. A new member starts there. */
  joinedTime?: number | undefined;
  /** The consumer's limit, or `GROUP_LIMIT`. The broker then applies `protocol/attempts.ts`, and stores dead letters itself. */
  maxAttempts?: number | undefined;
  /** If the pop is in order by key, it gets the messages of one key, for a client that works through them in turn. */
  oneKey?: boolean | undefined;
  /** If the pop is in order by key, it gets one message, for a client that does not keep their order. */
  oneMessage?: boolean | undefined;
}

const popExtras = header({
  orderByKey: optional(bool),
  renewed: optional(bool),
  receiver: optional(text),
  joinedTime: optional(long),
  maxAttempts: optional(long),
  oneKey: optional(bool),
  oneMessage: optional(bool),
});

export function withPopExtras<T>(base: { decode(fields: Fields | null): T; encode(values: T): Fields }) {
  return {
    decode: (fields: Fields | null): T & PopExtras =>
      Object.assign(base.decode(fields) as T & object, popExtras.decode(fields)),
    encode: (values: T & PopExtras) => ({
      ...base.encode(values),
      ...popExtras.encode({
        orderByKey: values.orderByKey,
        renewed: values.renewed,
        receiver: values.receiver,
        joinedTime: values.joinedTime,
        maxAttempts: values.maxAttempts,
        oneKey: values.oneKey,
        oneMessage: values.oneMessage,
      }),
    }),
  };
}

/** `initMode` of a pop. [RMQ ConsumeInitMode] */
export const PopInitMode = { MIN: 0, MAX: 1 } as const;

export const popResponse = header({
  popTime: long,
  invisibleTime: long,
  reviveQid: int,
  /** Messages left after this response. */
  restNum: long,
  /** See `pop_receipt.ts` for the format of these three fields. */
  startOffsetInfo: optional(text),
  msgOffsetInfo: optional(text),
  orderCountInfo: optional(text),
});

/** What 5.5 and rmq add to an ack or to a change of the invisible time. */
export interface LeaseExtras {
  /** The message is in this child of `topic`, at `offset`. */
  liteTopic?: string | undefined;
  /** The next delivery does not count as an attempt. */
  suspend?: boolean | undefined;
  /** rmq only: a server extends the lease for its client. A restart need not remember by how much. */
  renewal?: boolean | undefined;
  /** rmq only: an ack fails if it comes too late to count. */
  rejectsLate?: boolean | undefined;
  /** rmq only: as in the pop. */
  receiver?: string | undefined;
}

const extras = header({
  liteTopic: optional(text),
  suspend: optional(bool),
  renewal: optional(bool),
  rejectsLate: optional(bool),
  receiver: optional(text),
});

/** rmq only. With `rejectsLate`, the response lists the acks that came too late to count: see `encodeLateAcks`. */
export const batchAckExtras = header({ receiver: optional(text), rejectsLate: optional(bool) });

export function withExtras<T>(base: { decode(fields: Fields | null): T; encode(values: T): Fields }) {
  return {
    decode(fields: Fields | null): T & LeaseExtras {
      const values = base.decode(fields) as T & LeaseExtras;
      const isPlain = fields?.liteTopic === undefined && fields?.suspend === undefined &&
        fields?.renewal === undefined && fields?.rejectsLate === undefined && fields?.receiver === undefined;
      return isPlain ? values : Object.assign(values, extras.decode(fields));
    },
    encode: (values: T & LeaseExtras) => ({
      ...base.encode(values),
      ...extras.encode({
        liteTopic: values.liteTopic,
        suspend: values.suspend,
        renewal: values.renewal,
        rejectsLate: values.rejectsLate,
        receiver: values.receiver,
      }),
    }),
  };
}

export const ackRequest = header({
  consumerGroup: text,
  /** The topic that was actually read, which may be a retry topic. */
  topic: text,
  queueId: int,
  /** The receipt, see `pop_receipt.ts`. */
  extraInfo: text,
  offset: long,
});

export const changeInvisibleTimeRequest = header({
  consumerGroup: text,
  topic: text,
  queueId: int,
  extraInfo: text,
  offset: long,
  /** Milliseconds, from now on. */
  invisibleTime: long,
});
export type ChangeInvisibleTimeRequest = HeaderOf<typeof changeInvisibleTimeRequest> & LeaseExtras;

/** The parts of the new receipt that differ from the old one. */
export const changeInvisibleTimeResponse = header({
  popTime: long,
  invisibleTime: long,
  reviveQid: int,
});

export const notificationRequest = header({
  consumerGroup: text,
  topic: text,
  queueId: int,
  pollTime: long,
  bornTime: withDefault(long, 0),
  order: bool,
  attemptId: optional(text),
  expType: optional(text),
  exp: optional(text),
});
export type NotificationRequest = HeaderOf<typeof notificationRequest> & PopExtras;

export const notificationResponse = header({ hasMsg: bool, pollingFull: bool });

export const pollingInfoRequest = header({ consumerGroup: text, topic: text, queueId: int });

export const pollingInfoResponse = header({ pollingNum: int });

export const peekRequest = header({
  topic: text,
  queueId: int,
  maxMsgNums: int,
  consumerGroup: text,
});

/** Brokers do not remember a longer `receiver`. */
export const MAX_CLIENT_ID_LENGTH = 255;
