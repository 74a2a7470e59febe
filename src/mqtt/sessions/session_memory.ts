// SPDX-License-Identifier: Apache-2.0
/** Keeps sessions, their wills and their subscriptions within their share of the memory budget. */
import type { MemoryBudget } from "../../base/memory/memory_budget.ts";
import type { Counts } from "../counts.ts";
import type { Filters } from "../delivery/filters.ts";
import { MqttError } from "../wire/reasons.ts";

const SESSION_BYTES = 512;
const SUBSCRIPTION_BYTES = 384;
/** Sessions share a filter that they have in common. */
const FILTER_BYTES = 640;

interface Usage {
  readonly counts: Pick<Counts, "keptSessions" | "subscriptions">;
  readonly filters: Pick<Filters, "tree">;
  settings(): { readonly memory: MemoryBudget };
}

/** Call it before anything is added. What exists, or is restored, always stays. @throws MqttError */
export function requireSessionMemory({ counts, filters, settings }: Usage, willBytes: number): void {
  const bytes = counts.keptSessions * SESSION_BYTES + counts.subscriptions * SUBSCRIPTION_BYTES +
    filters.tree.size * FILTER_BYTES + willBytes;
  const maxBytes = settings().memory.bytesFor.mqttSessions;
  if (bytes < maxBytes) return;
  throw new MqttError(
    "quota_exceeded",
    `sessions and subscriptions may use ${maxBytes} bytes (maxMemoryBytes)`,
  );
}
