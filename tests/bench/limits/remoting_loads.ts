// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { setTimeout } from "node:timers/promises";
import { subscriptionOf } from "../../../src/requests/subscription.ts";
import { encodeHeartbeat } from "../../../src/protocol/bodies/heartbeat.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { pullCommand, sendRequest } from "../../harness/requests.ts";
import { settled } from "../../harness/until.ts";
import { requestFrame } from "../../unit/remoting/raw_peer.ts";
import { type Load, type Target, times, written } from "./target.ts";

/** How long a load that the broker may hold up gets to fill its buffers. */
export const FILL_MS = 2000;

export async function storeLarge(target: Target, topic: string, count: number): Promise<void> {
  const send = sendRequest({ topic, body: Buffer.alloc(4_000_000, "x") });
  await target.ask(...times(count, () => send));
}

function frameWithHeader(text: string): Buffer {
  const frame = Buffer.concat([Buffer.alloc(8), Buffer.from(text)]);
  frame.writeInt32BE(frame.length - 4, 0);
  frame.writeInt32BE(frame.length - 8, 4);
  return frame;
}

function heartbeat(groupCount: number, expression: string) {
  const consumers = times(groupCount, (at) => ({
    groupName: `group_${at}`,
    consumeType: "CONSUME_PASSIVELY" as const,
    messageModel: "CLUSTERING" as const,
    consumeFromWhere: "CONSUME_FROM_LAST_OFFSET" as const,
    unitMode: false,
    subscriptionDataSet: [`topic_${at}`, `%RETRY%group_${at}`].map((topic) =>
      subscriptionOf(topic, expression, 1)
    ),
  }));
  const client = { clientId: "c", producerGroups: [], fingerprint: 0, withoutSubscriptions: false };
  return { code: RequestCode.HEART_BEAT, body: encodeHeartbeat({ ...client, consumers }) };
}

export const REMOTING_LOADS: Load[] = [
  {
    name: "headers",
    what: "four 16 MB headers, nested or with a million fields",
    async run(target) {
      const fields = `{"extFields":{${times(1_000_000, (at) => `"f${at}":""`).join()}}}`;
      for (const frame of [`{"remark":${"[".repeat(16_000_000)}`, fields].map(frameWithHeader)) {
        for (const peer of [await target.remoting(), await target.remoting()]) {
          peer.write(frame);
          await peer.answers(1);
        }
      }
    },
  },
  {
    name: "heartbeats",
    what: "a 16 MB heartbeat, and one of 4,096 new groups",
    async run(target) {
      const flood = { code: RequestCode.HEART_BEAT, body: Buffer.from(`[${"{},".repeat(5_000_000)}]`) };
      return `codes ${await target.ask(flood, heartbeat(4096, "paid || refunded"))}`;
    },
  },
  {
    name: "frames",
    what: "50 unfinished frames of 16 MB",
    async run(target) {
      const frame = requestFrame({ code: 10, body: Buffer.alloc(16_000_000) }).subarray(0, -1);
      times(50, () => target.socket("remoting").write(frame));
      await setTimeout(FILL_MS);
    },
  },
  {
    name: "small-frames",
    what: "3,000 unfinished frames of 64 KB",
    async run(target) {
      const frame = requestFrame({ code: 10, body: Buffer.alloc(64_000) }).subarray(0, -1);
      for (let round = 0; round < 30; round++) {
        await Promise.all(times(100, () => written(target.socket("remoting"), frame)));
      }
    },
  },
  {
    name: "held-pulls",
    what: "100,000 held pulls on one connection, woken by one message",
    async run(target) {
      await target.ask(sendRequest({ topic: "held" }));
      const header = { queueOffset: "1", sysFlag: "6", suspendTimeoutMillis: "60000", subscription: "*" };
      const pull = requestFrame(pullCommand({ topic: "held", group: "held", header }));
      const socket = target.socket("remoting").resume();
      socket.write(Buffer.concat(times(100_000, () => pull)));
      await setTimeout(FILL_MS);
      await target.ask(sendRequest({ topic: "held" }));
      await settled(() => socket.bytesRead, 500);
    },
  },
  {
    name: "unread-pulls",
    what: "40 connections that pull 4 MB messages and read nothing",
    async run(target) {
      await storeLarge(target, "unread", 16);
      const pulls = times(
        16,
        (at) =>
          requestFrame(pullCommand({ topic: "unread", group: "unread", header: { queueOffset: `${at}` } })),
      );
      times(40, () => target.socket("remoting").write(Buffer.concat(pulls)));
      await setTimeout(FILL_MS);
    },
  },
  {
    name: "large-sends",
    what: "30 connections that each send four 4 MB messages at once",
    async run(target) {
      const frame = requestFrame(sendRequest({ topic: "large", body: Buffer.alloc(4_000_000) }));
      const answers = await Promise.all(times(30, async () => {
        const peer = await target.remoting();
        times(4, () => peer.write(frame));
        return await peer.answers(4);
      }));
      return `${answers.flat().filter(({ code }) => code === 0).length} of 120 stored`;
    },
  },
  {
    name: "batch",
    what: "batches of 150,000 and of 50,000 messages",
    async run(target) {
      const message = Buffer.alloc(23);
      message.writeInt32BE(message.length, 0);
      message.writeInt32BE(1, 16);
      const batches = [150_000, 50_000].map((count) =>
        sendRequest({
          topic: "batch",
          body: Buffer.concat(times(count, () => message)),
          code: RequestCode.SEND_BATCH_MESSAGE,
          header: { batch: "true" },
        })
      );
      return `codes ${await target.ask(...batches)}`;
    },
  },
];
