// SPDX-License-Identifier: Apache-2.0
/** Keeps MQTT's last full snapshot in the log, on masters and slaves, with or without an MQTT port. */
import { PrivateQueue } from "../../broker/state/private_queue.ts";
import { asBuffer } from "../../protocol/message/record.ts";
import { type Broker, CHANGES, CHECKPOINTS, STATE_TOPIC } from "../broker_view.ts";
import type { Checkpoint } from "./journal.ts";

/** @param snapshotLive writes a full snapshot of a server's state; undefined without a server */
export function stateHolder(broker: Broker, snapshotLive: () => Promise<void> | undefined) {
  return {
    name: "MQTT sessions and retained messages",
    firstNeededOffset: () => snapshotOffset(broker),
    async carryForward() {
      await (snapshotLive() ?? (await import("./stored_state.ts")).snapshotStored(broker));
    },
  };
}

/** Without a usable checkpoint, a start replays all changes. @throws I/O errors */
function snapshotOffset(broker: Broker): number {
  const checkpoints = new PrivateQueue(broker, STATE_TOPIC, CHECKPOINTS);
  const firstChange = broker.store.logOffsetFrom(STATE_TOPIC, CHANGES, 0);
  const last = checkpoints.maxOffset > checkpoints.minOffset
    ? checkpoints.recordAt(checkpoints.maxOffset - 1)
    : undefined;
  if (last === undefined) return firstChange;
  try {
    const { snapshot }: Checkpoint = JSON.parse(asBuffer(last.body).toString());
    return snapshot.full.startOffset;
  } catch {
    return firstChange;
  }
}
