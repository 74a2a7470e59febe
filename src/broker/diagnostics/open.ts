// SPDX-License-Identifier: Apache-2.0
import { Decisions } from "./decisions.ts";
import { DelayedCounts } from "./delayed_counts.ts";
import type { Diagnostics, DiagnosticsParts } from "./diagnostics.ts";
import { LetterIds } from "./letter_ids.ts";
import { StallTracker } from "./stall_tracker.ts";

export function openDiagnostics(parts: DiagnosticsParts): Diagnostics {
  return {
    clock: parts.clock,
    store: parts.store,
    durability: parts.durability,
    storeHost: parts.storeHost,
    delay: parts.delay,
    topics: parts.topics,
    offsets: parts.offsets,
    clients: parts.clients,
    pop: parts.pop,
    groups: parts.groups,
    lite: parts.lite,
    settings: parts.settings,
    protocols: parts.protocols,
    isSlave: parts.isSlave,
    keep: parts.keep,
    locks: parts.locks,
    hold: parts.hold,
    statistics: parts.statistics,
    timers: parts.timers,
    transactions: parts.transactions,
    consumes: parts.consumes,
    allows: parts.allows,
    isHandedOver: parts.isHandedOver,
    stalls: new StallTracker(parts),
    decisions: new Decisions(parts),
    delayedCounts: new DelayedCounts(parts),
    letterIds: new LetterIds(parts),
  };
}
