// SPDX-License-Identifier: Apache-2.0
/**
 * Writes the traces of gRPC clients, which have none of their own, as Apache's remoting clients do. They are best
 * effort: no call waits for one. [RMQ TraceDataEncoder]
 */
import { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../base/loop/clock.ts";
import { resultOf } from "../../broker/call.ts";
import type { SendCall } from "../../broker/operations.ts";
import { broadcasts } from "../../protocol/broadcast.ts";
import { ANY_QUEUE } from "../../protocol/fifo_queue.ts";
import { plainSendRequest } from "../../protocol/headers/send.ts";
import { createUniqueKey } from "../../protocol/message/message_id.ts";
import { encodeProperties, Property } from "../../protocol/message/properties.ts";
import { CURRENT_VERSION } from "../../protocol/version.ts";
import { formatAddress, type HostAddress } from "../../remoting/connection.ts";
import type { Backend } from "../backend.ts";
import type { GrpcCall } from "../call.ts";
import { MessageType } from "../generated/definition_pb.ts";
import { clientIdOf } from "./caller.ts";
import type { Handle } from "./handles.ts";
import type { SentMessage } from "./send_request.ts";

const logger = getLogger(["rmq", "grpc"]);

const FLUSH_MS = 500;
/** Their keys must fit into the properties of one message. */
const MAX_EVENTS_PER_MESSAGE = 32;
const MAX_FIELD_LENGTH = 128;
const MAX_UNSENT_MESSAGES = 1000;
const REGION = "DefaultRegion";
const PRODUCER_GROUP = "_INNER_TRACE_PRODUCER";
/** [RMQ common.message.MessageType] */
const KIND_OF_TYPE = new Map([[MessageType.TRANSACTION, 1], [MessageType.DELAY, 3]]);
const COMMIT_KIND = 2;
/** [RMQ ConsumeReturnType] */
const Outcome = { SUCCESS: 0, FAILED: 4 } as const;
// deno-lint-ignore no-control-regex
const SEPARATORS = /[\x01\x02]/g;

type Field = string | number | boolean;

/** Tools show a trace's born host as the client's, so each host has its own. */
interface Events {
  readonly host: HostAddress;
  readonly lines: string[];
  readonly keys: Set<string>;
}

export class Traces {
  readonly #broker: Backend;
  readonly #byHost = new Map<string, Events>();
  readonly #unsent = new Set<Promise<void>>();
  #timer: Timer | undefined;
  #isFailing = false;

  constructor(broker: Backend) {
    this.#broker = broker;
  }

  /** Undefined for the traces' own topic, whose reader would otherwise feed itself forever. */
  of(topic: string): Traces | undefined {
    return topic === this.#broker.settings().traceTopicName ? undefined : this;
  }

  /** @param offsetId undefined if the message was not stored */
  onSent(
    call: GrpcCall,
    message: SentMessage,
    offsetId: string | undefined,
    isOk: boolean,
    startMs: number,
  ): void {
    const { topic, id, tag, keys, body, type } = message;
    const tookMs = this.#broker.clock.nowMs() - startMs;
    const what = [topic, id, tag, keys.join(" "), formatAddress(call.peer.local), body.length];
    const how = [tookMs, KIND_OF_TYPE.get(type) ?? 0, offsetId ?? "", isOk, call.peer.remote.host];
    // A producer's group is the name of its topic.
    this.#add(call, [id, ...keys.slice(0, 1)], ["Pub", startMs, REGION, topic, ...what, ...how]);
  }

  onDelivered(call: GrpcCall, group: string, id: string, handle: Handle, attempt: number): void {
    const fields = [
      handle.popTimeMs,
      REGION,
      group,
      this.#deliveryIdOf(call, group, handle),
      id,
      attempt - 1,
    ];
    this.#add(call, [id], ["SubBefore", ...fields, "", call.peer.remote.host]);
  }

  onSettled(call: GrpcCall, group: string, id: string, handle: Handle, isOk: boolean): void {
    if (id === "") return;
    const nowMs = this.#broker.clock.nowMs();
    const tookMs = Math.max(0, nowMs - handle.popTimeMs);
    const outcome = isOk ? Outcome.SUCCESS : Outcome.FAILED;
    this.#add(call, [id], [
      "SubAfter",
      this.#deliveryIdOf(call, group, handle),
      id,
      tookMs,
      isOk,
      "",
      outcome,
      nowMs,
      group,
    ]);
  }

  onDecided(call: GrpcCall, topic: string, id: string, isCommit: boolean, isChecked: boolean): void {
    const what = [topic, topic, id, "", "", formatAddress(call.peer.local), COMMIT_KIND, id];
    const state = isCommit ? "COMMIT_MESSAGE" : "ROLLBACK_MESSAGE";
    this.#add(call, [id], ["EndTransaction", this.#broker.clock.nowMs(), REGION, ...what, state, isChecked]);
  }

  /** Resolves when all traces so far have been stored, or have failed. */
  async flush(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const events of this.#byHost.values()) this.#startSending(events);
    this.#byHost.clear();
    await Promise.all(this.#unsent);
  }

  /** Pairs the start and the end of one attempt. The members of a broadcasting group may get equal handles. */
  #deliveryIdOf(call: GrpcCall, group: string, { popTimeMs, queueId, queueOffset }: Handle): string {
    const member = broadcasts(this.#broker.groups.get(group)) ? `${crc32(clientIdOf(call))}-` : "";
    return `${popTimeMs}-${queueId}-${queueOffset}-${member}${group}`;
  }

  #add({ peer: { remote } }: GrpcCall, keys: readonly string[], fields: readonly Field[]): void {
    const events: Events = this.#byHost.get(remote.host) ?? { host: remote, lines: [], keys: new Set() };
    events.lines.push(`${fields.map(textOf).join("\x01")}\x02`);
    for (const key of keys) events.keys.add(textOf(key));
    if (events.lines.length < MAX_EVENTS_PER_MESSAGE) {
      this.#byHost.set(remote.host, events);
      this.#timer ??= this.#broker.clock.after(FLUSH_MS, () => void this.flush());
    } else {
      this.#byHost.delete(remote.host);
      this.#startSending(events);
    }
  }

  #startSending(events: Events): void {
    const sending = this.#send(events).finally(() => this.#unsent.delete(sending));
    this.#unsent.add(sending);
  }

  async #send({ host, lines, keys }: Events): Promise<void> {
    const { clock, settings, load, fastSend, storeHost } = this.#broker;
    const topic = settings().traceTopicName;
    const properties = encodeProperties([
      [Property.KEYS, [...keys].join(" ")],
      [Property.UNIQ_KEY, createUniqueKey(storeHost.ip, clock.nowMs())],
      [Property.WAIT, "false"],
    ]);
    const request = plainSendRequest({
      producerGroup: PRODUCER_GROUP,
      topic,
      newTopicQueueCount: 0,
      queueId: ANY_QUEUE,
      bornTimestamp: clock.nowMs(),
      properties,
    });
    try {
      if (this.#unsent.size >= MAX_UNSENT_MESSAGES) throw new Error("the brokers do not keep up");
      await load(topic);
      const body = Buffer.from(lines.join(""));
      await resultOf({ remote: host }, (call: SendCall) => fastSend(request, body, CURRENT_VERSION, call));
      this.#isFailing = false;
    } catch (error) {
      if (!this.#isFailing) logger.warn("traces can't be sent to {topic}: {error}", { topic, error });
      this.#isFailing = true;
    }
  }
}

function textOf(field: Field): string {
  return String(field).slice(0, MAX_FIELD_LENGTH).replace(SEPARATORS, " ");
}
