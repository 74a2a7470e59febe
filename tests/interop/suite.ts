// SPDX-License-Identifier: Apache-2.0
/** Tests of one file share their servers: the first test to run starts them, and a teardown stops them. */
import process from "node:process";
import { EXPECTED_SKIPS, isLongRun, runsAll, type Skip, testUnless } from "../harness/skips.ts";
import { teardown } from "../harness/teardown.ts";
import { apacheMissing, type ApacheVersion } from "../harness/processes/apache.ts";
import { apacheVersionOf, underTest } from "../harness/processes/servers.ts";

/** The releases that most tests run with: the newest, and the last of 4.x. */
export const VERSIONS: readonly ApacheVersion[] = ["5.5.0", "4.9.7"];

const KNOWN_VERSIONS: readonly ApacheVersion[] = ["5.5.0", "5.4.0", "4.9.7"];

/** With RMQ_LONG=1 also 5.4.0, which differs little from 5.5.0. */
export const ALL_VERSIONS = isLongRun ? KNOWN_VERSIONS : VERSIONS;

/** For costly tests of what other files show for 4.9.7 in principle. They run with it only under RMQ_LONG=1. */
export const MAIN_VERSIONS: readonly ApacheVersion[] = isLongRun ? VERSIONS : ["5.5.0"];

/** Catches a startup that hangs; scenarios have a shorter limit of their own. */
const TIMEOUT_MS = 600_000;

const runsNone = process.env.RMQ_INTEROP === "none";

const missing = new Map(
  runsNone ? [] : await Promise.all(
    KNOWN_VERSIONS.map(async (version) => [version, await apacheMissing(version)] as const),
  ),
);

export interface NeedsOptions {
  /** Apache versions (of clients, tools or servers) without which the test cannot run. */
  readonly needs: readonly ApacheVersion[];
  /** The test expects what only `rmq` does. */
  readonly onlyRmq?: boolean;
  /** It takes long and repeats much of what others show: not part of a default run. */
  readonly isLong?: boolean;
  /** Another tool that is missing. */
  readonly skip?: Skip;
}

/** A named test that is skipped, with the reason, where its peers are absent. */
export function interopTest(name: string, options: NeedsOptions, run: () => Promise<void>): void {
  testUnless(whySkipped(options))(name, { timeout: TIMEOUT_MS }, run);
}

function whySkipped(options: NeedsOptions): Skip {
  if (runsNone && options.needs.length > 0) return EXPECTED_SKIPS.withoutJava;
  // Tests that need only 4.9.7 mostly repeat those of 5.5.0.
  const isLong = options.isLong || (options.needs.length === 1 && options.needs[0] === "4.9.7");
  if (isLong && !runsAll) return EXPECTED_SKIPS.allInterop;
  if (options.onlyRmq && underTest !== "rmq") return `an expectation of rmq; the server is ${underTest}`;
  const server = apacheVersionOf(underTest);
  for (const version of [...options.needs, ...(server ? [server] : [])]) {
    if (missing.get(version)) return missing.get(version);
  }
  return options.skip;
}

/** The client versions to start: those whose jars are present and whose tests are not skipped. */
export function presentVersions(versions = VERSIONS): ApacheVersion[] {
  return versions.filter((version) => !missing.get(version) && (runsAll || version !== "4.9.7"));
}

export interface Lazy<T> {
  get(): Promise<T>;
  /** Undefined if no test has called `get`. */
  started(): Promise<T> | undefined;
  /** Calls `stop` after the tests above it, if one of them has called `get`. */
  teardown(stop: (started: T) => unknown): void;
}

/** Starts something at the first call and gives the same one to every caller. */
export function lazily<T>(start: () => Promise<T>): Lazy<T> {
  let started: Promise<T> | undefined;
  return {
    get: () => started ??= start(),
    started: () => started,
    teardown: (stop) => teardown(() => started?.then(stop)),
  };
}
