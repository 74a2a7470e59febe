// SPDX-License-Identifier: Apache-2.0
/** Stores the messages of one session. */
import { messageOf } from "../../base/message_of.ts";
import { refusal } from "../../requests/answer.ts";
import { type JmsSend, sendRequestOf } from "../../protocol/bodies/jms_commit.ts";
import { encodeSendV2, type SendOutcome, sendOutcomeOf } from "../../protocol/headers/send.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Master } from "../channel.ts";
import type { Context } from "../context.ts";
import type { Draft } from "../message/to_stored.ts";
import { AmqpError, Condition } from "../wire/errors.ts";

/** The message may be stored, but that is not confirmed. */
export class UnconfirmedError extends AmqpError {
  constructor(reason: string) {
    super(Condition.INTERNAL, `the message may or may not be stored: ${reason}`);
  }
}

const UNCONFIRMED: Record<Exclude<SendOutcome, "STORED">, string> = {
  FLUSH_TIMEOUT: "the flush timed out",
  SLAVE_TIMEOUT: "no slave confirmed it in time",
  SLAVE_NOT_AVAILABLE: "no slave is available",
};
/** After any other error, such as a failed flush, the message may be in the log. */
const NOT_STORED: readonly number[] = [
  ResponseCode.TOPIC_NOT_EXIST,
  ResponseCode.NO_PERMISSION,
  ResponseCode.MESSAGE_ILLEGAL,
  ResponseCode.INVALID_PARAMETER,
];

/** A message with its master and queue. */
export interface PlacedSend extends JmsSend {
  readonly address: string;
  readonly sender: SessionSender;
}

/**
 * All sessions send to one queue of a topic. Frameworks open a session, or a connection, for each message, and
 * its order would be lost among several queues.
 */
const QUEUE_ID = 0;

export class SessionSender {
  readonly #context: Context;
  /** The address of the master that failed last. */
  #avoided: string | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  /** The master for this session among those that accept messages; undefined if there is none. */
  choose(masters: readonly Master[]): Master | undefined {
    const writable = masters.filter(({ writeQueueCount }) => writeQueueCount > 0);
    const preferred = writable.filter(({ address }) => address !== this.#avoided);
    return this.#context.cluster.nearest(preferred.length > 0 ? preferred : writable);
  }

  /** @throws AmqpError if no master accepts messages */
  place(topic: string, masters: readonly Master[], draft: Draft): PlacedSend {
    const master = this.choose(masters);
    if (master === undefined) {
      throw new AmqpError(Condition.NOT_ALLOWED, `no master accepts messages for ${topic}`);
    }
    return { ...draft, topic, queueId: QUEUE_ID, address: master.address, sender: this };
  }

  /** Prefers other masters from now on. */
  avoid(address: string): void {
    this.#avoided = address;
  }

  /**
   * Resolves once the message is as durable as the master's policy asks. Never retries, which could store the
   * message twice or out of order.
   * @throws UnconfirmedError, or another error if the message is certainly not stored
   */
  async store(send: PlacedSend): Promise<void> {
    const { cluster } = this.#context;
    const { topic, address } = send;
    const fields = encodeSendV2(sendRequestOf(send));
    const request = { code: RequestCode.SEND_MESSAGE_V2, fields, body: send.body };
    const response = await cluster.request(address, request).catch((error) => {
      this.avoid(address);
      throw new UnconfirmedError(messageOf(error));
    });
    const { code, remark } = response;
    const outcome = sendOutcomeOf(code);
    if (outcome === "STORED") {
      this.#context.counts.messagesIn.stored++;
      return;
    }
    if (code !== ResponseCode.MESSAGE_ILLEGAL) this.avoid(address);
    if (code === ResponseCode.TOPIC_NOT_EXIST) cluster.forget(topic);
    throw NOT_STORED.includes(code)
      ? refusal(response)
      : new UnconfirmedError(outcome === undefined ? `${remark}` : UNCONFIRMED[outcome]);
  }
}
