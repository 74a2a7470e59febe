// SPDX-License-Identifier: Apache-2.0
import { setTimeout } from "node:timers/promises";
import { printableWithColours } from "../../command/safe_output.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { parseDuration } from "../../../base/text/time_text.ts";
import { AllFailedError } from "../../../admin/cluster.ts";
import { adminCommand, brokerOptions, type Context } from "../command.ts";
import { describeError } from "../../../admin/checks/sentences.ts";
import { TopScreen, type View } from "./screen.ts";
import { type Snapshot, takeSnapshot, type TopRates, topRates } from "../../../admin/checks/snapshot.ts";
import { type TopProblem, topProblems } from "./problems.ts";

const DEFAULT_INTERVAL_MS = 2000;
/** Group rates are measured over several commit intervals. */
const GROUP_WINDOW_MS = 15_000;

const CHECK_INTERVAL_MS = 15_000;

const options = {
  ...brokerOptions,
  interval: { short: "i", value: "TIME", help: "Refresh interval (default 2s)" },
  all: { short: "a", help: "Include retry, dead-letter and system topics, and system groups" },
  once: { help: "Print once and exit (the default without a terminal)" },
} as const;

export const topCommand = adminCommand({
  name: "top",
  summary: "Watch topic throughput and group lag",
  help: "Topic rates are measured between refreshes. Group rates cover about 15 seconds, because " +
    "consumers commit every five. Below the tables stand the problems that rmq doctor finds in the " +
    "whole cluster. Press t for topics, g for groups, b for both, and q or Ctrl-C to quit.",
  operands: [{ name: "PATTERN", isOptional: true, kind: "topic" }],
  options,
  examples: [
    ["top", "Show the busiest topics and the groups with the most lag first"],
    ["top 'order*' -i 5s", "Show matching topics and groups every five seconds"],
    ["top --json", "Print one measurement as JSON"],
  ],
  json: `{"inPerSecond", "outPerSecond", "lag", "measuredMs",
 "topics": [{"topic", "inPerSecond", "messages", "lastMessageMs"}],
 "groups": [{"group", "members", "lag", "outPerSecond", "lagPerSecond", "behindMs",
  "isMqtt": only if true}],
 "problems": [{"code", "state": warning|problem, "text"}], "masterless": [names], "failures"}`,
  isListing: true,
  run: top,
});

async function top(context: Context<typeof options>): Promise<void> {
  const { given, out, surroundings } = context;
  const intervalMs = given.interval === undefined ? DEFAULT_INTERVAL_MS : parseDuration(given.interval);
  if (!intervalMs) throw new UsageError(`--interval takes a time such as 5s, not ${given.interval}.`);
  const { terminal, readKeys } = surroundings;
  if (out.isJson || given.once || terminal === undefined || readKeys === undefined) {
    return await once(context, intervalMs);
  }
  await live(context, intervalMs);
}

interface Sample extends Snapshot {
  readonly brokers: readonly string[];
}

async function sample({ cluster, given, operands }: Context<typeof options>): Promise<Sample> {
  cluster.forget();
  const snapshot = await takeSnapshot(cluster, { ...given, pattern: operands[0] });
  const brokers = (await cluster.readers(given)).map(({ name }) => name);
  return { ...snapshot, brokers };
}

async function once(context: Context<typeof options>, intervalMs: number): Promise<void> {
  const { cluster, out } = context;
  const before = await sample(context);
  await setTimeout(intervalMs);
  const rates = topRates(before, await sample(context));
  const masterless = await cluster.masterless(context.given);
  const problems = await topProblems(cluster);
  if (out.isJson) return await out.json({ ...rates, problems, masterless, failures: cluster.failures });
  const screen = new TopScreen(out);
  await out.write(screen.whole(rates, problems));
}

/** A sample queries every topic. To limit broker load, pause at least this many times its duration. */
const PAUSE_FACTOR = 4;

const ALTERNATE_SCREEN = "\x1b[?1049h\x1b[?25l";
const NORMAL_SCREEN = "\x1b[?25h\x1b[?1049l";
const HOME = "\x1b[H";
const ERASE_LINE_REST = "\x1b[K";
const ERASE_SCREEN_REST = "\x1b[J";

const VIEW_KEYS: Readonly<Record<string, View>> = { t: "topics", g: "groups", b: "both" };

/** Brokers that have left since the first sample. Apache's name servers forget them, so no problem names them. */
function brokerNotes(first: Sample, { brokers }: Sample, problems: readonly TopProblem[]): string[] {
  if (problems.some(({ code }) => code === "setGone")) return [];
  const gone = first.brokers.filter((name) => !brokers.includes(name));
  return gone.map((name) => `${name}: no longer registered; its queues are left out`);
}

async function live(context: Context<typeof options>, intervalMs: number): Promise<void> {
  const { cluster, out, surroundings } = context;
  let wake = () => {};
  const stopped = Promise.withResolvers<undefined>();
  let isStopped = false;
  const stop = () => {
    isStopped = true;
    stopped.resolve(undefined);
    wake();
  };
  void surroundings.stopRequested.then(stop);
  // Take the first sample on the normal screen, so errors stay visible. It can take seconds.
  surroundings.showProgress?.("loading topics and groups");
  const first = await Promise.race([sample(context), stopped.promise])
    .finally(() => surroundings.showProgress?.(""));
  if (first === undefined) return;
  const samples = [first];
  let rates: TopRates | undefined;
  let sampleMs = 0;
  let problem: string | undefined;
  let problems: readonly TopProblem[] = [];
  let checkedMs = -Infinity;
  let view: View = "both";
  const pauseMs = () => Math.max(intervalMs, sampleMs * PAUSE_FACTOR);
  const screen = new TopScreen(out);
  const check = async () => {
    checkedMs = Infinity;
    problems = await topProblems(cluster).catch(() => problems);
    checkedMs = performance.now();
  };
  const draw = async () => {
    const { columns, rows } = surroundings.terminal!;
    // The problems name the absent sets.
    const failures = cluster.errors.map(({ peer, error }) => `${peer}: ${error}`);
    const notes = [
      ...problem === undefined ? [] : [problem],
      ...brokerNotes(first, samples.at(-1)!, problems),
      ...failures,
    ];
    const lines = screen.lines(rates ?? topRates(samples[0], samples[0]), {
      view,
      columns,
      rows,
      notes,
      // An error says more than the findings that it causes.
      problems: problem === undefined && failures.length === 0 ? problems : [],
      intervalMs: pauseMs(),
    });
    const text = lines.map((line) => `${printableWithColours(line)}${ERASE_LINE_REST}`).join("\r\n");
    await out.control(`${HOME}${text}${ERASE_SCREEN_REST}`);
  };
  await out.control(ALTERNATE_SCREEN);
  const endKeys = surroundings.readKeys!((key) => {
    if (key === "q" || key === "\x03" || key === "\x04") return stop();
    if (VIEW_KEYS[key] === undefined) return;
    view = VIEW_KEYS[key];
    void draw().catch(stop);
  });
  try {
    while (!isStopped) {
      // A frozen broker delays the checks, and must not delay the screen.
      if (performance.now() - checkedMs >= CHECK_INTERVAL_MS) void check();
      await draw();
      await new Promise<void>((resolve) => {
        const timer = globalThis.setTimeout(resolve, pauseMs());
        wake = () => {
          clearTimeout(timer);
          resolve();
        };
      });
      if (isStopped) break;
      cluster.failures.length = 0;
      try {
        const startMs = performance.now();
        const now = await Promise.race([sample(context), stopped.promise]);
        if (now === undefined) break;
        sampleMs = performance.now() - startMs;
        while (samples.length > 1 && now.takenMs - samples[1].takenMs >= GROUP_WINDOW_MS) samples.shift();
        rates = topRates(samples.at(-1)!, now, samples[0]);
        samples.push(now);
        problem = undefined;
      } catch (error) {
        // Keep the last data on screen: the cluster may recover. Unreachable servers are in `failures`.
        problem = error instanceof AllFailedError ? undefined : describeError(error);
      }
    }
  } finally {
    endKeys();
    await out.control(NORMAL_SCREEN).catch(() => {});
    cluster.failures.length = 0;
  }
}
