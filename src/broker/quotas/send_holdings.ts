// SPDX-License-Identifier: Apache-2.0
/**
 * Counts what sends leave behind: open transactions and lite topics. The log does not say whose they are, so they
 * are known only for users that have such a limit, and only since this broker became master.
 */
import type { Quotas } from "../../access/quotas/quotas.ts";
import type { Clock } from "../../base/loop/clock.ts";
import type { SendRequest } from "../../protocol/headers/send.ts";
import { liteQueueOf } from "../../protocol/lite.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import { isCopyTopic } from "../../protocol/message/retry_topic.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { isLightQueue } from "../../store/dispatch/light_queues.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { SendCall } from "../send/send_message.ts";
import { isHalf } from "../transactions/half.ts";
import type { Transactions } from "../transactions/transactions.ts";

/** How often a send to a new lite topic looks for expired ones. */
const SWEEP_MS = 1000;

export interface SendHoldingsOptions {
  readonly quotas: Quotas;
  readonly clock: Clock;
  readonly store: Pick<MessageStore, "nextOffset">;
  readonly transactions: Pick<Transactions, "whenEnded">;
}

interface LiteTopic {
  readonly user: string;
  /** Sends that may still create its queue. */
  pendingCount: number;
}

export class SendHoldings {
  readonly #options: SendHoldingsOptions;
  /** The lite topics, by queue. */
  readonly #liteTopics = new Map<string, LiteTopic>();
  #sweptMs = -Infinity;

  constructor(options: SendHoldingsOptions) {
    this.#options = options;
  }

  /** @returns the call that the send must end @throws QuotaExceeded, before anything is counted */
  take(user: string | undefined, send: SendRequest, call: SendCall): SendCall {
    const { quotas } = this.#options;
    const countsTransactions = quotas.limits(user, "openTransactions");
    const countsLiteTopics = quotas.limits(user, "liteTopics") && !isCopyTopic(send.topic);
    if (user === undefined || !(countsTransactions || countsLiteTopics)) return call;
    const properties = parseProperties(send.properties);
    const isTransaction = countsTransactions && !send.batch && isHalf(send.reconsumeTimes, properties);
    const queues = countsLiteTopics ? lightQueuesOf(send.topic, properties) : [];
    if (!isTransaction && queues.length === 0) return call;
    const refusal = quotas.refusal(user, "openTransactions", Number(isTransaction)) ??
      this.#refusalOfQueues(user, queues);
    if (refusal !== undefined) throw refusal;
    const liteTopics = queues.map((queue) => this.#takeQueue(user, queue));
    if (isTransaction) quotas.hold(user, "openTransactions", 1);
    const endTransaction = () => quotas.hold(user, "openTransactions", -1);
    return {
      connection: call.connection,
      answer: (result) => {
        for (const one of liteTopics) one.pendingCount--;
        if (isTransaction) this.#options.transactions.whenEnded(result.queueOffset, endTransaction);
        call.answer(result);
      },
      fail(error) {
        for (const one of liteTopics) one.pendingCount--;
        if (isTransaction) endTransaction();
        call.fail(error);
      },
      release: () => call.release(),
    };
  }

  #refusalOfQueues(user: string, queues: readonly string[]): Error | undefined {
    const { quotas, store } = this.#options;
    if (queues.every((queue) => store.nextOffset(queue, 0) > 0)) return undefined;
    this.#forgetExpired();
    const isNew = (queue: string) => !this.#liteTopics.has(queue) && store.nextOffset(queue, 0) === 0;
    return quotas.refusal(user, "liteTopics", queues.filter(isNew).length, ResponseCode.LMQ_QUOTA_EXCEEDED);
  }

  /** A queue without a known user counts for the next user that sends to it. */
  #takeQueue(user: string, queue: string): LiteTopic {
    let liteTopic = this.#liteTopics.get(queue);
    if (liteTopic === undefined) {
      liteTopic = { user, pendingCount: 0 };
      this.#liteTopics.set(queue, liteTopic);
      this.#options.quotas.hold(user, "liteTopics", 1);
    }
    liteTopic.pendingCount++;
    return liteTopic;
  }

  #forgetExpired(): void {
    const { quotas, store, clock } = this.#options;
    if (clock.monotonicMs() - this.#sweptMs < SWEEP_MS) return;
    this.#sweptMs = clock.monotonicMs();
    for (const [queue, { user, pendingCount }] of this.#liteTopics) {
      if (pendingCount > 0 || store.nextOffset(queue, 0) > 0) continue;
      this.#liteTopics.delete(queue);
      quotas.hold(user, "liteTopics", -1);
    }
  }
}

/** Lite topics and other light queues share the broker's limit, `maxLmqConsumeQueueNum`. */
function lightQueuesOf(topic: string, properties: ReadonlyMap<string, string>): string[] {
  const liteTopic = properties.get(Property.LITE_TOPIC);
  if (liteTopic !== undefined) return [liteQueueOf(topic, liteTopic)];
  return [...new Set(properties.get(Property.INNER_MULTI_DISPATCH)?.split(",").filter(isLightQueue))];
}
