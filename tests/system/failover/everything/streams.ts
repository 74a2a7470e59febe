// SPDX-License-Identifier: Apache-2.0
/** What the clients send and consume, and what is promised to them. */

/** A message's key is its id modulo this. `Clients.java` has the same number. */
export const KEY_COUNT = 4;
export const QUEUE_COUNT = 2;
export const DEDUP_WINDOW_MS = 120_000;

export interface Group {
  readonly name: string;
  /** A protocol and one of its consumers. */
  readonly client: string;
  /** It gets the messages of a key in order. */
  readonly isOrdered?: boolean;
  /** It fails on every message; another group reads its dead letters. */
  readonly failsAlways?: boolean;
  /** What it reads, if not the stream's topic. */
  readonly topic?: string;
  /** Options of `rmq group create`. */
  readonly options?: readonly string[];
}

/** A topic with one sender, which numbers its messages and repeats each until it is acknowledged. */
export interface Stream {
  readonly topic: string;
  readonly type?: "FIFO" | "DELAY" | "TRANSACTION" | "PRIORITY" | "LITE";
  /** A protocol and one of its senders. */
  readonly client?: string;
  /** Instead of a sender, transactions move each message of this topic here. */
  readonly source?: string;
  /** Why a repeated send is not stored again: `dedup.window`, or MQTT's QoS 2. */
  readonly storedOnceBy?: "window" | "session";
  readonly groups: readonly Group[];
}

const ORDERLY = { isOrdered: true, options: ["--orderly", "on"] };

export const STREAMS: readonly Stream[] = [
  {
    topic: "Plain",
    client: "remoting plain",
    storedOnceBy: "window",
    groups: [
      { name: "plain-push", client: "remoting push" },
      { name: "plain-simple", client: "grpc simple" },
      { name: "plain-mqtt", client: "mqtt kept" },
    ],
  },
  {
    topic: "Batches",
    client: "remoting batch",
    storedOnceBy: "window",
    groups: [{ name: "batches-pop", client: "remoting pop" }],
  },
  {
    topic: "Ordered",
    client: "remoting ordered",
    groups: [{ name: "ordered-orderly", client: "remoting orderly", isOrdered: true }],
  },
  {
    topic: "Delayed",
    client: "remoting delayed",
    groups: [{ name: "delayed-push", client: "remoting push" }],
  },
  { topic: "Timed", client: "remoting timed", groups: [{ name: "timed-simple", client: "grpc simple" }] },
  {
    topic: "Halves",
    client: "remoting transaction",
    groups: [{ name: "halves-push", client: "remoting push" }],
  },
  {
    topic: "Poison",
    client: "remoting async",
    groups: [
      { name: "poison", client: "remoting failing", failsAlways: true },
      { name: "poison-dead", client: "remoting push", topic: "%DLQ%poison" },
    ],
  },
  {
    topic: "Events",
    client: "grpc keyed",
    storedOnceBy: "window",
    groups: [{ name: "events-push", client: "grpc push" }, { name: "JMS_Events", client: "jms queue" }],
  },
  {
    topic: "Fifo",
    type: "FIFO",
    client: "grpc fifo",
    groups: [
      { name: "fifo-simple", client: "grpc simple", ...ORDERLY },
      { name: "fifo-push", client: "grpc push", ...ORDERLY },
    ],
  },
  {
    topic: "Reminders",
    type: "DELAY",
    client: "grpc timed",
    groups: [{ name: "reminders-push", client: "remoting push" }],
  },
  {
    topic: "Payments",
    type: "TRANSACTION",
    client: "grpc transaction",
    groups: [{ name: "payments-simple", client: "grpc simple" }],
  },
  {
    topic: "Urgent",
    type: "PRIORITY",
    client: "grpc priority",
    groups: [{ name: "urgent-simple", client: "grpc simple" }],
  },
  {
    topic: "Chats",
    type: "LITE",
    client: "grpc lite",
    groups: [{
      name: "chats-lite",
      client: "grpc lite",
      isOrdered: true,
      options: [...ORDERLY.options, "--attribute", "lite.bind.topic=Chats"],
    }],
  },
  { topic: "Jobs", client: "jms queue", groups: [{ name: "JMS_Jobs", client: "jms mover" }] },
  { topic: "JobsDone", source: "Jobs", groups: [{ name: "done-simple", client: "grpc simple" }] },
  { topic: "News", client: "jms delayed", groups: [{ name: "news-durable", client: "jms durable" }] },
  {
    topic: "Sensors",
    client: "mqtt qos1",
    groups: [
      { name: "sensors-shared", client: "mqtt shared" },
      { name: "sensors-orderly", client: "remoting orderly", isOrdered: true },
    ],
  },
  {
    topic: "Meters",
    client: "mqtt qos2",
    storedOnceBy: "session",
    groups: [{ name: "meters-mqtt", client: "mqtt kept", isOrdered: true }],
  },
];
