// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { Http2Connection } from "../../../../src/grpc/http2/connection.ts";
import { encodeHeaders } from "../../../../src/grpc/http2/hpack_encoder.ts";
import type { Http2Limits } from "../../../../src/grpc/http2/limits.ts";
import type { RequestHead } from "../../../../src/grpc/http2/request_head.ts";
import type { Http2Stream, StreamListener } from "../../../../src/grpc/http2/stream.ts";

export const OK = encodeHeaders({ ":status": "200" });
export const GREETING = Buffer.from("echo: ");

/** Answers with `GREETING` and the request's body, and with its `x-` headers as trailers. */
export function echo(stream: Http2Stream, head: RequestHead): StreamListener {
  const chunks: Buffer[] = [GREETING];
  const own = head.fields.filter(({ name }) => name.startsWith("x-")).map(({ name, value }) => [name, value]);
  return {
    onData: (bytes, start, end) => chunks.push(bytes.subarray(start, end)),
    onAbort() {},
    onEnd() {
      stream.respond(OK);
      for (const chunk of chunks) stream.write(chunk);
      stream.end(own.length > 0 ? encodeHeaders(Object.fromEntries(own)) : undefined);
    },
  };
}

export async function startEchoServer(limits?: Partial<Http2Limits>, onStream = echo) {
  const connections: Http2Connection[] = [];
  const errors: Error[] = [];
  const server = createServer({ noDelay: true }, (socket) => {
    connections.push(
      new Http2Connection(socket, { onStream, onClose: (error) => error && errors.push(error) }, limits),
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    port: (server.address() as AddressInfo).port,
    connections,
    errors,
    async [Symbol.asyncDispose]() {
      for (const connection of connections) connection.destroy();
      await once(server.close(), "close");
    },
  };
}
