// SPDX-License-Identifier: Apache-2.0
/**
 * The long poll of a simple consumer on a topic with several masters. Such a client waits on one queue after the
 * other, so it would find a message on another master only many polls later. A lite consumer never would.
 */
import { atMost } from "../../base/loop/at_most.ts";
import { type Call, resultOf } from "../../broker/call.ts";
import type { PopResult } from "../../broker/operations.ts";
import { notificationRequest, notificationResponse, withPopExtras } from "../../protocol/headers/pop.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { readableQueueCount } from "../../protocol/topic_rules.ts";
import type { Backend, Queues } from "../backend.ts";
import type { Master } from "../../requests/topic_routes.ts";

type Pop = Parameters<Queues["pop"]>[0];
type LitePop = Parameters<Queues["popLite"]>[0];
/** The call that takes the result of one master; only one of them is answered. */
type CallOf = (queues: Queues) => Call<PopResult>;

interface Poll {
  readonly topic: string;
  readonly pollTime: number;
  readonly startsElsewhere: boolean;
  pop(queues: Queues, pollTime: number, call: Call<PopResult>): void;
  /** Only asks, because a pop that is answered too late would leave its messages invisible. */
  mayHaveMessages(address: string): Promise<boolean>;
}

/** How often a waiting consumer looks at the other masters. */
const LOOK_MS = 2000;
/** How long a master may take to say whether it has messages. The consumer's own master waits meanwhile. */
const ANSWER_MS = 250;
/** The part of lite polls that start at the other masters, whose backlog would otherwise wait for a pause. */
const LITE_ELSEWHERE_SHARE = 0.1;

export function popFromAnyMaster(broker: Backend, first: Queues, pop: Pop, callOf: CallOf): void {
  pollAnyMaster(broker, first, callOf, {
    topic: pop.topic,
    pollTime: pop.pollTime,
    startsElsewhere: false,
    pop: (queues, pollTime, call) => queues.pop(pollTime === pop.pollTime ? pop : { ...pop, pollTime }, call),
    async mayHaveMessages(address) {
      const fields = withPopExtras(notificationRequest).encode({
        ...pop,
        pollTime: 0,
        bornTime: broker.clock.nowMs(),
      });
      const answer = await broker.routes.ask(address, { code: RequestCode.NOTIFICATION, fields }, LOOK_MS);
      return notificationResponse.decode(answer.fields).hasMsg;
    },
  });
}

export function popLiteFromAnyMaster(broker: Backend, first: Queues, pop: LitePop, callOf: CallOf): void {
  pollAnyMaster(broker, first, callOf, {
    topic: pop.topic,
    pollTime: pop.pollTime,
    startsElsewhere: Math.random() < LITE_ELSEWHERE_SHARE,
    pop: (queues, pollTime, call) => queues.popLite({ ...pop, pollTime }, call),
    // No request tells whether a client's lite topics have messages, so any master that responds may have some.
    async mayHaveMessages(address) {
      const fields = { topic: pop.topic, queueId: "0" };
      await broker.routes.ask(address, { code: RequestCode.GET_MAX_OFFSET, fields }, LOOK_MS);
      return true;
    },
  });
}

function pollAnyMaster(broker: Backend, first: Queues, callOf: CallOf, poll: Poll): void {
  const { routes } = broker;
  // Clients ask one broker for routes and poll at all. A slow name server must not delay the poll.
  const loading = Promise.resolve(routes.load(poll.topic)).catch(() => {});
  const otherMasters = () =>
    routes.get(poll.topic)?.masters
      .filter((one) => one.brokerName !== first.brokerName && readableQueueCount(one) > 0);
  const call = callOf(first);
  if (otherMasters()?.length === 0) return poll.pop(first, poll.pollTime, call);
  const popOnce = (queues: Queues, pollTime: number) =>
    resultOf<PopResult>(call.connection, (one) => poll.pop(queues, pollTime, one));

  /** @returns whether the poll is over */
  async function tryOthers(): Promise<boolean> {
    call.release();
    if (otherMasters() === undefined) await atMost(broker.clock, ANSWER_MS, loading);
    for (const other of await promisingMasters(broker, otherMasters() ?? [], poll)) {
      if (call.connection.closed) break;
      const found = await popOnce(other, 0).catch(() => undefined);
      if (found?.code !== ResponseCode.SUCCESS) continue;
      callOf(other).answer(found);
      return true;
    }
    return call.connection.closed;
  }

  async function run(): Promise<void> {
    const endMs = broker.clock.monotonicMs() + poll.pollTime;
    if (poll.startsElsewhere && await tryOthers()) return;
    let result = await popOnce(first, 0);
    while (result.code === ResponseCode.POLLING_TIMEOUT || result.code === ResponseCode.PULL_NOT_FOUND) {
      if (await tryOthers()) return;
      const pollTime = Math.min(LOOK_MS, Math.floor(endMs - broker.clock.monotonicMs()));
      if (pollTime <= 0) break;
      const startMs = broker.clock.monotonicMs();
      result = await popOnce(first, pollTime);
      // A master that stops ends its long polls early, and holds no new ones.
      if (broker.clock.monotonicMs() - startMs < pollTime / 2) break;
    }
    call.answer(result);
  }
  run().catch((error) => call.fail(error));
}

/** The masters that may have messages, in random order. */
async function promisingMasters(broker: Backend, masters: readonly Master[], poll: Poll): Promise<Queues[]> {
  const names: string[] = [];
  const asking = masters.map(async ({ address, brokerName }) => {
    if (await poll.mayHaveMessages(address)) {
      names.splice(Math.floor(Math.random() * (names.length + 1)), 0, brokerName);
    }
  });
  await atMost(broker.clock, ANSWER_MS, Promise.allSettled(asking));
  return names.flatMap((name) => broker.queuesOf(poll.topic, name) ?? []);
}
