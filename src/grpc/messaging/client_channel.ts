// SPDX-License-Identifier: Apache-2.0
/** Translates the broker's remoting requests to a client into telemetry commands. [RMQ GrpcClientChannel] */
import { randomUUID } from "node:crypto";
import { atMost } from "../../base/loop/at_most.ts";
import type { ConsumerData } from "../../protocol/bodies/heartbeat.ts";
import { subscriptionDataToJson } from "../../protocol/bodies/subscription_data.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { asBuffer } from "../../protocol/message/record.ts";
import { requireRecord } from "../../protocol/message/records.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused, ResponseError } from "../../protocol/response_error.ts";
import { CURRENT_VERSION } from "../../protocol/version.ts";
import { type Command, FLAG_RESPONSE, type OutgoingRequest, SerializeType } from "../../remoting/command.ts";
import type { GrpcCall } from "../call.ts";
import { Code } from "../generated/definition_pb.ts";
import type { TelemetryCommand } from "../generated/service_pb.ts";
import type { Writer } from "../wire/writer.ts";
import { CallConnection } from "./broker_call.ts";
import { DeliveredMessage } from "./delivered_message.ts";
import { OK, startResponse } from "./status.ts";
import { Known } from "./stored_properties.ts";
import { transactionIdOf } from "./transaction_id.ts";

const CommandField = {
  RECOVER_TRANSACTION: 5,
  PRINT_STACK_TRACE: 6,
  VERIFY_MESSAGE: 7,
  UNSUBSCRIBE_LITE: 9,
} as const;
const CONSUME_RESULTS: ReadonlyMap<Code | undefined, string> = new Map([
  [Code.OK, "CR_SUCCESS"],
  [Code.FAILED_TO_CONSUME_MESSAGE, "CR_LATER"],
  [Code.MESSAGE_CORRUPTED, "CR_RETURN_NULL"],
]);

export class ClientChannel extends CallConnection {
  /** Undefined for a producer. */
  consumer: ConsumerData | undefined;
  /** The topics whose transactions the client may be asked about. */
  topics: readonly string[] = [];
  /** Commands that await a reply, by nonce. */
  #pending: Map<string, (reply: TelemetryCommand) => void> | undefined;
  readonly connectedMs = this.call.peer.broker.clock.nowMs();
  readonly #leaveListeners: (() => void)[] = [];

  constructor(call: GrpcCall) {
    super(call);
    call.onClose(() => this.leave());
  }

  producesTo(topic: string): boolean {
    return this.topics.includes(topic);
  }

  /** Unregisters the client. The stream stays open, because a client reopens one that the server ends. */
  leave(): void {
    for (const listener of this.#leaveListeners.splice(0)) listener();
  }

  override onClose(listener: () => void): void {
    this.#leaveListeners.push(listener);
    if (this.closed) this.leave();
  }

  /** Rebalancing and offset notifications mean nothing to a client that pops, and are dropped. */
  override notify({ code, fields, body }: OutgoingRequest): void {
    if (code === RequestCode.NOTIFY_UNSUBSCRIBE_LITE) {
      return this.#command(CommandField.UNSUBSCRIBE_LITE, (writer) => writer.string(1, fields!.liteTopic));
    }
    if (code !== RequestCode.CHECK_TRANSACTION_STATE) return;
    const message = messageOfRecord(body!);
    // A remoting producer group that is named like the client's topic may have sent to any other topic.
    if (message.properties.get(Known.PRODUCER_GROUP) !== message.topic) return;
    const id = transactionIdOf(
      fields!.bname!,
      message.id,
      message.frame.queueOffset,
      message.frame.physicalOffset,
    );
    this.#command(
      CommandField.RECOVER_TRANSACTION,
      (writer) => message.write(writer, 1).string(2, id),
    );
  }

  override async request(request: OutgoingRequest, timeoutMs: number): Promise<Command> {
    switch (request.code) {
      case RequestCode.GET_CONSUMER_RUNNING_INFO:
        return responseOf(await this.#runningInfo(request.fields?.jstackEnable === "true", timeoutMs));
      case RequestCode.CONSUME_MESSAGE_DIRECTLY:
        return responseOf(await this.#consumeDirectly(messageOfRecord(request.body!), timeoutMs));
      default:
        return super.request(request, timeoutMs);
    }
  }

  onReply(nonce: string, reply: TelemetryCommand): void {
    this.#pending?.get(nonce)?.(reply);
  }

  async #runningInfo(withThreads: boolean, timeoutMs: number) {
    const reply = withThreads ? await this.#ask(CommandField.PRINT_STACK_TRACE, timeoutMs) : undefined;
    return {
      jstack: reply?.command.case === "threadStackTrace" ? reply.command.value.threadStackTrace : undefined,
      properties: {
        PROP_CLIENT_VERSION: `gRPC ${this.call.head.get("x-mq-client-version") ?? ""}`.trim(),
        PROP_CONSUME_TYPE: this.consumer?.consumeType,
        PROP_CONSUMER_START_TIMESTAMP: String(this.connectedMs),
      },
      subscriptionSet: this.consumer?.subscriptionDataSet.map(subscriptionDataToJson),
      mqTable: {},
      statusTable: {},
    };
  }

  async #consumeDirectly(message: DeliveredMessage, timeoutMs: number) {
    const { clock } = this.call.peer.broker;
    const startMs = clock.monotonicMs();
    const { status } = await this.#ask(CommandField.VERIFY_MESSAGE, timeoutMs, message);
    const consumeResult = CONSUME_RESULTS.get(status?.code);
    if (consumeResult === undefined) {
      throw refused(`the client can't consume directly: ${Code[status?.code ?? 0]}`);
    }
    return {
      autoCommit: true,
      consumeResult,
      order: false,
      spentTimeMills: Math.round(clock.monotonicMs() - startMs),
    };
  }

  async #ask(field: number, timeoutMs: number, message?: DeliveredMessage): Promise<TelemetryCommand> {
    const nonce = randomUUID();
    this.#pending ??= new Map();
    const pending = this.#pending;
    let reply: TelemetryCommand | undefined;
    const replied = new Promise<TelemetryCommand>((resolve) => pending.set(nonce, resolve));
    this.#command(field, (writer) => {
      writer.string(1, nonce);
      message?.write(writer, 2);
    });
    await atMost(
      this.call.peer.broker.clock,
      timeoutMs,
      replied.then((command) => {
        reply = command;
      }),
    );
    pending.delete(nonce);
    if (reply !== undefined) return reply;
    throw new ResponseError(ResponseCode.CONSUME_MSG_TIMEOUT, `the client did not reply in ${timeoutMs} ms`);
  }

  #command(field: number, writeFields: (writer: Writer) => void): void {
    const writer = startResponse(OK);
    const start = writer.begin(field);
    writeFields(writer);
    this.call.send(writer.end(start));
  }
}

function messageOfRecord(bytes: Uint8Array): DeliveredMessage {
  const message = new DeliveredMessage(requireRecord(bytes, 0, false).topic, asBuffer(bytes), 0);
  message.decompress();
  message.attempt = 1;
  return message;
}

function responseOf(body: object): Command {
  return {
    code: ResponseCode.SUCCESS,
    language: -1,
    version: CURRENT_VERSION,
    opaque: 0,
    flag: FLAG_RESPONSE,
    remark: null,
    fields: null,
    body: encodeJson(body),
    serializeType: SerializeType.JSON,
  };
}
