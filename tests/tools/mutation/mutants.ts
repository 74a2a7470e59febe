// SPDX-License-Identifier: Apache-2.0
/** Small defects to plant in the source. Stryker finds the places; its own runners can't drive Bun's tests. */
import { Instrumenter } from "@stryker-mutator/instrumenter";
import type { SeededRandom } from "../../harness/seeded_random.ts";

export interface Area {
  /** Folders under `src/`. */
  readonly sources: readonly string[];
  /** How the paths of the nearest test files begin, under `tests/`. Other tests get no chance to catch a mutant. */
  readonly tests: readonly string[];
}

/** The folders in which a defect loses messages or serves strangers. A sample takes equally many from each area. */
export const AREAS: Record<string, Area> = {
  log: {
    sources: ["store/log", "store/recovery", "store/checkpoint"],
    tests: [
      "unit/store/log/",
      "unit/store/recovery/",
      "unit/store/checkpoint/",
      "unit/store/message_store",
      "unit/store/inner_batches",
      "unit/store/invariants",
      "unit/store/record_crc",
      "unit/store/settings",
      "unit/store/queues/queue_states",
      "unit/store/power_cut",
      "unit/broker/send/fast/",
      "simulation/fault/damage",
      "simulation/fault/disk_fault",
    ],
  },
  pop: {
    sources: ["broker/pop"],
    tests: ["unit/broker/pop/", "unit/broker/copies/operations", "unit/cli/admin/group/"],
  },
  dedup: { sources: ["broker/dedup"], tests: ["unit/broker/dedup/", "unit/cli/admin/topic/dedup"] },
  retention: {
    sources: ["broker/retention", "store/retention", "store/cleaning"],
    tests: ["unit/broker/retention/", "unit/store/retention/", "unit/store/cleaning/", "unit/store/settings"],
  },
  replication: {
    sources: ["broker/replication"],
    tests: ["unit/broker/replication/"],
  },
  access: { sources: ["access"], tests: ["unit/access/", "unit/cli/admin/access/", "unit/mqtt/permissions"] },
  mqtt: {
    sources: ["mqtt/cluster"],
    tests: ["unit/mqtt/cluster", "unit/mqtt/masters_", "unit/mqtt/filter_list"],
  },
  deployment: { sources: ["deploy", "cli/admin/cluster"], tests: ["unit/deploy/"] },
};

/** Wording is not behaviour, and the type check catches a missing `?.` or field. */
const LEFT_OUT = ["StringLiteral", "OptionalChaining", "ObjectLiteral"];
/** These replacements may bind less tightly than the original. */
const NEEDS_PARENTHESES = new Set(["LogicalOperator", "ArithmeticOperator", "EqualityOperator"]);
const SILENT_LOG = new Proxy({}, { get: () => () => false });

export interface Mutant {
  readonly file: string;
  /** Lines count from 1. */
  readonly line: number;
  readonly column: number;
  readonly original: string;
  readonly replacement: string;
}

export interface Instrumented {
  readonly mutants: Mutant[];
  /** Each source with calls that tell `probe.ts` which mutants, by index, a test reaches. It has no defect. */
  readonly probed: Record<string, string>;
}

/** @param sources the text of each file */
export async function instrument(sources: Record<string, string>): Promise<Instrumented> {
  const { files, mutants } = await new Instrumenter(SILENT_LOG).instrument(
    Object.entries(sources).map(([name, content]) => ({ name, content, mutate: true })),
    { plugins: null, excludedMutations: LEFT_OUT, ignorers: [] },
  );
  const planted = mutants.filter(({ status }) => status !== "Ignored");
  const indexes = new Map(planted.map(({ id }, index) => [id, index]));
  // Stryker's own switches and counters would make the tests several times slower.
  const withCheapProbes = (code: string) =>
    code.replaceAll(/stryMutAct_\w+\("\d+"\)/g, "false").replaceAll(
      /stryCov_\w+\(("[^)]*)\)/g,
      (_, ids) => `globalThis.reachMutants?.(${JSON.parse(`[${ids}]`).map((id: string) => indexes.get(id))})`,
    );
  return {
    probed: Object.fromEntries(files.map(({ name, content }) => [name, withCheapProbes(content)])),
    mutants: planted.map(({ fileName, location: { start, end }, mutatorName, replacement }) => {
      const source = sources[fileName];
      return {
        file: fileName,
        line: start.line + 1,
        column: start.column,
        original: source.slice(
          indexOf(source, start.line, start.column),
          indexOf(source, end.line, end.column),
        ),
        replacement: NEEDS_PARENTHESES.has(mutatorName) ? `(${replacement})` : replacement,
      };
    }),
  };
}

function indexOf(source: string, lineCount: number, column: number): number {
  return source.split("\n", lineCount).reduce((index, line) => index + line.length + 1, column);
}

export function mutated(source: string, { line, column, original, replacement }: Mutant): string {
  const start = indexOf(source, line - 1, column);
  return source.slice(0, start) + replacement + source.slice(start + original.length);
}

export function describe({ file, line, column, original, replacement }: Mutant): string {
  const short = (code: string) => code.replaceAll(/\s+/g, " ").replace(/(?<=^.{70}).+/, "…");
  return `${file}:${line}:${column + 1} ${short(original)} → ${short(replacement)}`;
}

/** Draws `count` of the mutants, each with the same chance. @returns their indexes, in the order of the source */
export function sample(mutants: readonly Mutant[], count: number, random: SeededRandom): number[] {
  const drawn = new Set<number>();
  while (drawn.size < Math.min(count, mutants.length)) drawn.add(random.between(0, mutants.length - 1));
  return [...drawn].sort((a, b) => a - b);
}
