// SPDX-License-Identifier: Apache-2.0
/**
 * The long poll of a simple consumer on a topic with several masters. Such a client waits on one queue after the
 * other, so it would find a message on another master only many polls later.
 */
import { atMost } from "../../base/loop/at_most.ts";
import { type Call, resultOf } from "../../broker/call.ts";
import type { PopResult } from "../../broker/operations.ts";
import { notificationRequest, notificationResponse, withPopExtras } from "../../protocol/headers/pop.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { readableQueueCount } from "../../protocol/topic_rules.ts";
import type { Backend, Queues } from "../backend.ts";
import type { Master } from "../topic_routes.ts";

type Pop = Parameters<Queues["pop"]>[0];

/** How often a waiting consumer looks at the other masters. */
const LOOK_MS = 2000;
/** How long a master may take to say whether it has messages. The consumer's own master waits meanwhile. */
const ANSWER_MS = 250;

/** @param callOf the call that takes the result of one master; only one of them is answered */
export function popFromAnyMaster(
  broker: Backend,
  first: Queues,
  pop: Pop,
  callOf: (queues: Queues) => Call<PopResult>,
): void {
  const { routes } = broker;
  // Clients ask one broker for routes and poll at all. A slow name server must not delay the poll.
  const loading = Promise.resolve(routes.load(pop.topic)).catch(() => {});
  const otherMasters = () =>
    routes.get(pop.topic)?.masters
      .filter((one) => one.brokerName !== first.brokerName && readableQueueCount(one) > 0);
  const call = callOf(first);
  if (otherMasters()?.length === 0) return first.pop(pop, call);

  async function poll(): Promise<void> {
    const endMs = broker.clock.monotonicMs() + pop.pollTime;
    let result = await popOnce(first, { ...pop, pollTime: 0 }, call);
    while (result.code === ResponseCode.POLLING_TIMEOUT || result.code === ResponseCode.PULL_NOT_FOUND) {
      call.release();
      if (otherMasters() === undefined) await atMost(broker.clock, ANSWER_MS, loading);
      const other = await masterWithMessages(broker, otherMasters() ?? [], pop);
      if (call.connection.closed) return;
      const found = other && await popOnce(other, { ...pop, pollTime: 0 }, call).catch(() => undefined);
      if (found?.code === ResponseCode.SUCCESS) return callOf(other!).answer(found);
      const pollTime = Math.min(LOOK_MS, Math.floor(endMs - broker.clock.monotonicMs()));
      if (pollTime <= 0 || call.connection.closed) break;
      const startMs = broker.clock.monotonicMs();
      result = await popOnce(first, { ...pop, pollTime }, call);
      // A master that stops ends its long polls early, and holds no new ones.
      if (broker.clock.monotonicMs() - startMs < pollTime / 2) break;
    }
    call.answer(result);
  }
  poll().catch((error) => call.fail(error));
}

function popOnce(queues: Queues, pop: Pop, { connection }: Call<PopResult>): Promise<PopResult> {
  return resultOf(connection, (call) => queues.pop(pop, call));
}

/** Only asks, because a pop that is answered too late would leave its messages invisible. */
async function masterWithMessages(
  broker: Backend,
  masters: readonly Master[],
  pop: Pop,
): Promise<Queues | undefined> {
  const request = {
    code: RequestCode.NOTIFICATION,
    fields: withPopExtras(notificationRequest).encode({
      ...pop,
      pollTime: 0,
      bornTime: broker.clock.nowMs(),
    }),
  };
  const names: string[] = [];
  const asking = masters.map(async ({ address, brokerName }) => {
    const { fields } = await broker.routes.ask(address, request, LOOK_MS);
    if (notificationResponse.decode(fields).hasMsg) names.push(brokerName);
  });
  await atMost(broker.clock, ANSWER_MS, Promise.allSettled(asking));
  return names.length === 0
    ? undefined
    : broker.queuesOf(pop.topic, names[Math.floor(Math.random() * names.length)]);
}
