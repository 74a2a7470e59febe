// SPDX-License-Identifier: Apache-2.0
/** Requires that sends and deliveries go on . */
import type { Message } from "./model/message.ts";
import { Producers, TOPIC } from "./producers.ts";
import { sleep } from "./runtime/process.ts";
import type { World } from "./world.ts";

/** Covers the slowest retry, the longest wait for an absent master, and the refresh of routes. */
const PROGRESS_MS = 200_000;

/** Waits until every set has acknowledged a new message. */
export async function requireSends(world: World): Promise<void> {
  const { model, scheduler, servers } = world;
  const producers = world.the(Producers);
  const endMs = scheduler.elapsedMs + PROGRESS_MS;
  const sendUntilStored = async (brokerName: string) => {
    while (!await producers.attempt(model.sent({ topic: TOPIC }), { brokerName })) {
      if (scheduler.elapsedMs > endMs) return model.fail("stuck", `${brokerName} acknowledges no send`);
      await sleep(3000);
    }
  };
  await world.call(producers.process, () => Promise.all(servers.sets.map(sendUntilStored)));
}

/** Waits in the operator's process until no reader is owed a message that `isAwaited` selects. */
export async function requireDeliveries(
  world: World,
  isAwaited: (message: Message, reader: string) => boolean = () => true,
): Promise<void> {
  const { model, scheduler, groups } = world;
  const endMs = scheduler.elapsedMs + PROGRESS_MS;
  const owed = (reader: string) => model.owed(reader).filter((id) => isAwaited(model.messages[id], reader));
  for (let pauseMs = 1000;; pauseMs = Math.min(2 * pauseMs, 8000)) {
    await sleep(pauseMs);
    // The dead letters come first, because a resend takes some off the list.
    const listed = await Promise.all(groups.map((group) => group.listDeadLetters()));
    const waiting = model.readers.find((reader) => owed(reader).length > 0);
    if (waiting === undefined && listed.every(Boolean)) return;
    for (const { decide } of world.features) await decide?.(world);
    if (scheduler.elapsedMs < endMs) continue;
    if (!listed.every(Boolean)) return model.fail("stuck", "the dead letters can't be listed");
    return model.neverGets(waiting!, owed(waiting!));
  }
}
