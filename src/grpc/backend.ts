// SPDX-License-Identifier: Apache-2.0
/** What the gRPC server serves: the broker that it is part of, or a whole cluster behind `rmq proxy`. */
import type { Operations } from "../broker/operations.ts";
import type { MessageRecord } from "../protocol/message/record.ts";

/** The operations on the queues of one broker. */
export interface Queues
  extends Pick<Operations, "pop" | "popLite" | "ack" | "mergedAck" | "changeInvisibleTime" | "sendBack"> {
  readonly brokerName: string;
  messageAt(physicalOffset: number): MessageRecord | undefined | Promise<MessageRecord | undefined>;
}

type Shared = Pick<
  Operations,
  | "settings"
  | "clock"
  | "storeHost"
  | "grpc"
  | "acceptCounts"
  | "access"
  | "topics"
  | "groups"
  | "published"
  | "route"
  | "askBroker"
  | "isReady"
  | "subscription"
  | "heartbeat"
  | "fastSend"
>;

export interface Backend extends Shared {
  /** Undefined in a proxy. */
  readonly local: Operations | undefined;
  /** Fetches what `topics` and `groups` must know of these names. Undefined if there is nothing to wait for. */
  load(topic: string, group?: string): Promise<void> | undefined;
  /** Where to receive a loaded topic's messages: from the broker that the client names, if possible. */
  queuesFor(topic: string, wantedBrokerName: string): Queues;
  /** Undefined if the named broker is not served here. */
  queuesOf(topic: string, brokerName: string): Queues | undefined;
}

export function brokerBackend(local: Operations): Backend {
  const queues: Queues = { ...local, brokerName: local.settings().brokerName };
  return {
    ...local,
    local,
    load: () => undefined,
    queuesFor: () => queues,
    queuesOf: (_topic, brokerName) => brokerName === queues.brokerName ? queues : undefined,
  };
}
