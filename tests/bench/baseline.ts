// SPDX-License-Identifier: Apache-2.0
/** Compares the current ratios to Apache with a baseline recorded on this machine, or with another build. */

/** How much better rmq was than Apache: 2 is twice the messages, or half the processor time of each. */
export interface Ratios {
  readonly messagesPerSecond?: number;
  readonly cpuPerMessage?: number;
}

export interface Baseline {
  /** Ratios are valid only on the machine that recorded them. */
  readonly machine: string;
  /** The date and the rmq version. */
  readonly recorded: string;
  readonly workloads: Readonly<Record<string, Ratios>>;
}

/** The lowest acceptable ratio, as a fraction of the baseline. */
export const LEAST_SHARE = 0.85;
/** The lowest acceptable ratio to another build. */
export const LEAST_SHARE_OF_BUILD = 0.95;

/** A ratio is undefined if a figure is missing or 0. */
export function ratiosOf(own: Measured | undefined, reference: Measured | undefined): Ratios {
  const over = (more?: number, less?: number) => more && less ? more / less : undefined;
  return {
    messagesPerSecond: over(own?.messagesPerSecond, reference?.messagesPerSecond),
    cpuPerMessage: over(reference?.cpuMicrosPerMessage, own?.cpuMicrosPerMessage),
  };
}

interface Measured {
  readonly messagesPerSecond: number;
  readonly cpuMicrosPerMessage?: number;
}

export interface Verdict {
  /** One line per workload and ratio. */
  readonly lines: readonly string[];
  readonly isWorse: boolean;
}

/** A ratio that was recorded and is missing now counts as worse; one that is new is only shown. */
export function compare(recorded: Baseline["workloads"], now: Baseline["workloads"]): Verdict {
  const lines: string[] = [];
  let isWorse = false;
  for (const name of Object.keys(now)) {
    for (const key of ["messagesPerSecond", "cpuPerMessage"] as const) {
      const [was, is] = [recorded[name]?.[key], now[name][key]];
      if (was === undefined && is === undefined) continue;
      const failed = was !== undefined && !(is !== undefined && is >= was * LEAST_SHARE);
      isWorse ||= failed;
      const share = was !== undefined && is !== undefined ? ` (${(is / was * 100).toFixed(0)} %)` : "";
      lines.push(
        `${name}, ${LABELS[key]}: ${text(is)}, recorded ${text(was)}${share}${failed ? " WORSE" : ""}`,
      );
    }
  }
  return { lines, isWorse };
}

/**
 * Compares two builds of rmq by the geometric mean of their rounds' ratios. The builds took turns, so changes of the
 * host's speed mostly cancel.
 */
export function compareRounds(name: string, own: readonly Measured[], other: readonly Measured[]): Verdict {
  const ratios = own.map((run, round) => ratiosOf(run, other[round]));
  const meanOf = (key: keyof Ratios) =>
    Math.exp(ratios.reduce((sum, ratio) => sum + Math.log(ratio[key] ?? NaN), 0) / ratios.length) ||
    undefined;
  const shares = [["msgs/s", meanOf("messagesPerSecond")], [
    "msgs per CPU time",
    meanOf("cpuPerMessage"),
  ]] as const;
  const fails = (share: number | undefined) => share === undefined || share < LEAST_SHARE_OF_BUILD;
  return {
    lines: shares.map(([label, share]) => `${name}, ${label}: ${text(share)}${fails(share) ? " WORSE" : ""}`),
    isWorse: shares.some(([, share]) => fails(share)),
  };
}

const LABELS = {
  messagesPerSecond: "msgs/s to Apache's",
  cpuPerMessage: "Apache's CPU/msg to ours",
} as const;

function text(ratio: number | undefined): string {
  return ratio === undefined ? "none" : `${ratio.toFixed(2)}×`;
}

/** @throws if `text` is not a baseline */
export function parseBaseline(text: string): Baseline {
  const value = JSON.parse(text);
  const isBaseline = typeof value?.machine === "string" && typeof value.recorded === "string" &&
    typeof value.workloads === "object" && value.workloads !== null;
  if (!isBaseline) throw new Error("not a baseline: machine, recorded or workloads is missing");
  return value;
}
