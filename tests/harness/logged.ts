// SPDX-License-Identifier: Apache-2.0
import { configure, type LogLevel, type LogRecord, reset } from "@logtape/logtape";

/** Collects log records of `lowestLevel` and above during `run`, which can read them as they arrive. */
export async function logged(
  run: (soFar: () => string[]) => unknown,
  lowestLevel: LogLevel = "warning",
): Promise<string[]> {
  const records: LogRecord[] = [];
  const soFar = () => records.map(({ message }) => message.join(""));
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
