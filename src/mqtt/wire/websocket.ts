// SPDX-License-Identifier: Apache-2.0
/**
 * The server side of WebSocket (RFC 6455) as a byte stream, which is all that MQTT needs. It works on a socket
 * that is already accepted, so it shares the port, TLS and the PROXY header with plain MQTT.
 */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { isLoopback, withoutBrackets } from "../../base/net/hosts.ts";
import { NO_BYTES } from "./framer.ts";
import { malformed, MqttError } from "./reasons.ts";

const KEY_SUFFIX = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
const MAX_REQUEST_BYTES = 16 << 10;
const MAX_CONTROL_BYTES = 125;
const SUBPROTOCOLS = ["mqtt", "mqttv3.1"];
const FINAL = 0x80;
const MASKED = 0x80;
const Opcode = { CONTINUATION: 0, BINARY: 2, CLOSE: 8, PING: 9, PONG: 10 } as const;
/** A close frame with the status 1000, a normal closure. */
const CLOSE_FRAME = Buffer.of(FINAL | Opcode.CLOSE, 2, 0x03, 0xe8);

/** No MQTT packet that a client may send first begins like `GET`. */
export function startsWebSocket(first: Buffer): boolean {
  return first[0] === 0x47;
}

export function binaryFrameHeader(length: number): Buffer {
  if (length <= MAX_CONTROL_BYTES) return Buffer.of(FINAL | Opcode.BINARY, length);
  if (length <= 0xffff) return Buffer.of(FINAL | Opcode.BINARY, 126, length >> 8, length & 0xff);
  const header = Buffer.of(FINAL | Opcode.BINARY, 127, 0, 0, 0, 0, 0, 0, 0, 0);
  header.writeUInt32BE(length, 6);
  return header;
}

export class WebSocketStream {
  /** Whether the handshake has succeeded. */
  isOpen = false;
  /** Whether the peer has sent its close frame. */
  hasEnded = false;
  readonly #output: { writeUnframed(bytes: Buffer): void };
  readonly #allowedOrigins: readonly string[];
  /** An incomplete request, frame header or control frame. */
  #held = NO_BYTES;
  /** The unread bytes of the current data frame. */
  #leftBytes = 0;
  readonly #mask = [0, 0, 0, 0];
  #maskAt = 0;
  /** Only the last ping of a chunk is answered, as RFC 6455 allows: each write costs memory until it is read. */
  #ping: Buffer | undefined;

  constructor(output: { writeUnframed(bytes: Buffer): void }, allowedOrigins: readonly string[]) {
    this.#output = output;
    this.#allowedOrigins = allowedOrigins;
  }

  /** The payload in `chunk`, which is overwritten. @throws MqttError */
  read(chunk: Buffer): Buffer {
    const bytes = this.#held.length === 0 ? chunk : Buffer.concat([this.#held, chunk]);
    let at = this.isOpen ? 0 : this.#handshake(bytes);
    let filled = 0;
    while (this.isOpen && !this.hasEnded && at < bytes.length) {
      if (this.#leftBytes === 0) {
        const next = this.#readHeader(bytes, at);
        if (next === at) break;
        at = next;
      }
      const count = Math.min(this.#leftBytes, bytes.length - at);
      this.#unmask(bytes, at, count, filled);
      this.#leftBytes -= count;
      at += count;
      filled += count;
    }
    if (this.#ping !== undefined) {
      this.#output.writeUnframed(Buffer.of(FINAL | Opcode.PONG, this.#ping.length, ...this.#ping));
    }
    this.#ping = undefined;
    this.#held = this.hasEnded || at === bytes.length ? NO_BYTES : Buffer.from(bytes.subarray(at));
    return bytes.subarray(0, filled);
  }

  close(): void {
    if (this.isOpen) this.#output.writeUnframed(CLOSE_FRAME);
  }

  #unmask(bytes: Buffer, from: number, count: number, to: number): void {
    const mask = this.#mask;
    let maskAt = this.#maskAt;
    for (let index = 0; index < count; index++) bytes[to + index] = bytes[from + index] ^ mask[maskAt++ & 3];
    this.#maskAt = maskAt & 3;
  }

  /** Reads the header of a data frame, or a whole control frame. @returns its end, or `at` if it is incomplete */
  #readHeader(bytes: Buffer, at: number): number {
    if (bytes.length - at < 2) return at;
    // The opcode includes the reserved bits, which must be 0.
    const opcode = bytes[at] & ~FINAL;
    const short = bytes[at + 1] & ~MASKED;
    const isData = opcode === Opcode.BINARY || opcode === Opcode.CONTINUATION;
    const isControl = opcode >= Opcode.CLOSE && opcode <= Opcode.PONG && bytes[at] >= FINAL &&
      short <= MAX_CONTROL_BYTES;
    if (bytes[at + 1] < MASKED || !(isData || isControl)) {
      throw malformed("a WebSocket frame is not masked, or neither binary nor a control frame");
    }
    const end = at + (short === 127 ? 14 : short === 126 ? 8 : 6);
    if (bytes.length < (isData ? end : end + short)) return at;
    for (let index = 0; index < 4; index++) this.#mask[index] = bytes[end - 4 + index];
    this.#maskAt = 0;
    if (isData) {
      this.#leftBytes = short < 126
        ? short
        : short === 126
        ? bytes.readUInt16BE(at + 2)
        : Number(bytes.readBigUInt64BE(at + 2));
      return end;
    }
    this.hasEnded = opcode === Opcode.CLOSE;
    if (opcode === Opcode.PING) {
      this.#unmask(bytes, end, short, end);
      this.#ping = Buffer.from(bytes.subarray(end, end + short));
    }
    return end + short;
  }

  /** @returns the end of the request, or 0 if it is incomplete */
  #handshake(bytes: Buffer): number {
    const end = bytes.subarray(0, MAX_REQUEST_BYTES).indexOf("\r\n\r\n");
    if (end < 0 && bytes.length < MAX_REQUEST_BYTES) return 0;
    if (end < 0) {
      throw this.#refuse("431 Request Header Fields Too Large", "the WebSocket request is too long");
    }
    const lines = bytes.toString("latin1", 0, end).split("\r\n").slice(1);
    const header = (name: string) =>
      lines.filter((line) => line.toLowerCase().startsWith(`${name}:`))
        .map((line) => line.slice(name.length + 1).trim()).join(",");
    const key = header("sec-websocket-key");
    if (
      header("upgrade").toLowerCase() !== "websocket" || header("sec-websocket-version") !== "13" ||
      key === ""
    ) {
      throw this.#refuse(
        "400 Bad Request",
        "this port serves MQTT, also over WebSocket version 13, but no web pages",
      );
    }
    const protocol = header("sec-websocket-protocol").split(",").map((name) => name.trim())
      .find((name) => SUBPROTOCOLS.includes(name));
    if (protocol === undefined) {
      throw this.#refuse("400 Bad Request", 'the WebSocket subprotocol must be "mqtt"');
    }
    if (!this.#allows(header("origin"), header("host"))) {
      throw this.#refuse("403 Forbidden", "the origin of the web page is not listed in mqttWebSocketOrigins");
    }
    const accept = createHash("sha1").update(key + KEY_SUFFIX, "latin1").digest("base64");
    this.#respond("101 Switching Protocols", [
      "Upgrade: websocket",
      "Connection: Upgrade",
      `Sec-WebSocket-Accept: ${accept}`,
      `Sec-WebSocket-Protocol: ${protocol}`,
    ]);
    this.isOpen = true;
    return end + 4;
  }

  /** Browsers let any page open a WebSocket. Other clients send no origin, or the server's own address. */
  #allows(origin: string, host: string): boolean {
    if (origin === "" || this.#allowedOrigins.some((allowed) => allowed === "*" || allowed === origin)) {
      return true;
    }
    const [from, own] = [origin, `http://${host}`].map((url) =>
      URL.canParse(url) ? new URL(url).hostname : ""
    );
    return from !== "" && (from === own || isLoopback(withoutBrackets(from)));
  }

  #refuse(status: string, problem: string): MqttError {
    const headers = [
      "Connection: close",
      "Content-Type: text/plain",
      `Content-Length: ${problem.length + 1}`,
    ];
    this.#respond(status, headers, `${problem}\n`);
    return new MqttError(status.startsWith("403") ? "not_authorized" : "protocol_error", problem);
  }

  #respond(status: string, headers: readonly string[], body = ""): void {
    this.#output.writeUnframed(Buffer.from(`HTTP/1.1 ${status}\r\n${headers.join("\r\n")}\r\n\r\n${body}`));
  }
}
