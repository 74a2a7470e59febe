// SPDX-License-Identifier: Apache-2.0
import type { MessageStore } from "../../store/message_store.ts";
import type { BrokerContext } from "../context.ts";
import { Durability, type Outcome } from "./durability.ts";
import { type ReplicaPolicy, replicaPolicy, type Replicas } from "./replica_policy.ts";
import type { ServiceStore } from "./service_store.ts";

/** Where a service (delays, timers, POP) appends its messages, and how it learns that they are stored. */
export interface AppendTarget {
  readonly store: ServiceStore;
  /** Other brokers store the messages. */
  readonly isRemote?: boolean;
  readonly durability: Pick<Durability, "when">;
  /** Calls back when the record that ends at `endOffset` is as safe as an acknowledged send. */
  readonly whenStored: (endOffset: number, settle: (outcome: Outcome) => void) => void;
}

/**
 * @param ofSet what the master of a controlled set waits for, in place of `slaves`
 * @returns `requireMembers`, if the policy has one, throws while too few slaves are in sync
 */
export function openDurability(
  { settings, clock, onStop }: BrokerContext,
  store: MessageStore,
  slaves: Replicas,
  ofSet?: { policy: ReplicaPolicy; replicas: Replicas },
): { durability: Durability; requireMembers: (() => void) | undefined } {
  const { policy, replicas } = ofSet ?? { policy: replicaPolicy(settings()), replicas: slaves };
  const durability = new Durability({
    flushMode: settings().flushMode,
    syncFlushTimeoutMs: settings().syncFlushTimeoutMs,
    store,
    clock,
    replication: policy && { policy, replicas },
  });
  onStop(() => durability.stop());
  return { durability, requireMembers: policy?.requireMembers && (() => policy.requireMembers!(replicas)) };
}
