// SPDX-License-Identifier: Apache-2.0
import { configure, type LogLevel, type LogRecord, reset } from "@logtape/logtape";
import { PROCESS_ENDED } from "./memory_files.ts";

/** Collects log records of `lowestLevel` and above during `run`, which can read them as they arrive. */
export async function logged(
  run: (soFar: () => string[]) => unknown,
  lowestLevel: LogLevel = "warning",
): Promise<string[]> {
  const records: LogRecord[] = [];
  // A killed process logs nothing, but the timers of a store that an earlier test has killed still run.
  const soFar = () =>
    records.map(({ message }) => message.join("")).filter((line) => !line.includes(PROCESS_ENDED));
  await configure({
    sinks: { list: (record) => void records.push(record) },
    loggers: [
      { category: "rmq", sinks: ["list"], lowestLevel },
      { category: ["logtape", "meta"], sinks: [] },
    ],
  });
  try {
    await run(soFar);
  } finally {
    await reset();
  }
  return soFar();
}
