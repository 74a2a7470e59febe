// SPDX-License-Identifier: Apache-2.0
import { clientBuffers } from "./client_buffers.ts";
import { clientConnections } from "../os/descriptors.ts";
import { garbage } from "./garbage.ts";
import type { MemoryBudget } from "./memory_budget.ts";

/** Sizes what all ports of this thread share. Call it before they open. */
export function applyBudget(budget: MemoryBudget): void {
  clientBuffers.resize(budget);
  clientConnections.resize(budget);
  garbage.resize(budget);
}
