// SPDX-License-Identifier: Apache-2.0
/**
 * Chooses the broker of each message and forwards it. Clients repeat a failed send at once, and so use up their
 * attempts within a failover. A send that finds no master therefore waits for one.
 */
import type { DelegatingClient } from "../access/lending.ts";
import { QuotaExceeded } from "../access/quotas/allowance.ts";
import { type Clock, sleep } from "../base/loop/clock.ts";
import { messageOf } from "../base/message_of.ts";
import { resultOf } from "../broker/call.ts";
import type { SendCall, SendResult } from "../broker/operations.ts";
import { MASTER_WAIT_MS } from "../protocol/client_timing.ts";
import { refusal } from "../requests/answer.ts";
import type { Backend } from "../grpc/backend.ts";
import type { Master, TopicRoutes } from "../requests/topic_routes.ts";
import { EXCEEDED_FIELD, onBehalfOf } from "../protocol/bodies/quotas.ts";
import { encodeSendV2, sendOutcomeOf, type SendRequest, sendResponse } from "../protocol/headers/send.ts";
import { parseProperties, Property } from "../protocol/message/properties.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { refused, ResponseError } from "../protocol/response_error.ts";
import { writableQueueCount } from "../protocol/topic_rules.ts";
import { CURRENT_VERSION } from "../protocol/version.ts";
import { ConnectError } from "../remoting/errors.ts";

const SEND_TIMEOUT_MS = 5000;
/** How long messages without a group avoid a broker that has failed. */
const AVOID_MS = 5000;
/** However large the memory is. */
const MAX_IN_FLIGHT_BYTES = 256 << 20;
/** What a send holds besides its body and properties. */
const SEND_OVERHEAD_BYTES = 2048;

const RETRY_MS = 100;
/** From a member that is not master, and from a new master whose slaves have not joined it (`minInSyncReplicas`). */
const PASSING_CODES: readonly number[] = [ResponseCode.SERVICE_NOT_AVAILABLE, ResponseCode.SYSTEM_ERROR];

/** The broker of this process, while it is the master of that name. */
export type OwnMaster = (brokerName: string) => Pick<Backend, "fastSend" | "queuesOf"> | undefined;

type Origin = SendCall["connection"];

export class ProxySender {
  readonly #clock: Clock;
  readonly #client: DelegatingClient;
  readonly #topics: TopicRoutes;
  readonly #ownMaster: OwnMaster;
  /** Called for the sends that fail without a broker's answer. */
  readonly #onRefused: Backend["onSendRefused"];
  /** By topic: the pause of the sends that wait for a master. They go on in the order in which they joined it. */
  readonly #pauses = new Map<string, Promise<unknown>>();
  /** Until when a broker is avoided, by address. */
  readonly #avoidedUntilMs = new Map<string, number>();
  /** Sends beyond this are rejected, so that a slow broker can't fill the proxy's memory. */
  readonly #maxInFlightBytes: number;
  #inFlightBytes = 0;

  constructor(
    clock: Clock,
    client: DelegatingClient,
    topics: TopicRoutes,
    ownMaster: OwnMaster,
    shareBytes: number,
    onRefused: Backend["onSendRefused"],
  ) {
    this.#onRefused = onRefused;
    this.#maxInFlightBytes = Math.min(shareBytes, MAX_IN_FLIGHT_BYTES);
    this.#ownMaster = ownMaster;
    this.#clock = clock;
    this.#client = client;
    this.#topics = topics;
  }

  /** @param send its topic is loaded and writable; its queue id counts over all masters */
  async send(send: SendRequest, body: Uint8Array, origin: Origin): Promise<SendResult> {
    if (this.#inFlightBytes >= this.#maxInFlightBytes) {
      const remark = "too many bytes are in flight to brokers (maxMemoryBytes)";
      throw this.#counted(send, origin, new ResponseError(ResponseCode.SYSTEM_BUSY, remark));
    }
    const byteCount = body.length + send.properties.length + SEND_OVERHEAD_BYTES;
    const endMs = this.#clock.monotonicMs() + MASTER_WAIT_MS;
    this.#inFlightBytes += byteCount;
    try {
      // A message with a group must not overtake those that wait.
      if (send.queueId >= 0 && this.#pauses.has(send.topic)) await this.#pause(send.topic);
      for (;;) {
        const { master, queueId } = this.#placeOf(send, origin);
        try {
          return await this.#sendTo(master, { ...send, queueId }, body, origin);
        } catch (error) {
          this.#onFailure(master, send.topic, error);
          if (!mayRepeat(send, error) || this.#clock.monotonicMs() >= endMs) {
            throw error instanceof ResponseError
              ? error
              : this.#counted(send, origin, refused(`${master.brokerName}: ${messageOf(error)}`));
          }
        }
        await this.#pause(send.topic);
        // The client may have sent this message again, and later ones.
        if (origin.closed) throw refused("the call has ended");
      }
    } finally {
      this.#inFlightBytes -= byteCount;
    }
  }

  #counted({ topic }: SendRequest, { user }: Origin, error: ResponseError): ResponseError {
    this.#onRefused(topic, user, error);
    return error;
  }

  async #sendTo(
    { address, brokerName }: Master,
    send: SendRequest,
    body: Uint8Array,
    origin: Origin,
  ): Promise<SendResult> {
    const own = this.#ownMaster(brokerName);
    if (own !== undefined) {
      return await resultOf(origin, (call: SendCall) => own.fastSend(send, body, CURRENT_VERSION, call));
    }
    const request = {
      code: RequestCode.SEND_MESSAGE_V2,
      fields: onBehalfOf(origin.user, encodeSendV2(send)),
      body,
    };
    const response = await this.#client.request(address, request, SEND_TIMEOUT_MS);
    const exceeded = response.fields?.[EXCEEDED_FIELD];
    if (exceeded !== undefined) throw new QuotaExceeded(response.code, response.remark ?? "", exceeded);
    const outcome = sendOutcomeOf(response.code);
    if (outcome === undefined || response.fields?.msgId === undefined) throw refusal(response);
    return { ...sendResponse.decode(response.fields), outcome, brokerName };
  }

  #onFailure({ address }: Master, topic: string, error: unknown): void {
    // These say nothing about the broker, which other clients use too.
    if (error instanceof QuotaExceeded) return;
    if (error instanceof ResponseError && error.code === ResponseCode.MESSAGE_ILLEGAL) return;
    this.#avoidedUntilMs.set(address, this.#clock.monotonicMs() + AVOID_MS);
    this.#topics.markStale(topic);
  }

  /** Refreshes the route meanwhile. */
  #pause(topic: string): Promise<unknown> {
    let pause = this.#pauses.get(topic);
    if (pause === undefined) {
      this.#topics.load(topic)?.catch(() => {});
      pause = sleep(this.#clock, RETRY_MS).then(() => this.#pauses.delete(topic));
      this.#pauses.set(topic, pause);
    }
    return pause;
  }

  #placeOf(send: SendRequest, origin: Origin): { master: Master; queueId: number } {
    const { topic } = send;
    let { queueId } = send;
    let masters = this.#topics.get(topic)?.masters.filter((master) => writableQueueCount(master) > 0) ?? [];
    // The route may have changed during a pause.
    if (queueId >= queueCountOf(masters) || masters.length === 0) {
      throw this.#counted(send, origin, refused(`the writable queues of ${topic} have changed`));
    }
    if (queueId < 0) {
      const healthy = masters.filter(({ address }) => !this.#isAvoided(address));
      if (healthy.length > 0) masters = healthy;
      queueId = Math.floor(Math.random() * queueCountOf(masters));
    }
    let at = 0;
    while (queueId >= masters[at].writeQueueNums) queueId -= masters[at++].writeQueueNums;
    return { master: masters[at], queueId };
  }

  #isAvoided(address: string): boolean {
    const untilMs = this.#avoidedUntilMs.get(address);
    if (untilMs === undefined) return false;
    if (this.#clock.monotonicMs() < untilMs) return true;
    this.#avoidedUntilMs.delete(address);
    return false;
  }
}

function queueCountOf(masters: readonly Master[]): number {
  return masters.reduce((sum, master) => sum + master.writeQueueNums, 0);
}

/** A master that has just lost its role may have stored the message, so clients don't repeat a half message either. */
function mayRepeat({ properties }: SendRequest, error: unknown): boolean {
  if (error instanceof ConnectError) return true;
  const isUnavailable = error instanceof ResponseError && PASSING_CODES.includes(error.code);
  return isUnavailable && !parseProperties(properties).has(Property.TRANSACTION_PREPARED);
}
