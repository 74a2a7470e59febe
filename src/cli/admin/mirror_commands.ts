// SPDX-License-Identifier: Apache-2.0
import { rmqCommand } from "../../base/text/command_line.ts";
import { splitList } from "../../base/text/split_list.ts";
import { parseDuration } from "../../base/text/time_text.ts";
import { UsageError } from "../../base/usage_error.ts";
import { Budget } from "../../mirror/budget.ts";
import { type CutOver, cutOver, cutOverWithoutSource, linksToCutOver } from "../../mirror/cutover.ts";
import { runMirror } from "../../mirror/run.ts";
import { Mirror } from "../../mirror/set_mirror.ts";
import { type PlacedLink, Site, topicsOf } from "../../mirror/site.ts";
import {
  isTopicPattern,
  MIN_MIRROR_BYTES_PER_SECOND,
  missedCountOf,
  unlinkedSetsOf,
} from "../../protocol/bodies/mirror.ts";
import type { Options } from "../command/args.ts";
import type { Surroundings } from "../command/command.ts";
import { confirm } from "../command/confirm.ts";
import { counted, formatDuration, formatTime } from "../command/text.ts";
import { clusterOptionsOf } from "./cluster_options.ts";
import { adminCommand, numberOption, yesOption } from "./command.ts";
import { contextNamed, readContexts, readContextsFile } from "./contexts.ts";

const DEFAULT_WAIT = "35s";

const siteOptions = {
  from: {
    value: "CONTEXT",
    help: "The source: rmq, or Apache RocketMQ 4.9 or 5.x.\nThe target knows it by this name",
  },
  to: { value: "CONTEXT", help: "The target: rmq" },
  contexts: { value: "FILE", help: "Read the contexts from this file, as a deployed mirror does" },
} as const satisfies Options;

/** @throws UsageError */
function namesOf(
  { from, to }: { from: string | undefined; to: string | undefined },
): { from: string; to: string } {
  if (!from || !to) {
    throw new UsageError("--from and --to are required. Each names a context; see `rmq context add`.");
  }
  if (from === to) throw new UsageError("--from and --to must differ.");
  return { from, to };
}

/** Closes the sites that `use` has opened. */
async function withSites<T>(
  { environment }: Surroundings,
  { contexts: file }: { contexts: string | undefined },
  use: (open: (context: string) => Site) => Promise<T>,
): Promise<T> {
  const sites: Site[] = [];
  // One cluster's keys in tools.yml must not go to the other.
  const own = { ...environment, ROCKETMQ_HOME: undefined };
  try {
    return await use((context) => {
      const saved = file === undefined ? readContexts(environment) : readContextsFile(file);
      sites.push(new Site(context, clusterOptionsOf(contextNamed(saved, context), own)));
      return sites.at(-1)!;
    });
  } finally {
    for (const site of sites) site.close();
  }
}

const run = adminCommand({
  name: "run",
  summary: "Copy topics and the positions of their groups to another cluster",
  help: "Runs until it is stopped, and keeps no state of its own. A second one stands by.\n" +
    "The target's topics take no sends until the cutover.",
  isLocal: true,
  options: {
    ...siteOptions,
    topics: { value: "NAMES", help: "Topics, separated by commas; * stands for any text" },
    "max-bytes-per-second": { value: "COUNT", help: "Read no faster than this (default: no limit)" },
  },
  examples: [["mirror run --from east --to west --topics 'orders,pay*'", "Keep west up to date"]],
  async run({ given, surroundings }) {
    const { from, to } = namesOf(given);
    const topics = splitList(given.topics ?? "", ",");
    if (topics.length === 0 || !topics.every(isTopicPattern)) {
      throw new UsageError(
        "--topics takes names of topics, separated by commas, such as 'orders,pay*' or '*'.",
      );
    }
    const limit = numberOption("--max-bytes-per-second", given["max-bytes-per-second"], Infinity, {
      min: MIN_MIRROR_BYTES_PER_SECOND,
    });
    const report = (line: string) => surroundings.print(`${formatTime(Date.now())} ${line}\n`);
    const stopping = new AbortController();
    void surroundings.stopRequested.then(() => stopping.abort());
    await withSites(surroundings, given, (open) => {
      const mirror = new Mirror(open(from), open(to), topics, new Budget(limit), report);
      surroundings.ready?.(`mirroring ${from} to ${to}`);
      return runMirror(mirror, stopping.signal);
    });
  },
});

function statusOf({ master, link }: PlacedLink) {
  const { sourceBroker, cutOverMs, isRunning, streams } = link;
  return {
    sourceBroker,
    targetBroker: master.name,
    state: cutOverMs !== undefined ? "cut-over" : isRunning ? "copying" : "stopped",
    topics: topicsOf({ master, link }),
    lagMessages: link.lagCount ?? null,
    lagMs: link.lagMs,
    completeMs: link.completeMs ?? null,
    missedMessages: missedCountOf(link),
    sourceLosses: streams.reduce((sum, { rewindCount }) => sum + rewindCount, 0),
    followingGroups: link.followingGroups.toSorted(),
    ownGroups: link.ownGroups.toSorted(),
    problems: link.problems,
  };
}

const status = adminCommand({
  name: "status",
  summary: "Show how far a mirror is behind",
  help: "Asks only the target, so it also works when the source is lost.",
  isLocal: true,
  options: siteOptions,
  examples: [["mirror status --from east --to west", "Show the lag of each broker set"]],
  json: `{"from", "to", "sets": [{"sourceBroker", "targetBroker", "state": "copying" | "stopped" | "cut-over",
  "topics", "lagMessages", "lagMs", "completeMs", "missedMessages", "sourceLosses",
  "followingGroups", "ownGroups", "problems"}]}`,
  async run({ given, out, surroundings }) {
    const { from, to } = namesOf(given);
    const { links, gaps: silences } = await withSites(surroundings, given, (open) => open(to).links(from));
    const sets = links.map(statusOf);
    const unlinked = silences.length > 0 ? [] : unlinkedSetsOf(links.map(({ link }) => link));
    const gaps = [...silences, ...unlinked.map((name) => `${name} of ${from} has never been copied`)];
    for (const gap of gaps) surroundings.complain(`rmq mirror status: ${gap}\n`);
    const exitStatus = gaps.length > 0 ? 1 : 0;
    if (out.isJson) await out.json({ from, to, sets });
    else if (sets.length > 0) {
      await out.table({
        columns: [
          ...["SOURCE", "TARGET", "STATE"].map((head) => ({ head })),
          ...["TOPICS", "GROUPS", "LAG", "BEHIND", "MISSED"].map((head) => ({
            head,
            isNumber: true as const,
          })),
        ],
        rows: sets.map((one) => [
          one.sourceBroker,
          one.targetBroker,
          one.state,
          one.topics.length,
          one.followingGroups.length,
          one.lagMessages ?? "-",
          formatDuration(one.lagMs),
          one.missedMessages,
        ]),
      });
      for (const note of new Set(sets.flatMap(notesOf))) await out.line(note);
    } else if (gaps.length === 0) await out.line(`${to} has no mirror of ${from}.`);
    return exitStatus;
  },
});

function notesOf({ sourceBroker, problems, ownGroups, sourceLosses }: ReturnType<typeof statusOf>): string[] {
  return [
    ...problems.map((problem) => `${sourceBroker}: ${problem}.`),
    ...ownGroups.map((group) => `${group} consumes on the target, so it is not moved.`),
    ...sourceLosses > 0
      ? [`${sourceBroker} has lost messages that the target has (${counted(sourceLosses, "time")}).`]
      : [],
  ];
}

const cutover = adminCommand({
  name: "cutover",
  summary: "Stop sends at the source, copy the rest, and open the target",
  help: "Works with or without a running mirror. Repeat it to copy what has reached the source\n" +
    "since, or what a lost source had not passed on.",
  isLocal: true,
  options: {
    ...siteOptions,
    "source-lost": { help: "Do without the source, and without what it has not passed on" },
    wait: {
      value: "TIME",
      help:
        `How long to wait for open transactions, and for Apache's producers\nto stop (default ${DEFAULT_WAIT})`,
    },
    ...yesOption,
  },
  examples: [
    ["mirror cutover --from east --to west", "Move to west"],
    ["mirror cutover --from east --to west --source-lost", "Carry on at west after east is gone"],
  ],
  json: `{"from", "to", "topics", "completeMs", "movedGroups", "ownGroups", "busyGroups",
  "scheduledCount", "expiredCount", "openTransactionCount", "hasLateMessages"}`,
  async run({ given, out, surroundings }) {
    const { from, to } = namesOf(given);
    const waitMs = parseDuration(given.wait ?? DEFAULT_WAIT);
    if (waitMs === undefined) throw new UsageError(`--wait takes a time such as 35s, not ${given.wait}.`);
    const isLost = given["source-lost"];
    const report = (line: string) => out.isJson ? undefined : surroundings.print(`${line}\n`);
    const result = await withSites(surroundings, given, async (open) => {
      const target = open(to);
      const topics = [...new Set((await linksToCutOver(from, target)).flatMap(({ link }) => link.topics))]
        .join(",");
      const question = isLost
        ? `Open ${topics} on ${to}, without what ${from} has not passed on`
        : `Stop sends to ${topics} on ${from}, and open them on ${to}`;
      await confirm(surroundings, given.yes, question);
      return await (isLost
        ? cutOverWithoutSource(from, target)
        : cutOver(open(from), target, { waitMs, report, stopRequested: surroundings.stopRequested }));
    });
    if (out.isJson) {
      const { completeMs = null, openTransactionCount = null } = result;
      return await out.json({ from, to, ...result, completeMs, openTransactionCount });
    }
    for (const line of adviceOf(result, { from, to, isLost })) await out.line(line);
  },
});

function adviceOf(
  result: CutOver,
  { from, to, isLost }: { from: string; to: string; isLost: boolean },
): string[] {
  const { topics, completeMs, movedGroups, ownGroups, busyGroups, openTransactionCount: openCount } = result;
  const again = `\`${rmqCommand`mirror cutover --from ${from} --to ${to}`}\``;
  const lines = [
    `${to} takes sends to ${counted(topics.length, "topic")}, has the positions of ${
      counted(movedGroups.length, "group")
    }, and has taken over ${counted(result.scheduledCount, "delayed message")}.`,
    isLost &&
    (completeMs === undefined
      ? `The mirror had never caught up, so ${to} may lack messages of any age.`
      : `${to} has all that ${from} had stored at ${formatTime(completeMs)}.`),
    ownGroups.length > 0 && `Not moved, because they consume on ${to} already: ${ownGroups.join(", ")}.`,
    busyGroups.length > 0 &&
    `Stop the consumers of ${busyGroups.join(", ")} at ${from}: what they consume from now on is repeated.`,
    result.expiredCount > 0 &&
    `The copies of ${
        counted(result.expiredCount, "delayed message")
      } were older than the retention of ${to}. ` +
      "Any of them that is not due yet is missing.",
    `Next, point producers and consumers at ${to}, and stop the mirror.`,
    isLost && `If ${from} returns, keep clients away from it and run ${again} to copy the rest.`,
    result.hasLateMessages &&
    `${from} has stored further messages. Once its producers have stopped, run ${again}.`,
    !isLost && openCount !== 0 &&
    `${
        openCount === undefined
          ? "If transactions were open"
          : `${counted(openCount, "transaction")} stayed open`
      } at ` +
      `${from}, run ${again} again after their end.`,
  ];
  return lines.filter((line) => line !== false);
}

export const mirrorCommands = [run, status, cutover];
