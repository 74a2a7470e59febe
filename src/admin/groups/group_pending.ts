// SPDX-License-Identifier: Apache-2.0
/** The messages that a group has popped and not acknowledged. */
import { decodePendingMessages, pendingMessagesRequest } from "../../protocol/bodies/pending_messages.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { type AdminPeer, askFor } from "../../requests/ask.ts";
import { type BrokerChoice, brokersOf, type Cluster } from "../cluster.ts";
import { oneGroup } from "./group_facts.ts";
import { jmsHolders } from "./jms_holders.ts";
import { byName } from "../names.ts";

/** @returns the number of all, and up to `maxCount` of them in the order of their queues */
export async function groupPending(
  cluster: Cluster,
  group: string,
  choice: BrokerChoice & { topic?: string | undefined },
  maxCount: number,
) {
  const { configs } = await oneGroup(cluster, group, choice);
  const fields = pendingMessagesRequest.encode({ consumerGroup: group, topic: choice.topic, maxCount });
  const ask = async (broker: AdminPeer) => {
    const unsupported = ResponseCode.REQUEST_CODE_NOT_SUPPORTED;
    const response = await askFor(broker, unsupported, RequestCode.LIST_PENDING_MESSAGES, fields);
    if (response === undefined) {
      throw new Error("Apache and older versions of rmq can't list pending messages");
    }
    return decodePendingMessages(response.body);
  };
  const answers = await cluster.each(brokersOf(configs), ask);
  const messages = answers
    .flatMap(([broker, answer]) => answer.messages.map((message) => ({ ...message, broker: broker.name })))
    .sort((a, b) => byName(a.topic, b.topic) || byName(a.broker, b.broker) || a.queueId - b.queueId);
  const listed = messages.slice(0, maxCount);
  const clients = await jmsHolders(await cluster.readers(choice), group, listed);
  return {
    count: answers.reduce((sum, [, { count }]) => sum + count, 0),
    messages: listed.map((message, index) => ({ ...message, client: clients[index] })),
  };
}
