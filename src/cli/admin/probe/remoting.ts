// SPDX-License-Identifier: Apache-2.0
import { pull } from "../../../requests/messages.ts";
import { Producer } from "../../../client/producer.ts";
import { PROBE_TOPIC } from "../../../protocol/topic_name.ts";
import type { Target } from "./target.ts";

const POLL_MS = 500;

export async function probe({ cluster, broker, token, ended }: Target): Promise<number> {
  const producer = new Producer({ ...cluster.producerOptions, retries: 0 });
  ended.addEventListener("abort", () => void producer.stop({ signal: ended }));
  const startMs = performance.now();
  const message = { topic: PROBE_TOPIC, body: token, tags: token, brokerName: broker.name };
  const { status, queueId, queueOffset: offset } = await producer.send(message);
  if (status !== "SEND_OK") throw new Error(`the send ended with ${status}`);
  while (true) {
    ended.throwIfAborted();
    const from = { topic: PROBE_TOPIC, queueId, offset, maxCount: 1, tags: token, suspendMs: POLL_MS };
    if ((await pull(broker, from)).messages.length > 0) return performance.now() - startMs;
  }
}
