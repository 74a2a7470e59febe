// SPDX-License-Identifier: Apache-2.0
import { memoryBudget } from "../../base/memory/memory_budget.ts";
import { area, key } from "../key.ts";
import { long } from "../kinds.ts";

const MIN_BYTES = 128 << 20;

export const memoryArea = area("Memory", {
  maxMemoryBytes: key(long("bytes"), 0, {
    reject: (bytes) =>
      bytes > 0 && bytes < MIN_BYTES ? `a broker needs at least ${MIN_BYTES} bytes` : undefined,
  }).as("memory", (bytes) => memoryBudget(bytes))
    .doc(
      "The broker's [memory budget](../operate/memory.md); 0: the limit of its container or systemd unit, else the machine's memory.",
    ),
});
