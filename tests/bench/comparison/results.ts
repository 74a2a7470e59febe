// SPDX-License-Identifier: Apache-2.0
/** The data of the comparison, as `docs/reference/performance.json` keeps it. */

export const RESULTS_FILE = "docs/reference/performance.json";

/** The parts of the table on replicated clusters. */
export const SET_PARTS = ["set-rmq", "set-nats", "set-kafka", "set-apache"] as const;
export const PART_NAMES = [
  "start",
  "sends",
  "backlog",
  "latency",
  "cold",
  "grpc",
  "sync",
  ...SET_PARTS,
] as const;
export type PartName = typeof PART_NAMES[number];

/** The floor is a native stand-in that does the least possible work. */
export const SERVER_NAMES = ["rmq", "Apache", "NATS", "Kafka", "floor"] as const;
export type ServerName = typeof SERVER_NAMES[number];

export interface WarmUp {
  readonly seconds: number;
  /** False if the time ran out first. */
  readonly isSteady: boolean;
  /** Messages per second in each window, in order. */
  readonly rates: readonly number[];
  /** The share of a core that the server's compilers used in the last windows. */
  readonly compilerShare: number;
}

/** Medians of one server under one load. Each load reports only some. */
export interface Figures {
  readonly messagesPerSecond?: number;
  readonly cpuMicrosPerMessage?: number;
  readonly p50Micros?: number;
  readonly p99Micros?: number;
  readonly startMs?: number;
  readonly residentBytes?: number;
  /** The share of the log that stayed in the page cache after eviction. */
  readonly cachedShare?: number;
}

export interface Cell extends Figures {
  readonly warmUp?: WarmUp;
  readonly rounds?: readonly Figures[];
}

export type Row = Partial<Record<ServerName, Cell>>;

export interface Part {
  readonly date: string;
  readonly machine: string;
  readonly versions: Partial<Record<ServerName, string>>;
  /** By the name of the load. */
  readonly rows: Record<string, Row>;
  /** What a reader must know to judge the figures, such as failed calls or a busy machine. */
  readonly notes: readonly string[];
}

export type Results = Partial<Record<PartName, Part>>;

/** Numbers keep four digits, and each list of numbers and each round takes one line. */
export function formatResults(results: Results): string {
  const rounded = (_key: string, value: unknown) =>
    typeof value === "number" ? Number(value.toPrecision(4)) : value;
  const json = JSON.stringify(results, rounded, 2);
  return `${json.replace(/\[[\d\s.,]+\]|(?<=^ +)\{[^{}]+\}/gm, (flat) => flat.replace(/\s+/g, " "))}\n`;
}
