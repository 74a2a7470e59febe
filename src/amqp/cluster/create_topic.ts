// SPDX-License-Identifier: Apache-2.0
import type { AdminPeer } from "../../requests/ask.ts";
import { autoCreateTopic } from "../../requests/auto_create.ts";
import { putTopic } from "../../requests/topics.ts";
import { topicConfig } from "../../protocol/bodies/topic_config.ts";
import { TEMPORARY_TOPIC } from "./names.ts";

/** Like `autoCreateTopic`. The topic of temporary destinations is always created. */
export async function createTopic(master: AdminPeer, topic: string, queueCount: number): Promise<boolean> {
  if (topic !== TEMPORARY_TOPIC) {
    return await autoCreateTopic(master, { topic, queueCount, messageType: undefined });
  }
  await putTopic(master, topicConfig(topic, { readQueueNums: 1, writeQueueNums: 1 }));
  return true;
}
