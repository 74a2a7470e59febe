// SPDX-License-Identifier: Apache-2.0
import { workerData } from "node:worker_threads";

/** How many brokers, each in a thread, divide the memory and the file descriptors of this process. */
export function brokersInProcess(): number {
  return (workerData as { brokerCount?: number } | null)?.brokerCount ?? 1;
}
