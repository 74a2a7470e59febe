// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";
import { createHmac } from "node:crypto";
import { type ClientHttp2Session, connect } from "node:http2";
import {
  create,
  type DescMessage,
  type DescMethod,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { durationFromMs, timestampNow } from "@bufbuild/protobuf/wkt";
import { deleteGroup, putGroup } from "../../../requests/groups.ts";
import { maxOffset, writeOffset } from "../../../requests/offsets.ts";
import { newUniqueKey } from "../../../client/outgoing_message.ts";
import {
  Code,
  Encoding,
  FilterType,
  MessageType,
  type Status,
} from "../../../grpc/generated/definition_pb.ts";
import { MessagingService } from "../../../grpc/generated/service_pb.ts";
import { groupConfig } from "../../../protocol/bodies/subscription_group.ts";
import { PROBE_TOPIC } from "../../../protocol/topic_name.ts";
import { socketTo, type Target } from "./target.ts";

/** A flag and a length precede each message. */
const PREFIX_BYTES = 5;
const MAX_RESPONSE_BYTES = 1 << 20;
const POLL_MS = 1000;
const INVISIBLE_MS = 60_000;

/** A gRPC consumer needs a group, so each probe has its own while it runs. */
export async function probe(target: Target): Promise<number> {
  const { broker, token } = target;
  const group = `${PROBE_TOPIC}_${token}`;
  await putGroup(broker, groupConfig(group));
  try {
    const offset = await maxOffset(broker, PROBE_TOPIC, 0);
    await writeOffset(broker, { group, topic: PROBE_TOPIC, queueId: 0, offset });
    return await exchange(target, group);
  } finally {
    await deleteGroup(broker, group, true);
  }
}

async function exchange(target: Target, groupName: string): Promise<number> {
  const { broker, token, ended } = target;
  const client = await Client.to(target);
  const { sendMessage, receiveMessage, ackMessage } = MessagingService.method;
  const topic = { name: PROBE_TOPIC };
  const group = { name: groupName };
  const startMs = performance.now();
  const systemProperties = {
    tag: token,
    messageId: newUniqueKey(),
    messageType: MessageType.NORMAL,
    bodyEncoding: Encoding.IDENTITY,
    bornTimestamp: timestampNow(),
  };
  const [sent] = await client.call(sendMessage, {
    messages: [{ topic, systemProperties, body: Buffer.from(token) }],
  });
  requireOk(sent?.status);
  while (true) {
    ended.throwIfAborted();
    const responses = await client.call(receiveMessage, {
      group,
      messageQueue: { topic, broker: { name: broker.name } },
      filterExpression: { type: FilterType.TAG, expression: token },
      batchSize: 1,
      invisibleDuration: durationFromMs(INVISIBLE_MS),
      longPollingTimeout: durationFromMs(POLL_MS),
    });
    for (const { content } of responses) {
      if (content.case === "status" && content.value.code !== Code.MESSAGE_NOT_FOUND) {
        requireOk(content.value);
      }
      if (content.case !== "message") continue;
      const elapsedMs = performance.now() - startMs;
      const { messageId = "", receiptHandle = "" } = content.value.systemProperties ?? {};
      const [acked] = await client.call(ackMessage, {
        group,
        topic,
        entries: [{ messageId, receiptHandle }],
      });
      requireOk(acked?.status);
      return elapsedMs;
    }
  }
}

function requireOk(status: Status | undefined): void {
  if (status === undefined) throw new Error("the response has no status");
  if (status.code !== Code.OK) throw new Error(`${Code[status.code] ?? status.code}: ${status.message}`);
}

class Client {
  readonly #session: ClientHttp2Session;
  readonly #target: Target;

  private constructor(session: ClientHttp2Session, target: Target) {
    this.#session = session;
    this.#target = target;
  }

  static async to(target: Target): Promise<Client> {
    const socket = await socketTo(target, "h2");
    const session = connect(`${target.cluster.tls ? "https" : "http"}://rmq`, {
      createConnection: () => socket,
    });
    // The calls report errors.
    session.on("error", () => {});
    target.ended.addEventListener("abort", () => session.destroy());
    return new Client(session, target);
  }

  async call<I extends DescMessage, O extends DescMessage>(
    method: DescMethod & { input: I; output: O },
    request: MessageInitShape<I>,
  ): Promise<MessageShape<O>[]> {
    const message = toBinary<I>(method.input, create<I>(method.input, request));
    const frame = Buffer.concat([Buffer.alloc(PREFIX_BYTES), message]);
    frame.writeUInt32BE(message.length, 1);
    let rest = await this.#post(`/${method.parent.typeName}/${method.name}`, frame);
    const responses: MessageShape<O>[] = [];
    while (rest.length > 0) {
      const end = PREFIX_BYTES + rest.readUInt32BE(1);
      responses.push(fromBinary<O>(method.output, rest.subarray(PREFIX_BYTES, end)));
      rest = rest.subarray(end);
    }
    return responses;
  }

  #post(path: string, body: Buffer): Promise<Buffer> {
    const stream = this.#session.request({
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      "te": "trailers",
      "x-mq-client-id": `rmq-probe-${this.#target.token}`,
      ...this.#signature(),
    });
    return new Promise((resolve, reject) => {
      const fields: Record<string, unknown> = {};
      let received = Buffer.alloc(0);
      for (const event of ["response", "trailers"]) stream.on(event, (more) => Object.assign(fields, more));
      stream.on("data", (chunk: Buffer) => {
        received = Buffer.concat([received, chunk]);
        if (received.length > MAX_RESPONSE_BYTES) stream.destroy(new Error("the response is too large"));
      });
      stream.on("error", reject).on("close", () => {
        const status = fields["grpc-status"];
        if (status === "0") resolve(received);
        else if (status === undefined) reject(new Error("the connection closed"));
        else reject(new Error(`gRPC status ${status}: ${fields["grpc-message"] ?? ""}`));
      });
      stream.end(body);
    });
  }

  #signature(): Record<string, string> {
    const { credentials } = this.#target.cluster.producerOptions;
    if (credentials === undefined) return {};
    const date = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
    const signature = createHmac("sha1", credentials.secretKey).update(date).digest("hex");
    return {
      "x-mq-date-time": date,
      "authorization":
        `MQv2-HMAC-SHA1 Credential=${credentials.accessKey}, SignedHeaders=x-mq-date-time, Signature=${signature}`,
    };
  }
}
