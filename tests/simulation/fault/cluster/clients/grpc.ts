// SPDX-License-Identifier: Apache-2.0
/** A producer and a simple consumer for gRPC. `node:http2` can't use simulated sockets, so they write frames. */
import { Buffer } from "node:buffer";
import {
  create,
  type DescMessage,
  type DescMethod,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { AddressScheme, Code } from "../../../../../src/grpc/generated/definition_pb.ts";
import { FrameSplitter, NO_PREFACE } from "../../../../../src/grpc/http2/frame_splitter.ts";
import { Flag, FrameType } from "../../../../../src/grpc/http2/frames.ts";
import { encodeHeaders } from "../../../../../src/grpc/http2/hpack_encoder.ts";
import { frame as withLength, message, METHODS, sign } from "../../../../unit/grpc/client.ts";
import { frame, HELLO, widen } from "../../../../unit/grpc/http2/wire.ts";
import { pick } from "../feature.ts";
import { TOPIC } from "../producers.ts";
import type { Socket } from "../runtime/network.ts";
import { running, sleep } from "../runtime/process.ts";
import { ROOT } from "../servers.ts";
import type { World } from "../world.ts";
import { type Application, type Consuming, LEASE_MS } from "./application.ts";

export const GRPC_PORT = 8081;
export const POLL_MS = 8000;
const TIMEOUT_MS = 15_000;
const ROUTE_MS = 10_000;
const PAUSE_MS = 1000;
const PREFIX_BYTES = 5;

/** A connection, by default to a random broker. It ends with the first call that times out. */
class Channel {
  readonly headers: Record<string, string>;
  readonly socket: Socket;
  readonly #calls = new Map<number, { chunks: Buffer[]; end: () => void }>();
  #nextStreamId = 1;

  constructor(
    world: World,
    clientId: string,
    ip = pick(running().random, world.servers.brokersOfClients).ip,
  ) {
    const process = running();
    this.headers = { "x-mq-client-id": clientId, "x-mq-language": "RUST" };
    if (world.has("access control")) sign(this, "team", ROOT.secretKey);
    const frames = new FrameSplitter({
      onFrame: (type, flags, id, bytes, start, end) =>
        this.#onFrame(type, flags, id, bytes.subarray(start, end)),
    }, NO_PREFACE);
    this.socket = process.network.connect(process, ip, GRPC_PORT, false)
      .on("error", () => {})
      .on("data", (bytes: Buffer) => frames.push(bytes))
      .on("close", () => this.#calls.forEach(({ end }) => end()));
    this.socket.write(Buffer.concat([HELLO, widen(0, 2 ** 30)]));
  }

  /** @returns the responses; none if the call fails */
  async call<Input extends DescMessage, Output extends DescMessage>(
    method: Pick<DescMethod, "parent" | "name"> & { input: Input; output: Output },
    request: MessageInitShape<Input>,
  ): Promise<MessageShape<Output>[]> {
    if (this.socket.destroyed) return [];
    const id = this.#nextStreamId;
    this.#nextStreamId += 2;
    const head = encodeHeaders({
      ":method": "POST",
      ":scheme": "http",
      ":path": `/${method.parent.typeName}/${method.name}`,
      "content-type": "application/grpc",
      ...this.headers,
    });
    const body = withLength(toBinary(method.input, create(method.input, request)));
    this.socket.write(
      Buffer.concat([
        frame(FrameType.HEADERS, Flag.END_HEADERS, id, head),
        frame(FrameType.DATA, Flag.END_STREAM, id, body),
      ]),
    );
    const chunks: Buffer[] = [];
    const timer = running().after(TIMEOUT_MS, () => this.socket.destroy());
    await new Promise<void>((end) => this.#calls.set(id, { chunks, end }));
    timer.cancel();
    this.#calls.delete(id);
    return messagesIn(Buffer.concat(chunks)).map((bytes) => fromBinary(method.output, bytes));
  }

  #onFrame(type: number, flags: number, id: number, payload: Buffer): void {
    const call = this.#calls.get(id);
    if (type === FrameType.SETTINGS || type === FrameType.PING) {
      if (flags !== Flag.ACK) {
        this.socket.write(frame(type, Flag.ACK, 0, type === FrameType.PING ? payload : undefined));
      }
    }
    if (type === FrameType.DATA) call?.chunks.push(Buffer.from(payload));
    if (type === FrameType.RST_STREAM || flags & Flag.END_STREAM) call?.end();
  }
}

function messagesIn(bytes: Buffer): Buffer[] {
  const end = bytes.length < PREFIX_BYTES ? Infinity : PREFIX_BYTES + bytes.readUInt32BE(1);
  return end > bytes.length ? [] : [bytes.subarray(PREFIX_BYTES, end), ...messagesIn(bytes.subarray(end))];
}

export async function sendByGrpc(
  world: World,
  bodies: readonly string[],
  onStored: (body: string) => void,
): Promise<void> {
  const channel = new Channel(world, "grpc-producer");
  await Promise.all(bodies.map(async (body) => {
    const [response] = await channel.call(METHODS.sendMessage, { messages: [message(TOPIC, body)] });
    if (response?.status?.code === Code.OK) onStored(body);
  }));
  channel.socket.destroy();
}

/** Polls each master of the route. A message that fails is left to its invisible time. */
export function receiveByGrpc({ world, group, clientId, handle }: Application): Consuming {
  const names = { group: { name: group }, topic: { name: TOPIC } };
  /** The last known host of each set's master. */
  const hosts = new Map<string, string>();
  const channels = new Map<string, Channel>();

  function channelTo(host: string): Channel {
    if (channels.get(host)?.socket.destroyed !== false) {
      channels.set(host, new Channel(world, clientId, host));
    }
    return channels.get(host)!;
  }

  async function ack(host: string, receiptHandle: string): Promise<void> {
    const [response] = await channelTo(host).call(METHODS.ackMessage, {
      ...names,
      entries: [{ receiptHandle }],
    });
    if (response?.status?.code !== Code.OK) throw new Error("the ack fails");
  }

  async function poll(set: string): Promise<never> {
    for (;;) {
      const host = hosts.get(set)!;
      const responses = await channelTo(host).call(METHODS.receiveMessage, {
        group: names.group,
        messageQueue: { topic: names.topic, broker: { name: set } },
        batchSize: 4,
        invisibleDuration: durationFromMs(LEASE_MS),
        longPollingTimeout: durationFromMs(POLL_MS),
      });
      const messages = responses.flatMap(({ content }) => content.case === "message" ? content.value : []);
      for (const { body, systemProperties } of messages) {
        void handle(body, () => ack(host, systemProperties!.receiptHandle!));
      }
      await sleep(messages.length === 0 ? PAUSE_MS : 40);
    }
  }

  async function followRoute(): Promise<never> {
    for (;;) {
      const { ip: host } = pick(running().random, world.servers.brokersOfClients);
      const endpoints = { scheme: AddressScheme.IPv4, addresses: [{ host, port: GRPC_PORT }] };
      const [route] = await channelTo(host).call(METHODS.queryRoute, { topic: names.topic, endpoints });
      for (const { broker } of route?.messageQueues ?? []) {
        if (broker?.id !== 0) continue;
        const isNew = !hosts.has(broker.name);
        hosts.set(broker.name, broker.endpoints!.addresses[0].host);
        if (isNew) void poll(broker.name);
      }
      await sleep(hosts.size === 0 ? PAUSE_MS : ROUTE_MS);
    }
  }

  // A simple consumer gives no messages back.
  return { outcome: followRoute(), stop: () => Promise.resolve() };
}
