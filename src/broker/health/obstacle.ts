// SPDX-License-Identifier: Apache-2.0
/** What keeps a broker from serving: the one answer behind `/readyz`, gRPC's health service, `rmq_ready` and `doctor`. */
import type { Obstacle } from "../../protocol/bodies/broker_health.ts";
import { slaveProblemTexts } from "../../protocol/bodies/slave_problem.ts";
import type { MessageStore } from "../../store/message_store.ts";
import type { Durability } from "../durability/durability.ts";

export interface ObstacleSources {
  readonly store: Pick<MessageStore, "trouble" | "refusal" | "hangingSync">;
  readonly durability: Pick<Durability, "slaveProblem">;
  readonly lacksAccessLease: () => boolean;
  readonly catalogObstacle: () => string | undefined;
  readonly replicaSet: { readonly isOutOfSync: boolean };
}

/** A broker that is drained or read-only on purpose has no obstacle: its consumers still need it. */
export function obstacleOf(sources: ObstacleSources): Obstacle | undefined {
  const { store, durability, lacksAccessLease, replicaSet } = sources;
  const { trouble, hangingSync, refusal } = store;
  if (trouble !== undefined) {
    if (refusal?.reason === "REPLACED") return { cause: "replaced", text: trouble };
    const isFull = refusal === undefined || refusal.reason === "DISK_FULL";
    return { cause: isFull ? "diskFull" : "diskFailed", text: trouble };
  }
  if (hangingSync !== undefined) return { cause: "diskHangs", text: hangingSync };
  if (lacksAccessLease()) {
    return {
      cause: "accessLease",
      text: "clients are refused: the access lease has lapsed (accessLeaseTime)",
    };
  }
  const ofCatalog = sources.catalogObstacle();
  if (ofCatalog !== undefined) return { cause: "catalog", text: `clients are refused: ${ofCatalog}` };
  // A supervisor stops the next member once this one is ready.
  if (replicaSet.isOutOfSync) return { cause: "notInSync", text: "this slave is not in sync with a master" };
  const { slaveProblem } = durability;
  return slaveProblem && { cause: "tooFewSlaves", text: slaveProblemTexts(slaveProblem)[0], slaveProblem };
}
