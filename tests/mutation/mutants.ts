// SPDX-License-Identifier: Apache-2.0
/** Small defects to plant in the source. Stryker finds the places; its own runners can't drive Bun's tests. */
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { Instrumenter } from "@stryker-mutator/instrumenter";
import type { SeededRandom } from "../harness/seeded_random.ts";
import { sourceFilesIn } from "./coverage.ts";

/** The folders in which a defect loses messages or serves strangers. A sample takes equally many from each area. */
export const AREAS: Record<string, readonly string[]> = {
  log: ["src/store/log", "src/store/recovery", "src/store/checkpoint"],
  pop: ["src/broker/pop"],
  dedup: ["src/broker/dedup"],
  retention: ["src/broker/retention", "src/store/retention", "src/store/cleaning"],
  replication: ["src/broker/replication", "src/log_shipping"],
  access: ["src/access"],
  mqtt: ["src/mqtt/cluster"],
  deployment: ["src/cli/admin/deployment"],
};

/** Wording is not behaviour, and the type check catches a missing `?.` or field. */
const LEFT_OUT = ["StringLiteral", "OptionalChaining", "ObjectLiteral"];
/** These replacements may bind less tightly than the original. */
const NEEDS_PARENTHESES = new Set(["LogicalOperator", "ArithmeticOperator", "EqualityOperator"]);
const SILENT_LOG = new Proxy({}, { get: () => () => false });

export interface Mutant {
  readonly file: string;
  /** Lines count from 1. */
  readonly firstLine: number;
  readonly lastLine: number;
  readonly column: number;
  readonly original: string;
  readonly replacement: string;
}

export async function mutantsOf(file: string, source: string): Promise<Mutant[]> {
  const { mutants } = await new Instrumenter(SILENT_LOG).instrument(
    [{ name: file, content: source, mutate: true }],
    { plugins: null, excludedMutations: LEFT_OUT, ignorers: [] },
  );
  return mutants.filter(({ status }) => status !== "Ignored").map(
    ({ location, mutatorName, replacement }) => {
      const { start, end } = location;
      return {
        file,
        firstLine: start.line + 1,
        lastLine: end.line + 1,
        column: start.column,
        original: source.slice(
          indexOf(source, start.line, start.column),
          indexOf(source, end.line, end.column),
        ),
        replacement: NEEDS_PARENTHESES.has(mutatorName) ? `(${replacement})` : replacement,
      };
    },
  );
}

function indexOf(source: string, lineCount: number, column: number): number {
  return source.split("\n", lineCount).reduce((index, line) => index + line.length + 1, column);
}

export function mutated(source: string, { firstLine, column, original, replacement }: Mutant): string {
  const start = indexOf(source, firstLine - 1, column);
  return source.slice(0, start) + replacement + source.slice(start + original.length);
}

export function describe({ file, firstLine, column, original, replacement }: Mutant): string {
  const short = (code: string) => code.replaceAll(/\s+/g, " ").replace(/(?<=^.{70}).+/, "…");
  return `${file}:${firstLine}:${column + 1} ${short(original)} → ${short(replacement)}`;
}

/** Draws files by their size, and one mutant of each. */
export async function sample(
  root: string,
  folders: readonly string[],
  count: number,
  random: SeededRandom,
): Promise<Mutant[]> {
  const files = folders.flatMap((folder) => sourceFilesIn(root, folder));
  const sizes = files.map((file) => statSync(join(root, file)).size);
  const totalBytes = sizes.reduce((sum, size) => sum + size, 0);
  const drawn = new Map<string, Mutant>();
  for (let tries = 0; drawn.size < count && tries < 20 * count; tries++) {
    let place = random.between(0, totalBytes - 1);
    const file = files[sizes.findIndex((size) => (place -= size) < 0)];
    const mutants = await mutantsOf(file, readFileSync(join(root, file), "utf8"));
    if (mutants.length === 0) continue;
    const mutant = mutants[random.between(0, mutants.length - 1)];
    drawn.set(describe(mutant), mutant);
  }
  return [...drawn.values()];
}
