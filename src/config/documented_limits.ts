// SPDX-License-Identifier: Apache-2.0

/** A fixed limit, as listed in `docs/reference/limits.md`. */
interface Limit {
  readonly what: string;
  /** A count, or a share if below 1. */
  readonly value: number;
  readonly beyond: string;
  /** The enforcing constant, which this layer can't import. A test compares the values. */
  readonly source: readonly [file: string, constant: string];
}

export const LIMITS: readonly Limit[] = [
  {
    what: "Connections of all client ports together, as a share of `ulimit -n`",
    value: 0.75,
    beyond:
      "A new connection replaces one that has sent no request yet, or else is closed. The brokers of `rmq broker -c a -c b` divide `ulimit -n` evenly.",
    source: ["base/os/descriptors.ts", "CLIENT_SHARE"],
  },
  {
    what: "The same for a new gRPC, MQTT or AMQP connection",
    value: 0.6,
    beyond:
      "The rest is kept for remoting clients, other brokers and operators. See also [the limits of JMS](../develop/jms.md#limits).",
    source: ["base/os/descriptors.ts", "PROTOCOL_SHARE"],
  },
  {
    what: "Bytes of the [memory budget](../operate/memory.md) that a connection counts with",
    value: 16_384,
    beyond: "The two shares above apply to the budget too: 512 MiB allow 24,576 connections.",
    source: ["base/os/descriptors.ts", "CONNECTION_BYTES"],
  },
  {
    what: "Connections to the console, and to the metrics port, each as a share of `ulimit -n`",
    value: 0.04,
    beyond: "New connections are closed.",
    source: ["base/os/descriptors.ts", "HTTP_SHARE"],
  },
  {
    what: "Open files of the store (4,096 at most), as a share of `ulimit -n`",
    value: 0.12,
    beyond: "The least recently used file is closed.",
    source: ["base/os/descriptors.ts", "STORE_SHARE"],
  },
  {
    what: "Bytes in incomplete remoting requests above 64 KiB each",
    value: 134_217_728,
    beyond:
      "Further large requests wait. Meanwhile, a connection that sends nothing of its request for a second, or needs ten, is closed.",
    source: ["remoting/frame_budget.ts", "MAX_RESERVED_BYTES"],
  },
  {
    what: "Of those, for connections without an admitted request",
    value: 67_108_864,
    beyond: "The same.",
    source: ["remoting/frame_budget.ts", "MAX_STRANGERS_BYTES"],
  },
  {
    what: "Bytes in incomplete MQTT CONNECT packets",
    value: 16_777_216,
    beyond: "A client with more than 16 KiB of them is closed.",
    source: ["mqtt/service.ts", "MAX_STRANGERS_BYTES"],
  },
  {
    what: "Bytes of responses that a consumer has not read",
    value: 33_554_432,
    beyond:
      "Its pulls and receives return no messages until it reads. A remoting connection is closed at twice that.",
    source: ["remoting/connection.ts", "MANY_UNSENT_BYTES"],
  },
  {
    what: "Bytes of popped messages whose invisible time is not stored yet",
    value: 4_194_304,
    beyond: "Further pops wait.",
    source: ["broker/pop/cursors/cursors.ts", "MAX_UNDELIVERED_BYTES"],
  },
  {
    what: "Messages of one queue that wait behind their message group, for one orderly group",
    value: 100_000,
    beyond: "Later messages of the queue wait too.",
    source: ["broker/pop/pending_limits.ts", "MAX_WAITING_PER_QUEUE"],
  },
  {
    what: "Bytes of old messages that are being read from the disk",
    value: 33_554_432,
    beyond: "Further reads wait.",
    source: ["store/read/queue_reader.ts", "MAX_COLD_BYTES"],
  },
  {
    what: "Messages in a batch",
    value: 65_536,
    beyond: "The send is rejected.",
    source: ["protocol/batch_body.ts", "MAX_BATCH_MESSAGES"],
  },
  {
    what: "Bytes in the header of a remoting request",
    value: 1_048_576,
    beyond: "The connection is closed.",
    source: ["remoting/request_bounds.ts", "MAX_HEADER_BYTES"],
  },
  {
    what: "Fields in a remoting header",
    value: 4096,
    beyond: "The connection is closed.",
    source: ["remoting/request_bounds.ts", "MAX_HEADER_VALUES"],
  },
  {
    what: "Bytes in a heartbeat, a lock request, a batch of acknowledgements or a similar JSON body",
    value: 4_194_304,
    beyond: "The request is rejected.",
    source: ["remoting/request_bounds.ts", "MAX_CLIENT_BODY_BYTES"],
  },
  {
    what: "JSON values in such a request",
    value: 250_000,
    beyond: "The request is rejected.",
    source: ["protocol/json_bounds.ts", "MAX_CLIENT_BODY_VALUES"],
  },
  {
    what: "JSON values in a broker's registration, or in a list of topics, groups or rules",
    value: 1_500_000,
    beyond: "The request is rejected.",
    source: ["protocol/json_bounds.ts", "MAX_TABLE_VALUES"],
  },
  {
    what: "Bytes in a request that changes settings",
    value: 1_048_576,
    beyond: "The request is rejected.",
    source: ["remoting/request_bounds.ts", "MAX_TEXT_BODY_BYTES"],
  },
  {
    what: "Bytes of decompressed bodies in a gRPC receive, besides its last message",
    value: 16_777_216,
    beyond: "The other messages come with a later receive.",
    source: ["grpc/messaging/receive.ts", "MAX_RESPONSE_BYTES"],
  },
  {
    what: "Bytes in a remoting request or response",
    value: 16_777_216,
    beyond:
      "A larger request closes the connection; a larger response becomes `SYSTEM_ERROR`. Slaves read topics, groups and [consumer offsets](../deploy/pairs.md#many-consumer-offsets) in parts. `mqadmin consumerProgress` [fails](../from-apache/differences.md#mqadmin) for a group with more than about 125,000 queues on one broker, or half as many with long names; `rmq group lag` reads them by topic.",
    source: ["remoting/frame.ts", "MAX_FRAME_BYTES"],
  },
  {
    what: "Bytes of properties in a message, including those that the broker adds",
    value: 32_767,
    beyond: "The send is rejected.",
    source: ["protocol/message/record.ts", "MAX_PROPERTIES_BYTES"],
  },
  {
    what: "Characters in a topic name, except retry and dead-letter topics",
    value: 127,
    beyond: "The topic is not created.",
    source: ["protocol/topic_name.ts", "MAX_TOPIC_LENGTH"],
  },
  {
    what: "Characters in a group name",
    value: 120,
    beyond: "The group is not created.",
    source: ["protocol/topic_name.ts", "MAX_GROUP_LENGTH"],
  },
  {
    what: "Queues per topic",
    value: 65_536,
    beyond: "The request to create or update the topic is rejected.",
    source: ["broker/topics/admin_topic.ts", "MAX_QUEUE_COUNT"],
  },
  {
    what: "Topics, for automatic creation",
    value: 100_000,
    beyond: "The broker logs a warning and creates no more. An administrator still can.",
    source: ["broker/topics/topics.ts", "MAX_AUTO_CREATED"],
  },
  {
    what: "Groups, for automatic creation",
    value: 100_000,
    beyond: "The broker logs a warning and creates no more. An administrator still can.",
    source: ["broker/groups/groups.ts", "MAX_AUTO_CREATED"],
  },
  {
    what: "Producer and consumer groups per connection",
    value: 4096,
    beyond: "The heartbeat is rejected. Use a second client instance.",
    source: ["broker/clients/clients.ts", "MAX_GROUPS_PER_CONNECTION"],
  },
  {
    what: "Subscriptions per group",
    value: 4096,
    beyond: "The heartbeat is rejected.",
    source: ["broker/clients/heartbeat.ts", "MAX_SUBSCRIPTIONS_PER_GROUP"],
  },
  {
    what: "Tags per subscription",
    value: 4096,
    beyond: "The heartbeat is rejected.",
    source: ["broker/clients/heartbeat.ts", "MAX_TAGS"],
  },
  {
    what: "Queue locks",
    value: 200_000,
    beyond: "The broker logs a warning and grants no new locks, so orderly consumers wait.",
    source: ["broker/clients/queue_locks.ts", "MAX_LOCKS"],
  },
  {
    what: "Queues per lock request",
    value: 16_384,
    beyond: "The request is rejected.",
    source: ["broker/clients/lock_requests.ts", "MAX_QUEUES"],
  },
  {
    what: "Precomputed SQL filters per topic",
    value: 256,
    beyond: "Further filters still work, but are evaluated at pull time instead of when a message is stored.",
    source: ["broker/filter/consumer_filters.ts", "MAX_FILTERS_OF_TOPIC"],
  },
  {
    what: "Precomputed SQL filters in total",
    value: 10_000,
    beyond: "Further filters still work, but are evaluated at pull time instead of when a message is stored.",
    source: ["broker/filter/consumer_filters.ts", "MAX_FILTERS"],
  },
  {
    what: "Slaves that receive only changed consumer offsets",
    value: 8,
    beyond: "Slaves receive the whole table at each copy.",
    source: ["broker/replication/tables/offset_feed.ts", "MAX_READERS"],
  },
  {
    what: "MiB of all users and their rules, at about 100 bytes more than their text",
    value: 512,
    beyond: "The change is rejected.",
    source: ["access/users/users.ts", "MAX_TABLE_MIB"],
  },
  {
    what: "MiB of the rules of one user",
    value: 4,
    beyond: "The change is rejected.",
    source: ["access/users/users.ts", "MAX_USER_MIB"],
  },
  {
    what: "Users and topics with a quota of their own",
    value: 5000,
    beyond: "The change is rejected. A default covers any number.",
    source: ["broker/quotas/table.ts", "MAX_QUOTAS"],
  },
  {
    what: "Pulls and pops that wait for one rate of a quota",
    value: 16_384,
    beyond: "Further ones get `FLOW_CONTROL` at once.",
    source: ["broker/quotas/reads.ts", "MAX_WAITING"],
  },
];
