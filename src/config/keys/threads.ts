// SPDX-License-Identifier: Apache-2.0
import { area, type ComputedDefault, ignored, ignoredKey } from "../key.ts";
import { count } from "../kinds.ts";

/** A default that follows the number of processors, as Apache computes it. */
function perProcessors(words: string, compute: (processors: number) => number): ComputedDefault {
  return { words, of: (machine) => String(compute(machine.processors)) };
}

const UP_TO_4 = perProcessors("processors, at most 4", (processors) => Math.min(processors, 4));
const TWICE_AND_16 = perProcessors("16 + 2 × processors", (processors) => 16 + 2 * processors);

export const threadArea = area("Threads", {
  sendMessageThreadPoolNums: ignoredKey(count(), UP_TO_4),
  putMessageFutureThreadPoolNums: ignoredKey(count(), UP_TO_4),
  pullMessageThreadPoolNums: ignoredKey(count(), TWICE_AND_16),
  litePullMessageThreadPoolNums: ignoredKey(count(), TWICE_AND_16),
  ...ignored(`ackMessageThreadPoolNums=16`),
  processReplyMessageThreadPoolNums: ignoredKey(count(), TWICE_AND_16),
  queryMessageThreadPoolNums: ignoredKey(
    count(),
    perProcessors("8 + processors", (processors) => 8 + processors),
  ),
  ...ignored(`
    adminBrokerThreadPoolNums=16  clientManageThreadPoolNums=32  consumerManageThreadPoolNums=32
    loadBalanceProcessorThreadPoolNums=32
  `),
  heartbeatThreadPoolNums: ignoredKey(
    count(),
    perProcessors("processors, at most 32", (processors) => Math.min(processors, 32)),
  ),
  endTransactionThreadPoolNums: ignoredKey(
    count(),
    perProcessors(
      "8 + 2 × processors",
      (processors) => Math.max(8 + 2 * processors, 4 * Math.min(processors, 4)),
    ),
  ),
  ...ignored(`recoverThreadPoolNums=32  *recoverConcurrently=false`),
}, "A broker runs on one event loop and has no thread pools.");

export const waitingArea = area("Request queues", {
  ...ignored(`
    sendThreadPoolQueueCapacity=10000  putThreadPoolQueueCapacity=10000  pullThreadPoolQueueCapacity=100000
    litePullThreadPoolQueueCapacity=100000  ackThreadPoolQueueCapacity=100000
    replyThreadPoolQueueCapacity=10000  queryThreadPoolQueueCapacity=20000
    clientManagerThreadPoolQueueCapacity=1000000  consumerManagerThreadPoolQueueCapacity=1000000
    heartbeatThreadPoolQueueCapacity=50000  endTransactionPoolQueueCapacity=100000
    adminBrokerThreadPoolQueueCapacity=10000  loadBalanceThreadPoolQueueCapacity=100000
    brokerFastFailureEnable=true  waitTimeMillsInSendQueue:ms64=200  waitTimeMillsInPullQueue:ms64=5000
    waitTimeMillsInLitePullQueue:ms64=5000  waitTimeMillsInHeartbeatQueue:ms64=31000
    waitTimeMillsInTransactionQueue:ms64=3000  waitTimeMillsInAckQueue:ms64=3000
    waitTimeMillsInAdminBrokerQueue:ms64=5000
  `),
}, "Under load, rmq applies backpressure to connections instead.");
