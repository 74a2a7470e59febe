// SPDX-License-Identifier: Apache-2.0
/** The result of `rmq bench` as text. */
import type { BenchResult, Plan } from "../../admin/bench/bench.ts";
import type { Throughput } from "../../admin/bench/meter.ts";
import type { Output } from "../command/output.ts";
import { counted, formatBytes, formatRate } from "../command/text.ts";

/** The benchmark has one thread, so near one core it is the limit. */
const SATURATED_CORES = 0.9;
const REACHED_SHARE = 0.9;

const numbers = (...heads: string[]) => heads.map((head) => ({ head, isNumber: true } as const));

export async function printBench(out: Output, plan: Plan, result: BenchResult): Promise<void> {
  const { send, consume, brokers, measuredMs, clientCores } = result;
  const size = plan.send === undefined ? "" : `, bodies of ${plan.send.bodyBytes} bytes`;
  await out.line(
    `${plan.topic} on ${counted(plan.masters.length, "master")}${size}, ${
      (measuredMs / 1000).toFixed(1)
    } s\n`,
  );
  await out.table({
    columns: [
      { head: "SIDE" },
      ...numbers("MESSAGES", "MSGS/S", "MIB/S", "P50-MS", "P90-MS", "P99-MS", "P99.9-MS", "MAX-MS"),
    ],
    rows: [...send ? [rowOf("send", send)] : [], ...consume ? [rowOf("consume", consume)] : []],
  });
  await out.line();
  await out.table({
    columns: [{ head: "BROKER" }, ...numbers("ID", "CORES", "CPU-US/MSG", "LOG-BYTES/MSG", "MEMORY")],
    rows: brokers.map(({ name, id, cores, cpuUsPerMessage, logBytesPerMessage, memoryBytes }) => [
      name,
      id,
      fixed(cores, 2),
      fixed(cpuUsPerMessage, 1),
      fixed(logBytesPerMessage, 0),
      memoryBytes === null ? "-" : formatBytes(memoryBytes),
    ]),
  });
  if (send && plan.perSecond < Infinity && send.messagesPerSecond < plan.perSecond * REACHED_SHARE) {
    await out.line(`\n--rate ${plan.perSecond} was not reached, so the figures are not those of that rate.`);
  }
  const advice = clientCores < SATURATED_CORES
    ? ""
    : " and may be the limit; run several at once to load the brokers further";
  await out.line(`\nThis command used ${clientCores.toFixed(2)} cores${advice}.`);
}

function rowOf(side: string, { messages, messagesPerSecond, bytesPerSecond, latencyMs }: Throughput) {
  const latencies = (["p50", "p90", "p99", "p999", "max"] as const).map((name) =>
    fixed(latencyMs?.[name], 2)
  );
  return [side, messages, formatRate(messagesPerSecond), fixed(bytesPerSecond / 2 ** 20, 1), ...latencies];
}

function fixed(value: number | null | undefined, digits: number): string {
  return value?.toFixed(digits) ?? "-";
}
