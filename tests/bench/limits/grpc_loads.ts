// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { setTimeout } from "node:timers/promises";
import { deflateSync } from "node:zlib";
import { Flag, FrameType } from "../../../src/grpc/http2/frames.ts";
import { encodeHeaders } from "../../../src/grpc/http2/hpack_encoder.ts";
import { SysFlag } from "../../../src/protocol/message/sys_flag.ts";
import { frame, message, METHODS, receiveRequest } from "../../unit/grpc/client.ts";
import { sendRequest } from "../../harness/requests.ts";
import { FILL_MS, storeLarge } from "./remoting_loads.ts";
import { type Load, MIB, type Target, times, written } from "./target.ts";

/** Creates the topic, and starts the groups at its end. */
async function startGroups(target: Target, topic: string, groups: readonly string[]): Promise<void> {
  await target.ask(sendRequest({ topic }));
  const client = target.grpc();
  await Promise.all(groups.map((group) => client.receive(topic, group)));
}

export const GRPC_LOADS: Load[] = [
  {
    name: "compressed",
    what: "a receive of 32 compressed bodies that expand to 20 MB each",
    async run(target) {
      await startGroups(target, "packed", ["packed"]);
      const body = deflateSync(Buffer.alloc(20_000_000));
      const send = sendRequest({ topic: "packed", body, header: { sysFlag: `${SysFlag.COMPRESSED}` } });
      await target.ask(...times(32, () => send));
      const call = target.grpc().open(METHODS.receiveMessage);
      call.write(receiveRequest("packed", "packed"));
      call.stream.end();
      return `status ${await call.ended}`;
    },
  },
  {
    name: "grpc-requests",
    what: "10 unfinished gRPC sends of 100 MB",
    async run(target) {
      const request = frame(new Uint8Array(100 * MIB)).subarray(0, -1);
      times(10, () => target.grpc().open(METHODS.sendMessage).stream.write(request));
      await setTimeout(FILL_MS);
    },
  },
  {
    name: "grpc-send",
    what: "one gRPC send of 30 messages of 4 MB, and one of 6",
    async run(target) {
      await target.ask(sendRequest({ topic: "bulk" }));
      const one = message("bulk", "x".repeat(4_000_000));
      const outcomes = [];
      for (const count of [30, 6]) {
        const call = target.grpc().open(METHODS.sendMessage);
        call.write({ messages: times(count, () => one) });
        call.stream.end();
        outcomes.push((await call.ended).split(" ")[0]);
      }
      return `statuses ${outcomes}`;
    },
  },
  {
    name: "unread-receives",
    what: "20 gRPC connections that receive 4 MB messages and read nothing",
    async run(target) {
      const groups = times(20, (at) => `unread_${at}`);
      await startGroups(target, "unreceived", groups);
      await storeLarge(target, "unreceived", 16);
      for (const group of groups) {
        const client = target.grpc();
        for (const call of times(16, () => client.open(METHODS.receiveMessage))) {
          call.write(receiveRequest("unreceived", group));
          call.stream.pause().end();
        }
      }
      await setTimeout(FILL_MS);
    },
  },
  {
    name: "streams",
    what: "100,000 gRPC calls on 10 connections that never send their request",
    async run(target) {
      const path = "/apache.rocketmq.v2.MessagingService/SendMessage";
      const fields = {
        ":method": "POST",
        ":scheme": "http",
        ":path": path,
        "content-type": "application/grpc",
      };
      const block = encodeHeaders({ ...fields, padding: "x".repeat(1000) });
      const headers = times(
        10_000,
        (at) => http2Frame(FrameType.HEADERS, Flag.END_HEADERS, 2 * at + 1, block),
      );
      const bytes = Buffer.concat([
        PREFACE,
        http2Frame(FrameType.SETTINGS, 0, 0, Buffer.alloc(0)),
        ...headers,
      ]);
      await Promise.all(times(10, () => written(target.socket("grpc").resume(), bytes)));
      await setTimeout(FILL_MS);
    },
  },
];

const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");

function http2Frame(type: number, flags: number, streamId: number, payload: Uint8Array): Buffer {
  const head = Buffer.of(0, payload.length >> 8, payload.length, type, flags, 0, 0, 0, 0);
  head.writeUInt32BE(streamId, 5);
  return Buffer.concat([head, payload]);
}
