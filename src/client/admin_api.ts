// SPDX-License-Identifier: Apache-2.0
import { topicConfig } from "../protocol/bodies/topic_config.ts";
import { viewMessageRequest } from "../protocol/headers/query.ts";
import { parseOffsetMessageId } from "../protocol/message/message_id.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { RemotingClient } from "../remoting/client.ts";
import { type AdminPeer, adminPeer, ask } from "../requests/ask.ts";
import { brokerConfig, runtimeInfo, updateBrokerConfig } from "../requests/brokers.ts";
import { ALL_TIME, findMessages } from "../requests/messages.ts";
import { maxOffset, minOffset, offsetByTime } from "../requests/offsets.ts";
import { deleteTopic, putTopic } from "../requests/topics.ts";
import { messagesOf, type ReceivedMessage } from "../requests/received_message.ts";

const TIMEOUT_MS = 5000;

/**
 * The most common admin requests to one broker. Every call can reject with ResponseError (the broker's code
 * and remark) or RemotingIoError.
 */
export class AdminApi {
  #client: RemotingClient;
  #ownsClient: boolean;
  #broker: AdminPeer;
  readonly address: string;

  /**
   * @param address `host:port` of the broker
   * @param client a shared client; by default one is created, and closed by `close`
   */
  constructor(address: string, client?: RemotingClient) {
    this.address = address;
    this.#ownsClient = client === undefined;
    this.#client = client ?? new RemotingClient();
    this.#broker = adminPeer(this.#client, address, TIMEOUT_MS);
  }

  /** Creates or updates a topic. @param attributes changes, such as `+queue.type` → `BatchCQ` */
  createTopic(
    topicName: string,
    queueCount = 8,
    perm = 6,
    attributes?: ReadonlyMap<string, string>,
  ): Promise<void> {
    const config = topicConfig(topicName, { readQueueNums: queueCount, writeQueueNums: queueCount, perm });
    return putTopic(this.#broker, config, attributes);
  }

  /** Deletes a topic on this broker. Also call `NameServerApi.deleteTopic` to remove its route. */
  deleteTopic(topic: string): Promise<void> {
    return deleteTopic(this.#broker, topic);
  }

  minOffset(topic: string, queueId: number): Promise<number> {
    return minOffset(this.#broker, topic, queueId);
  }

  /** Offset of the next message. */
  maxOffset(topic: string, queueId: number): Promise<number> {
    return maxOffset(this.#broker, topic, queueId);
  }

  /** Offset of the first message stored at or after a time. */
  offsetByTime(topic: string, queueId: number, timestamp: number): Promise<number> {
    return offsetByTime(this.#broker, topic, queueId, timestamp);
  }

  /** Reads a message from this broker, whichever broker the offset message ID names. */
  async viewMessage(offsetMessageId: string): Promise<ReceivedMessage> {
    const offset = parseOffsetMessageId(offsetMessageId)?.physicalOffset;
    if (offset === undefined) throw new Error(`invalid offset message ID: ${offsetMessageId}`);
    const fields = viewMessageRequest.encode({
      offset,
      topic: undefined,
      evenIfExpired: undefined,
      onlyIfQueued: undefined,
    });
    return messagesOf((await ask(this.#broker, RequestCode.VIEW_MESSAGE_BY_ID, fields)).body!)[0];
  }

  /** Finds up to 64 messages by key or unique key. */
  queryByKey(
    topic: string,
    key: string,
    { isUniqueKey = false }: { isUniqueKey?: boolean } = {},
  ): Promise<ReceivedMessage[]> {
    return findMessages(this.#broker, { topic, key, isUniqueKey, maxCount: 64, ...ALL_TIME });
  }

  /** The broker's configuration as `key=value` lines. */
  config(): Promise<string> {
    return brokerConfig(this.#broker);
  }

  /** Applies `key=value` lines. @returns the broker's remark, such as that a key needs a restart */
  updateConfig(text: string): Promise<string | undefined> {
    return updateBrokerConfig(this.#broker, text);
  }

  runtimeInfo(): Promise<ReadonlyMap<string, string>> {
    return runtimeInfo(this.#broker);
  }

  close(): void {
    if (this.#ownsClient) this.#client.close();
  }
}
