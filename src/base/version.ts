// SPDX-License-Identifier: Apache-2.0
/** rmq's own version. The RocketMQ version reported to clients is in protocol/version.ts. */
export const VERSION = "0.4.0";

export interface Build {
  readonly version: string;
  /** Undefined before 0.3.0, and if the source was not a git clone. */
  readonly commit: string | undefined;
}

/** `0.3.0 (5855e1f5abcd)`, as `rmq --version` prints it after the name. */
export function buildText({ version, commit }: Build): string {
  return commit === undefined ? version : `${version} (${commit})`;
}

/** Reads the output of any release's `rmq --version`. Undefined if another program has printed it. */
export function parseVersionLine(output: string): Build | undefined {
  const match = /^rmq (\d+\.\d+\.\d+)(?: \((\S+)\))?$/m.exec(output);
  return match === null ? undefined : { version: match[1], commit: match[2] };
}

/** Negative if `a` is the older version, 0 if both are the same. */
export function compareVersions(a: string, b: string): number {
  const [left, right] = [a, b].map((version) => version.split(".").map(Number));
  return left[0] - right[0] || left[1] - right[1] || left[2] - right[2];
}
