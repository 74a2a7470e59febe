// SPDX-License-Identifier: Apache-2.0
/** Finds the test files, groups them into jobs, and orders those. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { isCore } from "./core.ts";

/** Estimated cores that a file of each kind keeps busy. Kinds start in this order, the longest first. */
export const CORES = { cluster: 0.8, interop: 0.4, servers: 0.3, simulation: 0.65, unit: 0.5 };
type Kind = keyof typeof CORES;

/** Test files that run in one process. */
export interface Job {
  readonly files: readonly string[];
  readonly kind: Kind;
  /** Whether it runs stock clients, Apache's servers, etcd or the like. */
  readonly hasForeignPrograms: boolean;
}

/** Loading and compiling the broker costs more than most files' tests, so this many share a process. */
const FILES_PER_JOB = 10;
/** Core files are cheaper still, and share a process with their whole top folder. */
const CORE_FILES_PER_JOB = 25;

interface TestFile {
  readonly path: string;
  readonly source: string;
  readonly kind: Kind;
}

/**
 * Which of the files run. `quick` leaves out Java and the slow files. `secondRuntime` is what a runtime adds to the core
 * when the other one runs all.
 */
export type Scope = "all" | "core" | "secondRuntime" | "quick";

const IS_IN_SCOPE: Record<Scope, (file: TestFile) => boolean> = {
  all: () => true,
  core: (file) => isCore(file, isSlow(file)),
  secondRuntime: (file) => !isCore(file, isSlow(file)) && (!isSlow(file) || dependsOnRuntime(file)),
  quick: (file) => !isSlow(file),
};

export interface PlanOptions {
  readonly scope: Scope;
  /** Whether the runtime applies a top-level hook only to the tests of its own file. */
  readonly scopesHooks: boolean;
}

/** The jobs for every `*_test.ts` in these files and folders. Within a kind, larger jobs come first. */
export function findJobs(paths: readonly string[], { scope, scopesHooks }: PlanOptions): Job[] {
  const files = [...new Set(paths.flatMap((path) => testFiles(relative(".", path) || "tests")))]
    .map((path): TestFile => {
      const source = readFileSync(path, "utf8");
      return { path, source, kind: kindOf(path, source) };
    })
    .filter(IS_IN_SCOPE[scope]);
  const isQuick = scope === "quick" || scope === "core";
  const runsAlone = (file: TestFile) =>
    isSlow(file) || !scopesHooks && /^(before|after)(Each)?\(/m.test(file.source);
  const folderOf = (path: string) => scope === "core" ? path.split("/")[2] : dirname(path);
  const filesPerJob = scope === "core" ? CORE_FILES_PER_JOB : FILES_PER_JOB;
  const folders = Map.groupBy(
    files,
    (file) => runsAlone(file) ? file.path : `${file.kind} ${folderOf(file.path)}`,
  );
  const rank = ([{ kind }]: TestFile[]) => Object.keys(CORES).indexOf(kind);
  const size = (group: TestFile[]) => group.reduce((sum, { source }) => sum + source.length, 0);
  return [...folders.values()].flatMap((some) => evenGroups(some, filesPerJob))
    .sort((a, b) => rank(a) - rank(b) || size(b) - size(a))
    // Without Java and kills, nothing suffers from a busy machine, so as many jobs overlap as with servers.
    .map((group) => ({
      files: group.map(({ path }) => path),
      kind: isQuick ? "servers" : group[0].kind,
      hasForeignPrograms: group.every(hasForeignPrograms),
    }));
}

function evenGroups(files: TestFile[], maxCount: number): TestFile[][] {
  const count = Math.ceil(files.length / maxCount);
  return [...Map.groupBy(files, (_, index) => index % count).values()];
}

function testFiles(path: string): string[] {
  if (!statSync(path).isDirectory()) return path.endsWith("_test.ts") ? [path] : [];
  return readdirSync(path).sort().filter((name) => name !== "node_modules")
    .flatMap((name) => testFiles(join(path, name)));
}

/** These files run many servers or clients, whose elections and handshakes time out on a small share of a core. */
const WHOLE_CLUSTERS = [
  /^tests\/system\/production\/(?!coverage)/,
  /\/(everything|deployment|deploy)\/(everything|deployment|up)_test/,
  /^tests\/interop\/dledger_import_test/,
  /^tests\/bench\/limits\//,
];

function kindOf(file: string, source: string): Kind {
  if (WHOLE_CLUSTERS.some((pattern) => pattern.test(file))) return "cluster";
  if (/^tests\/(interop|system\/examples)\//.test(file)) return "interop";
  // Tests of protocols, and those with real servers or child processes, mostly wait.
  if (/^tests\/unit\/(amqp|grpc|proxy)\/(?!http2)/.test(file)) return "servers";
  if (/from ".*(interop\/|processes\/|\/cluster\.ts|\/broker_set\.ts|child_process)/.test(source)) {
    return "servers";
  }
  return /^tests\/simulation\//.test(file) ? "simulation" : "unit";
}

function hasForeignPrograms({ path, source, kind }: TestFile): boolean {
  return kind === "interop" || path.startsWith("tests/system/failover/") ||
    /from ".*(interop\/|failover\/|processes\/(apache|s3_server))/.test(source);
}

const CAMPAIGNS =
  /^tests\/(simulation|system\/failover|bench)\/|(power_cut|mqtt\/durability|compaction|queue_states)_test/;
const WITH_PROCESSES = /from ".*(\/set_steps\.ts|\/two_sets\.ts|interop\/|processes\/|child_process)/;

/** Whether a file needs Java, kills servers, or runs a campaign of crashes, random input or measurements. */
function isSlow({ path, source, kind }: TestFile): boolean {
  return kind === "interop" || kind === "cluster" || CAMPAIGNS.test(path) || WITH_PROCESSES.test(source);
}

/** Under `tests/`: one slow file for each use of the runtime that the quick files lack. */
export const SLOW_SAMPLES = [
  "unit/broker/replication/classic/promotion_test.ts",
  "unit/broker/replication/controlled/failover_test.ts",
  "unit/cli/process/process_test.ts",
  "unit/cli/store/backup_test.ts",
  "simulation/fault/kill_9_test.ts",
  "interop/clients_test.ts",
].map((path) => `tests/${path}`);

/** Each runtime takes its own half of a seeded campaign. */
function dependsOnRuntime({ path, source }: TestFile): boolean {
  return SLOW_SAMPLES.includes(path) || /\b(eachSeed|RUNTIME_HALF)\b/.test(source);
}
