// SPDX-License-Identifier: Apache-2.0
/** Keeps every broker set of the source copied, through all failures, until it is told to stop. */
import { describeError } from "../admin/checks/sentences.ts";
import { pause } from "./budget.ts";
import { place, shareCountOf } from "./placement.ts";
import { type Mirror, ROUND_MS, SetMirror } from "./set_mirror.ts";

const RETRY_MS = 1000;
const NEW_SETS_MS = 5000;
const PROGRESS_MS = 10_000;
/** A source with many topics spends at most this share of its time on surveys. */
const SURVEY_SHARE = 0.25;
const MAX_REST_MS = 10_000;

export async function runMirror(mirror: Mirror, signal: AbortSignal): Promise<void> {
  const sets = new Map<string, Promise<void>>();
  const say = changesTo(mirror.report);
  while (!signal.aborted) {
    try {
      await Promise.all((await mirror.from.masters()).masters.map(async (master) => {
        // The first share reports why the set does not answer.
        const count = await shareCountOf(master, mirror.to).catch(() => 1);
        for (let share = 0; share < count; share++) {
          const key = `${master.name} ${share}`;
          if (!sets.has(key)) sets.set(key, keepCopied(mirror, master.name, share, signal));
        }
      }));
      say(undefined);
    } catch (error) {
      say(describeError(error));
    }
    await pause(sets.size === 0 ? RETRY_MS : NEW_SETS_MS, signal);
  }
  await Promise.all(sets.values());
}

async function keepCopied(mirror: Mirror, name: string, share: number, signal: AbortSignal): Promise<void> {
  const { from, to } = mirror;
  const report = (line: string) => mirror.report(`${name}: ${line}`);
  const say = changesTo(report);
  for (; !signal.aborted; await pause(RETRY_MS, signal)) {
    let copy: SetMirror | undefined;
    try {
      const { masters } = await from.masters();
      const source = masters.find((master) => master.name === name);
      if (source === undefined) throw new Error("it has no master");
      const placement = await place(mirror, source, share, masters);
      const isCutOver = placement.link === undefined
        ? placement.isOpen
        : placement.link.cutOverMs !== undefined;
      copy = isCutOver ? undefined : await SetMirror.start(mirror, placement, false);
      if (isCutOver || copy?.isCutOver) say(`it is cut over to ${to.name}, so nothing is copied`);
      else if (copy === undefined) say("standing by while another mirror copies it");
      else await follow(copy, signal, say, report);
    } catch (error) {
      if (!signal.aborted) say(`${describeError(error)}; trying again`);
    } finally {
      await copy?.leave();
    }
  }
}

async function follow(
  copy: SetMirror,
  signal: AbortSignal,
  say: (state: string) => void,
  report: (line: string) => void,
): Promise<void> {
  let problems: readonly string[] = [];
  let progressMs = performance.now();
  while (!signal.aborted) {
    const startMs = performance.now();
    await copy.round();
    say(`copying to ${copy.placement.target.name}`);
    copy.problems.filter((one) => !problems.includes(one)).forEach((one) => report(one));
    problems = copy.problems;
    if (copy.isCaughtUp) progressMs = startMs;
    else if (startMs - progressMs >= PROGRESS_MS) {
      progressMs = startMs;
      report(`catching up, ${copy.lagCount} messages to go`);
    }
    const periodMs = Math.max(ROUND_MS, Math.min(MAX_REST_MS, copy.surveyMs / SURVEY_SHARE));
    await pause(Math.max(0, startMs + periodMs - performance.now()), signal);
  }
}

/** Reports a state only if it differs from the last. */
function changesTo(report: (line: string) => void): (state: string | undefined) => void {
  let last: string | undefined;
  return (state) => {
    if (state !== undefined && state !== last) report(state);
    last = state;
  };
}
