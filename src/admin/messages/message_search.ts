// SPDX-License-Identifier: Apache-2.0
/** Finds messages in a cluster by ID, key or queue offset. */
import { formatHost } from "../../base/net/hosts.ts";
import { describeError } from "../checks/sentences.ts";
import {
  type Broker,
  type BrokerChoice,
  brokersOf,
  Cluster,
  NoNameServerError,
  onlyBroker,
} from "../cluster.ts";
import { pull, viewMessage } from "../../requests/messages.ts";
import { oneTopic } from "../topics/topic_facts.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { parseOffsetMessageId } from "../../protocol/message/message_id.ts";
import { isLightName } from "../../protocol/topic_name.ts";

export type Found = readonly [broker: string, message: ReceivedMessage];

/** The default limit per broker. */
export const MAX_FOUND = 64;
const MAX_PORT = 65_535;

/**
 * Undefined if `id` is no offset message ID of a selected broker. The ID has the IP address of the member that
 * stored the message. That member may be registered by a host name, or be gone, so each set is a candidate.
 * @param topic Apache checks rights by it
 */
export async function messageByOffsetId(
  cluster: Cluster,
  id: string,
  topic?: string,
  choice: BrokerChoice = {},
): Promise<Found | undefined> {
  const place = parseOffsetMessageId(id);
  // Unique keys have the same length, and mostly no valid port.
  if (place === undefined || place.port < 1 || place.port > MAX_PORT) return undefined;
  const members = await cluster.brokers(choice);
  const onPort = members.filter(({ address }) => address.endsWith(`:${place.port}`));
  const isLikely = (broker: Broker) => onPort.some(({ name }) => name === broker.name);
  const readers = await cluster.readers(choice);
  const errors: [Broker, unknown][] = [];
  for (const broker of readers.toSorted((a, b) => Number(isLikely(b)) - Number(isLikely(a)))) {
    try {
      const message = await viewMessage(broker, topic, place.physicalOffset);
      const isMeant = message !== undefined && formatHost(message.storeHost) === formatHost(place);
      if (isMeant) return [broker.name, message];
    } catch (error) {
      // Another set has another message there, which the user may have no right to read.
      if (isLikely(broker)) errors.push([broker, error]);
    }
  }
  for (const [{ name: peer, address }, error] of errors) {
    cluster.fail({ peer, address, error: describeError(error) });
  }
  return undefined;
}

/** The route comes first, because a topic's configuration needs `Get`, and reading its messages only `Sub`. */
export async function brokersWith(cluster: Cluster, topic: string, choice: BrokerChoice): Promise<Broker[]> {
  const readers = await cluster.readers(choice);
  const route = await cluster.askNameServer((nameServer) => nameServer.topicRoute(topic)).catch((error) => {
    // A broker selected by address can be queried without a name server.
    if (!(error instanceof NoNameServerError)) throw error;
  });
  const listed = readers.filter(({ name }) =>
    route?.brokerDatas.some(({ brokerName }) => brokerName === name)
  );
  return listed.length > 0 ? listed : brokersOf((await oneTopic(cluster, topic, choice)).configs);
}

export interface SearchLimits {
  /** The limit for each broker. */
  readonly maxCount?: number | undefined;
  readonly fromMs?: number | undefined;
  readonly toMs?: number | undefined;
}

/** @throws Error if there is no such message, or `choice` leaves several brokers */
export async function messageAt(
  cluster: Cluster,
  { topic, queueId, offset }: { topic: string; queueId: number; offset: number },
  choice: BrokerChoice,
): Promise<Found> {
  const broker = onlyBroker(cluster, await brokersWith(cluster, topic, choice), topic);
  const pulled = await pull(broker, { topic, queueId, offset, maxCount: 1 });
  // A light queue points to records that carry the offsets of their own topics.
  const message = pulled.messages.find(({ queueOffset }) => queueOffset === offset || isLightName(topic));
  if (message === undefined) {
    const { minOffset, maxOffset } = pulled;
    throw new Error(
      `queue ${queueId} of ${topic} on ${broker.name} has no message at ${offset}; ` +
        (maxOffset > minOffset ? `it has ${minOffset} to ${maxOffset - 1}.` : "it is empty."),
    );
  }
  return [broker.name, message];
}
