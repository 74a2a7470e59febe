// SPDX-License-Identifier: Apache-2.0
/** The consumers of the TypeScript client. */
import { Consumer, type Message, SimpleConsumer } from "../../../../../src/client/mod.ts";
import { connectionOf, TOPIC } from "../producers.ts";
import { type Application, type Consuming, LEASE_MS } from "./application.ts";

const RETRY_DELAYS_MS = [3000, 15_000];
const MAX_HANDLING_MS = 12_000;

function optionsOf({ world, user, group }: Application) {
  return { ...connectionOf(world, user), group, subscriptions: { [TOPIC]: "*" }, from: "first" as const };
}

export function pull(application: Application): Consuming {
  const consumer = new Consumer({
    ...optionsOf(application),
    batchCount: 1,
    onMessages: async ([{ body }]) => {
      if (!await application.handle(body)) throw new Error("the handler fails");
    },
  });
  return { outcome: consumer.on("error", () => {}).start(), stop: () => consumer.stop() };
}

export function pop(application: Application, orderly = false): Consuming {
  const consumer = new SimpleConsumer({
    ...optionsOf(application),
    clientId: application.clientId,
    orderly,
    maxUnacked: 8,
    leaseMs: LEASE_MS,
    maxHandlingMs: MAX_HANDLING_MS,
    retryDelaysMs: RETRY_DELAYS_MS,
  });
  const onMessage = async (message: Message) => {
    if (!await application.handle(message.body, () => message.ack())) void message.retry();
  };
  return {
    outcome: consumer.on("error", () => {}).run(onMessage, { concurrency: 3 }),
    stop: () => consumer.stop(),
  };
}
