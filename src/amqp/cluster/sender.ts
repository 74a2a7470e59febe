// SPDX-License-Identifier: Apache-2.0
/** Stores the messages of one session. They go to one queue of each topic, which keeps them in order. */
import { messageOf } from "../../base/message_of.ts";
import { refusal } from "../../client/answer.ts";
import { encodeSendV2 } from "../../protocol/headers/send.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { TopicInfo } from "../channel.ts";
import type { Context } from "../context.ts";
import type { Draft } from "../message/to_stored.ts";
import { AmqpError, Condition } from "../wire/errors.ts";

/** The message may be stored, but that is not confirmed. */
export class UnconfirmedError extends AmqpError {
  constructor(reason: string) {
    super(Condition.INTERNAL, `the message may or may not be stored: ${reason}`);
  }
}

const UNCONFIRMED = new Map<number, string>([
  [ResponseCode.FLUSH_DISK_TIMEOUT, "the flush timed out"],
  [ResponseCode.FLUSH_SLAVE_TIMEOUT, "no slave confirmed it in time"],
  [ResponseCode.SLAVE_NOT_AVAILABLE, "no slave is available"],
]);
/** After any other error, such as a failed flush, the message may be in the log. */
const NOT_STORED: readonly number[] = [
  ResponseCode.TOPIC_NOT_EXIST,
  ResponseCode.NO_PERMISSION,
  ResponseCode.MESSAGE_ILLEGAL,
  ResponseCode.INVALID_PARAMETER,
];

let lastTurn = 0;

export class Sender {
  readonly #context: Context;
  readonly #turn = lastTurn++;
  /** The address of the master that failed last. */
  #avoided: string | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  /**
   * Resolves once the message is as durable as the master's policy asks. Never retries, which could store the
   * message twice or out of order.
   * @throws UnconfirmedError, or another error if the message is certainly not stored
   */
  async store(topic: string, { masters }: TopicInfo, draft: Draft): Promise<void> {
    const { cluster } = this.#context;
    const writable = masters.filter(({ writeQueueCount }) => writeQueueCount > 0);
    const preferred = writable.filter(({ address }) => address !== this.#avoided);
    const master = cluster.nearest(preferred.length > 0 ? preferred : writable, this.#turn);
    if (master === undefined) {
      throw new AmqpError(Condition.NOT_ALLOWED, `no master accepts messages for ${topic}`);
    }
    const fields = encodeSendV2({
      producerGroup: "JMS",
      topic,
      defaultTopic: "",
      defaultTopicQueueNums: 0,
      queueId: this.#turn % master.writeQueueCount,
      sysFlag: 0,
      bornTimestamp: draft.bornTimestampMs,
      flag: 0,
      properties: draft.properties,
      reconsumeTimes: 0,
      unitMode: false,
      maxReconsumeTimes: undefined,
      batch: false,
    });
    const request = { code: RequestCode.SEND_MESSAGE_V2, fields, body: draft.body };
    const response = await cluster.request(master.address, request).catch((error) => {
      this.#avoided = master.address;
      throw new UnconfirmedError(messageOf(error));
    });
    const { code, remark } = response;
    if (code === ResponseCode.SUCCESS) return void this.#context.counts.messagesIn.stored++;
    if (code !== ResponseCode.MESSAGE_ILLEGAL) this.#avoided = master.address;
    if (code === ResponseCode.TOPIC_NOT_EXIST) cluster.forget(topic);
    throw NOT_STORED.includes(code)
      ? refusal(response)
      : new UnconfirmedError(UNCONFIRMED.get(code) ?? `${remark}`);
  }
}
