// SPDX-License-Identifier: Apache-2.0
/** Loads a server until its rate has stopped rising and its compilers have little left to do. */
import { median } from "../figures.ts";
import { compilerSeconds } from "../machine.ts";
import type { WarmUp } from "./results.ts";

export interface Window {
  readonly rate: number;
  readonly compilerShare: number;
}

/** The last windows are compared with as many before them. */
const COMPARED_WINDOWS = 3;
const MAX_RISE = 1.05;
/** A rate can rest on a plateau while better code is still being compiled. */
const MAX_COMPILER_SHARE = 0.05;

export function isSteady(windows: readonly Window[]): boolean {
  if (windows.length < 2 * COMPARED_WINDOWS) return false;
  const earlier = median(windows.slice(-2 * COMPARED_WINDOWS, -COMPARED_WINDOWS));
  const { rate, compilerShare } = latest(windows);
  return rate <= earlier.rate * MAX_RISE && compilerShare <= MAX_COMPILER_SHARE;
}

function latest(windows: readonly Window[]): Window {
  return median(windows.slice(-COMPARED_WINDOWS));
}

/** @param runWindow loads the server for a short time, and returns its rate */
export async function warmUntilSteady(
  pids: readonly number[],
  runWindow: () => Promise<number>,
  maxSeconds: number,
): Promise<WarmUp> {
  const startMs = performance.now();
  const windows: Window[] = [];
  let seconds = 0;
  do {
    const before = compilerSeconds(pids);
    const rate = await runWindow();
    let compiling = 0;
    for (const [thread, used] of compilerSeconds(pids)) compiling += used - (before.get(thread) ?? 0);
    const windowSeconds = (performance.now() - startMs) / 1000 - seconds;
    windows.push({ rate, compilerShare: compiling / windowSeconds });
    seconds += windowSeconds;
  } while (!isSteady(windows) && seconds < maxSeconds);
  const { compilerShare } = latest(windows);
  return { seconds, isSteady: isSteady(windows), rates: windows.map(({ rate }) => rate), compilerShare };
}
