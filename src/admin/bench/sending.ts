// SPDX-License-Identifier: Apache-2.0
/** The senders of a benchmark. They do less than a `Producer`: no routes, no heartbeats, and no retries. */
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { setTimeout } from "node:timers/promises";
import { messageOf } from "../../base/message_of.ts";
import { encodeBatch } from "../../protocol/batch_body.ts";
import { encodeSendV2, plainSendRequest } from "../../protocol/headers/send.ts";
import { encodeProperties, Property } from "../../protocol/message/properties.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { RemotingClient, type RemotingClientOptions } from "../../remoting/client.ts";
import type { OutgoingRequest } from "../../remoting/command.ts";
import { newUniqueKey } from "../../client/outgoing_message.ts";
import type { Meter } from "./meter.ts";
import type { Pace, Slot } from "./pace.ts";
import { writeStamp } from "./stamp.ts";

const PAUSE_AFTER_FAILURE_MS = 100;
const MAX_REASONS = 20;
const NAME_OF_CODE = new Map(Object.entries(ResponseCode).map(([name, code]) => [code as number, name]));

export interface SendLoad {
  readonly bodyBytes: number;
  readonly batchCount: number;
  /** The connections to each master. */
  readonly connectionCount: number;
  /** The requests in flight on each connection. */
  readonly inFlightCount: number;
}

export interface SendingOptions extends SendLoad, Pick<RemotingClientOptions, "credentials" | "tls"> {
  readonly topic: string;
  readonly runId: number;
  readonly masters: readonly { readonly address: string; readonly queueCount: number }[];
  readonly timeoutMs: number;
  readonly pace: Pace;
  readonly meter: Meter;
}

export class BenchSenders {
  /** Messages that were not confirmed, by reason. */
  readonly failures = new Map<string, number>();
  readonly #options: SendingOptions;
  readonly #clients: RemotingClient[];
  readonly #template: Uint8Array;

  constructor(options: SendingOptions) {
    this.#options = options;
    const { connectionCount, credentials, tls, bodyBytes } = options;
    this.#clients = Array.from({ length: connectionCount }, () => new RemotingClient({ credentials, tls }));
    this.#template = randomBytes(bodyBytes);
  }

  /** Keeps handshakes out of the latencies. @throws RemotingIoError */
  async connect(): Promise<void> {
    const { masters } = this.#options;
    await Promise.all(
      this.#clients.flatMap((client) => masters.map(({ address }) => client.connection(address))),
    );
  }

  /** Resolves when the pace has ended and every send is answered. */
  async run(): Promise<void> {
    const { masters, inFlightCount } = this.#options;
    const turns = masters.map(() => ({ next: 0 }));
    const loops = Array.from({ length: inFlightCount }).flatMap(() =>
      this.#clients.flatMap((client) => masters.map((master, at) => this.#loop(client, master, turns[at])))
    );
    await Promise.all(loops);
  }

  close(): void {
    for (const client of this.#clients) client.close();
  }

  async #loop(
    client: RemotingClient,
    { address, queueCount }: SendingOptions["masters"][number],
    turn: { next: number },
  ): Promise<void> {
    const { pace, meter, batchCount, bodyBytes, timeoutMs } = this.#options;
    for (let slot; (slot = await pace.take(batchCount));) {
      let reason: string | undefined;
      try {
        const { code, remark } = await client.request(
          address,
          this.#requestOf(slot, turn.next++ % queueCount),
          timeoutMs,
        );
        if (code !== ResponseCode.SUCCESS) {
          reason = `${NAME_OF_CODE.get(code) ?? code}${remark ? `: ${remark}` : ""}`;
        }
      } catch (error) {
        reason = messageOf(error);
      }
      if (reason === undefined) {
        meter.add(slot.count, slot.count * bodyBytes, performance.now() - slot.startMs);
        continue;
      }
      if (this.failures.size >= MAX_REASONS && !this.failures.has(reason)) reason = "other reasons";
      this.failures.set(reason, (this.failures.get(reason) ?? 0) + slot.count);
      await setTimeout(PAUSE_AFTER_FAILURE_MS);
    }
  }

  #requestOf({ count, startMs }: Slot, queueId: number): OutgoingRequest {
    const { topic, runId, batchCount } = this.#options;
    const body = Buffer.from(this.#template);
    writeStamp(body, runId, startMs);
    const newProperties = () =>
      encodeProperties([[Property.UNIQ_KEY, newUniqueKey()], [Property.WAIT, "true"]]);
    const batch = batchCount > 1;
    const fields = encodeSendV2({
      ...plainSendRequest({
        producerGroup: "rmq-bench",
        topic,
        newTopicQueueCount: 4,
        queueId,
        bornTimestamp: Date.now(),
        properties: newProperties(),
      }),
      batch,
    });
    if (!batch) return { code: RequestCode.SEND_MESSAGE_V2, fields, body };
    const parts = Array.from({ length: count }, () => ({ flag: 0, body, properties: newProperties() }));
    return { code: RequestCode.SEND_BATCH_MESSAGE, fields, body: encodeBatch(parts) };
  }
}
