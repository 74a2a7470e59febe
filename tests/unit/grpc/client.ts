// SPDX-License-Identifier: Apache-2.0
/** A gRPC client on `node:http2` and the generated codec, so it shares no wire code with the hot paths. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createHmac, randomUUID } from "node:crypto";
import { type ClientHttp2Session, connect, constants } from "node:http2";
import { create, type DescMethod, fromBinary, toBinary } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { ClientType, Code } from "../../../src/grpc/generated/definition_pb.ts";
import { MessagingService } from "../../../src/grpc/generated/service_pb.ts";
import { until } from "../../harness/until.ts";

export const METHODS = MessagingService.method;

export function frame(message: Uint8Array): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(5), message]);
  bytes.writeUInt32BE(message.length, 1);
  return bytes;
}

export const bodyOf = (message: { body: Uint8Array }) => Buffer.from(message.body).toString();

export class TestClient {
  readonly #session: ClientHttp2Session;
  readonly headers: Record<string, string> = { "x-mq-client-id": randomUUID(), "x-mq-language": "RUST" };

  constructor(url: string) {
    this.#session = connect(url, { rejectUnauthorized: false }).on("error", () => {});
  }

  open(method: DescMethod) {
    const path = `/${method.parent.typeName}/${method.name}`;
    const stream = this.#session.request({
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      ...this.headers,
    });
    const responses: unknown[] = [];
    const fields: Record<string, string> = {};
    let rest = Buffer.alloc(0);
    const chunks: Buffer[] = [];
    let chunkBytes = 0;
    stream.on("data", (chunk: Buffer) => {
      chunks.push(chunk);
      chunkBytes += chunk.length;
      // Joining every chunk of a large message would take quadratic time.
      if (rest.length >= 5 && rest.length + chunkBytes < 5 + rest.readUInt32BE(1)) return;
      rest = Buffer.concat([rest, ...chunks.splice(0)]);
      chunkBytes = 0;
      for (
        let end;
        rest.length >= 5 && rest.length >= (end = 5 + rest.readUInt32BE(1));
        rest = rest.subarray(end)
      ) {
        responses.push(fromBinary(method.output, rest.subarray(5, end)));
      }
    });
    for (const event of ["response", "trailers"]) stream.on(event, (more) => Object.assign(fields, more));
    return {
      stream,
      responses,
      /** The gRPC status and message, such as `12 not supported`. */
      ended: new Promise<string>((resolve) => {
        const end = () =>
          resolve(`${fields["grpc-status"] ?? "none"} ${fields["grpc-message"] ?? ""}`.trim());
        stream.on("error", () => {}).on("close", end).on("end", () => "grpc-status" in fields && end());
      }),
      write: (request: object) =>
        stream.write(frame(toBinary(method.input, create(method.input, request as never)))),
      cancel: () => stream.close(constants.NGHTTP2_CANCEL),
    };
  }

  async stream(method: DescMethod, request: object): Promise<unknown[]> {
    const call = this.open(method);
    call.write(request);
    call.stream.end();
    if (await call.ended !== "0") throw new Error(`gRPC status ${await call.ended}`);
    return call.responses;
  }

  async call(method: keyof typeof METHODS, request: object): Promise<unknown> {
    return (await this.stream(METHODS[method], request))[0];
  }

  /** The name of the response's status code. */
  async code(method: keyof typeof METHODS, request: object): Promise<string> {
    const response = await this.call(method, request);
    return Code[(response.status ?? response.content.value).code];
  }

  /** @returns the result entry */
  async send(topic: string, body: string, system = {}, more = {}): Promise<unknown> {
    const { status, entries } = await this.call("sendMessage", {
      messages: [message(topic, body, system, more)],
    });
    assert.equal(status.message, "OK");
    return entries[0];
  }

  async receive(topic: string, group: string, more = {}): Promise<unknown[]> {
    const [first, ...rest] = await this.stream(METHODS.receiveMessage, receiveRequest(topic, group, more));
    assert.match(first.content.value.message, /^(OK|no new message)$/);
    assert.equal(rest.pop().content.case, "deliveryTimestamp");
    return rest.map(({ content }) => content.value);
  }

  /** Waits for at least one message. */
  async next(topic: string, group: string, more = {}): Promise<unknown[]> {
    const messages = await this.receive(topic, group, {
      longPollingTimeout: durationFromMs(20_000),
      ...more,
    });
    assert.notEqual(messages.length, 0);
    return messages;
  }

  ack(group: string, received: unknown): Promise<string> {
    const { receiptHandle, ...names } = leaseOf(group, received);
    return this.code("ackMessage", { ...names, entries: [{ receiptHandle }] });
  }

  /** Opens a telemetry stream as a push consumer or, without a group, as a producer. */
  async join(name: string, group?: string, clientType = ClientType.PUSH_CONSUMER) {
    const call = this.open(METHODS.telemetry);
    const value = group === undefined
      ? { clientType: ClientType.PRODUCER, pubSub: { case: "publishing", value: { topics: [{ name }] } } }
      : {
        clientType,
        pubSub: {
          case: "subscription",
          value: { group: { name: group }, subscriptions: [{ topic: { name } }] },
        },
      };
    call.write({ command: { case: "settings", value } });
    await until(() => call.responses.length > 0);
    return call;
  }

  close(): void {
    this.#session.destroy();
  }
}

export function sign<T extends Pick<TestClient, "headers">>(client: T, user: string, password: string): T {
  const date = client.headers["x-mq-date-time"] = "20260101T000000Z";
  const signature = createHmac("sha1", password).update(date).digest("hex");
  client.headers.authorization =
    `MQv2-HMAC-SHA1 Credential=${user}//Rocketmq, SignedHeaders=x-mq-date-time, Signature=${signature}`;
  return client;
}

export function message(name: string, body: string, system = {}, more = {}) {
  return {
    topic: { name },
    body: Buffer.from(body),
    systemProperties: { messageId: randomUUID(), ...system },
    ...more,
  };
}

export function receiveRequest(name: string, group: string, more = {}) {
  return {
    group: { name: group },
    messageQueue: { topic: { name } },
    batchSize: 32,
    invisibleDuration: durationFromMs(600_000),
    longPollingTimeout: durationFromMs(0),
    ...more,
  };
}

export function leaseOf(name: string, { topic, systemProperties }: unknown) {
  return { group: { name }, topic, receiptHandle: systemProperties.receiptHandle as string };
}
