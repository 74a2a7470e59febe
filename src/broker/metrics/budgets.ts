// SPDX-License-Identifier: Apache-2.0
/** Metrics of the budgets of memory and connections. */
import { clientBuffers } from "../../base/memory/client_buffers.ts";
import { CLIENT_SHARE, clientConnections } from "../../base/os/descriptors.ts";
import type { MemoryBudget } from "../../base/memory/memory_budget.ts";
import { type Family, gauge } from "../../base/metric_family.ts";

export function budgetMetrics({ totalBytes }: MemoryBudget): Family[] {
  return [
    gauge("rmq_memory_budget_bytes", "The memory budget (maxMemoryBytes)", () => totalBytes),
    gauge(
      "rmq_client_buffers_limit_bytes",
      "Memory for bytes in transit, on all ports",
      () => clientBuffers.limitBytes,
    ),
    {
      name: "rmq_client_buffers_bytes",
      help: "Incomplete requests, requests that wait to be stored, and unread responses",
      type: "gauge",
      samples: () =>
        Object.entries({ ...clientBuffers.heldBytes, storing: clientBuffers.storingBytes })
          .map(([use, value]) => ({ labels: { use }, value })),
    },
    {
      name: "rmq_client_buffers_evictions_total",
      help: "How often connections were closed because the buffers were full",
      type: "counter",
      samples: () => [{ labels: {}, value: clientBuffers.closedCount }],
    },
    gauge("rmq_client_connections", "Connections of all client ports", () => clientConnections.count),
    gauge(
      "rmq_client_connections_limit",
      "The connections that file descriptors and memory allow",
      () => clientConnections.maxCountFor(CLIENT_SHARE),
    ),
  ];
}
