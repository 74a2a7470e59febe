// SPDX-License-Identifier: Apache-2.0
/** A minimal gRPC client. It sends the metadata of the Java client and does not decode response headers. */
import { Buffer } from "node:buffer";
import { createHmac, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { ChurnMap } from "../../../src/base/collections/churn_map.ts";
import { type FrameSink, FrameSplitter, NO_PREFACE } from "../../../src/grpc/http2/frame_splitter.ts";
import { FrameWriter, NO_PAYLOAD } from "../../../src/grpc/http2/frame_writer.ts";
import { Flag, FrameType, PREFACE, Setting } from "../../../src/grpc/http2/frames.ts";
import { encodeHeaders } from "../../../src/grpc/http2/hpack_encoder.ts";
import { STATIC_FIELDS } from "../../../src/grpc/http2/hpack_table.ts";
import { encodeSettings } from "../../../src/grpc/http2/settings.ts";

const WINDOW_BYTES = 16 << 20;
const HPACK_INDEXED = 0x80;
const HPACK_ADDED_LITERAL = 0x40;
const NO_BODY = Buffer.alloc(0);
const DATE_TIME = "20260101T000000Z";

/** For a server with TLS and access control. */
export interface ChannelAccess {
  readonly caFile: string;
  /** At most eight characters, so that the length of the authorization fits one byte. */
  readonly username: string;
  readonly password: string;
}

function authorizationOf({ username, password }: ChannelAccess): string {
  const signature = createHmac("sha1", password).update(DATE_TIME).digest("hex");
  return `MQv2-HMAC-SHA1 Credential=${username}//Rocketmq, SignedHeaders=x-mq-date-time, Signature=${signature}`;
}

/** Gets the response with its length prefixes. It is empty if the call failed. */
export type OnResponse = (body: Buffer) => void;

interface Call {
  readonly onResponse: OnResponse;
  readonly staysOpen: boolean;
  readonly chunks: Buffer[];
}

/** Requests must fit one frame, and those in flight the server's window: the channel does not wait for it. */
export class Channel implements FrameSink {
  /** Rejects when the connection ends before `close`, or a callback throws. */
  readonly failed: Promise<never>;
  readonly #socket: Socket;
  readonly #writer: FrameWriter;
  readonly #calls = new ChurnMap<number, Call>();
  readonly #clientId: string;
  readonly #authorization: string | undefined;
  /** HPACK's dynamic table, newest first. It never fills. */
  readonly #table: string[] = [];
  readonly #blocks = new Map<string, Buffer>();
  #nextId = 1;
  #consumedBytes = 0;

  constructor(port: number, clientId: string, access?: ChannelAccess) {
    this.#clientId = clientId;
    this.#authorization = access && authorizationOf(access);
    const place = { port, host: "127.0.0.1" };
    const socket = access === undefined
      ? connect(place)
      : connectTls({ ...place, ca: readFileSync(access.caFile), ALPNProtocols: ["h2"] });
    this.#socket = socket.setNoDelay(true);
    socket.write(PREFACE);
    this.#writer = new FrameWriter(socket, { onSent() {} });
    this.#writer.frame(FrameType.SETTINGS, 0, 0, encodeSettings([Setting.INITIAL_WINDOW_SIZE, WINDOW_BYTES]));
    this.#writer.windowUpdate(0, WINDOW_BYTES);
    const splitter = new FrameSplitter(this, NO_PREFACE);
    this.failed = new Promise((_, reject) => {
      socket.on("error", reject).on("end", () => reject(new Error("the server closed the connection")));
      socket.on("data", (chunk: Buffer) => {
        try {
          splitter.push(chunk);
          this.#writer.flush();
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /** A Telemetry call stays open, and `onResponse` gets each of its frames. */
  call(method: string, request: Uint8Array, onResponse: OnResponse): void {
    const id = this.#nextId;
    const staysOpen = method === "Telemetry";
    this.#nextId += 2;
    this.#calls.set(id, { onResponse, staysOpen, chunks: [] });
    this.#writer.headers(id, this.#blocks.get(method) ?? this.#encodeHead(method), 0);
    this.#writer.frame(FrameType.DATA, staysOpen ? 0 : Flag.END_STREAM, id, request);
  }

  ask(method: string, request: Uint8Array): Promise<Buffer> {
    return Promise.race([new Promise<Buffer>((resolve) => this.call(method, request, resolve)), this.failed]);
  }

  close(): void {
    this.#socket.destroy();
  }

  onFrame(type: number, flags: number, id: number, bytes: Buffer, start: number, end: number): void {
    if (type === FrameType.DATA) this.#onData(id, bytes.subarray(start, end));
    else if (type === FrameType.RST_STREAM || type === FrameType.HEADERS && flags & Flag.END_STREAM) {
      this.#onEnd(id);
    } else if (type === FrameType.GOAWAY) throw new Error(`GOAWAY ${bytes.toString("utf8", start + 8, end)}`);
    else if (flags & Flag.ACK) return;
    else if (type === FrameType.SETTINGS) this.#writer.frame(type, Flag.ACK, 0, NO_PAYLOAD);
    else if (type === FrameType.PING) this.#writer.frame(type, Flag.ACK, 0, bytes.subarray(start, end));
  }

  #onData(id: number, chunk: Buffer): void {
    if ((this.#consumedBytes += chunk.length) > WINDOW_BYTES / 2) {
      this.#writer.windowUpdate(0, this.#consumedBytes);
      this.#consumedBytes = 0;
    }
    const call = this.#calls.get(id)!;
    if (call.staysOpen) call.onResponse(chunk);
    else call.chunks.push(chunk);
  }

  #onEnd(id: number): void {
    const call = this.#calls.get(id);
    this.#calls.delete(id);
    call?.onResponse(call.chunks.length > 1 ? Buffer.concat(call.chunks) : call.chunks[0] ?? NO_BODY);
  }

  /** Headers that differ in each call of a real client are literals, which the server decodes every time. */
  #encodeHead(method: string): Buffer {
    const tableLength = this.#table.length;
    const indexed = Object.entries({
      ":authority": "127.0.0.1",
      ":path": `/apache.rocketmq.v2.MessagingService/${method}`,
      ":method": "POST",
      ":scheme": "http",
      "content-type": "application/grpc",
      "te": "trailers",
      "user-agent": "grpc-java-netty/1.50.0",
      "x-mq-language": "JAVA",
      "x-mq-protocol": "v2",
      "x-mq-client-version": "5.0.8",
      "x-mq-date-time": DATE_TIME,
      "x-mq-client-id": this.#clientId,
      "x-mq-namespace": "",
      "grpc-accept-encoding": "gzip",
      ...this.#authorization && { authorization: this.#authorization },
    }).map(([name, value]) => this.#encodeIndexed(name, value));
    const timeout = method === "Telemetry" ? "31535999M" : "29998407u";
    const block = Buffer.concat([
      ...indexed,
      encodeHeaders({ "x-mq-request-id": randomUUID(), "grpc-timeout": timeout }),
    ]);
    if (this.#table.length === tableLength) this.#blocks.set(method, block);
    else this.#blocks.clear();
    return block;
  }

  #encodeIndexed(name: string, value: string): Buffer {
    const literal = String.fromCharCode(HPACK_ADDED_LITERAL, name.length) + name +
      String.fromCharCode(value.length) + value;
    const age = this.#table.indexOf(literal);
    if (age >= 0) return Buffer.of(HPACK_INDEXED | STATIC_FIELDS.length + 1 + age);
    this.#table.unshift(literal);
    return Buffer.from(literal, "latin1");
  }
}
