// SPDX-License-Identifier: Apache-2.0
import type { AdminPeer } from "../../client/admin/ask.ts";
import { putTopic } from "../../client/admin/topics.ts";
import { refusal } from "../../client/answer.ts";
import { DEFAULT_TOPIC, topicConfig } from "../../protocol/bodies/topic_config.ts";
import { encodeSendV2 } from "../../protocol/headers/send.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { TEMPORARY_TOPIC } from "./names.ts";

const NO_SUCH_QUEUE = 0x7fffffff;

/**
 * Creates a topic as a producer does, so the master's settings and its limit on topics apply, and an existing
 * topic stays as it is. The send stores nothing: a master creates the topic first, and then rejects the queue.
 * @returns false if the master does not create it @throws ResponseError, RemotingIoError
 */
export async function createTopic(master: AdminPeer, topic: string, queueCount: number): Promise<boolean> {
  if (topic === TEMPORARY_TOPIC) {
    await putTopic(master, topicConfig(topic, { readQueueNums: 1, writeQueueNums: 1 }));
    return true;
  }
  const fields = encodeSendV2({
    producerGroup: "JMS",
    topic,
    defaultTopic: DEFAULT_TOPIC,
    defaultTopicQueueNums: queueCount,
    queueId: NO_SUCH_QUEUE,
    sysFlag: 0,
    bornTimestamp: 0,
    flag: 0,
    properties: "",
    reconsumeTimes: 0,
    unitMode: false,
    maxReconsumeTimes: undefined,
    batch: false,
  });
  const request = { code: RequestCode.SEND_MESSAGE_V2, fields, body: Uint8Array.of(0) };
  const response = await master.peer.request(request, master.timeoutMs);
  if (response.code === ResponseCode.TOPIC_NOT_EXIST) return false;
  // Apache 4.9 has another code for it than later versions.
  if (response.remark?.includes(`queueId[${NO_SUCH_QUEUE}]`)) return true;
  throw refusal(response);
}
