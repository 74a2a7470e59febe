// SPDX-License-Identifier: Apache-2.0
import { Decisions } from "./decisions.ts";
import { DelayedCounts } from "./delayed_counts.ts";
import type { Diagnostics, DiagnosticsParts } from "./diagnostics.ts";
import { Standstills } from "./standstills.ts";

export function openDiagnostics(parts: DiagnosticsParts): Diagnostics {
  return {
    ...parts,
    standstills: new Standstills(parts),
    decisions: new Decisions(parts),
    delayedCounts: new DelayedCounts(parts),
  };
}
