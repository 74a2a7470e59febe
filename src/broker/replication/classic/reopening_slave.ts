// SPDX-License-Identifier: Apache-2.0
/** Runs a classic slave, and opens it again when it must copy its master's log anew. */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../../base/loop/clock.ts";
import { messageOf } from "../../../base/message_of.ts";

const logger = getLogger(["rmq", "broker"]);

const RETRY_MS = 5000;

/** @returns a broker that stays valid across openings */
export async function startReopeningSlave<B extends { stop(): Promise<void> }>(
  clock: Clock,
  open: (reopen: () => void) => Promise<B>,
): Promise<B> {
  let current: B;
  let opening: Promise<void>;
  let retry: Timer | undefined;
  let isStopped = false;
  const openAgain = async () => {
    // The broker has logged the error, and the next opening checks the store.
    await current.stop().catch(() => {});
    try {
      if (!isStopped) current = await open(reopen);
    } catch (error) {
      if (isStopped) return;
      logger.error("the broker can't be opened again: {error}", { error: messageOf(error) });
      retry = clock.after(RETRY_MS, reopen);
    }
  };
  const reopen = () => {
    opening = opening.then(openAgain, () => {});
  };
  const stop = async () => {
    isStopped = true;
    retry?.cancel();
    await opening;
    await current.stop();
  };
  opening = open(reopen).then((broker) => {
    current = broker;
  });
  await opening;
  return new Proxy({ ...current! }, {
    get: (_, name) => name === "stop" ? stop : Reflect.get(current, name),
  });
}
