// SPDX-License-Identifier: Apache-2.0
export interface ConfigProblem {
  /** Where the key was set: `broker.conf:12`, `--set`, `-n`, … */
  readonly place: string | undefined;
  readonly key: string | undefined;
  readonly message: string;
}

/** Lists every problem of a configuration. Nothing was started or changed. */
export class ConfigError extends Error {
  override name = "ConfigError";

  constructor(readonly problems: readonly ConfigProblem[], options?: { cause?: unknown }) {
    super(
      problems.map(({ place, message }) => (place ? `${place}: ${message}` : message)).join("\n"),
      options,
    );
  }
}

/** A request tried to change a blacklisted key. Nothing was changed. The message is Apache's. */
export class ConfigBlackListError extends Error {
  override name = "ConfigBlackListError";

  constructor(readonly keys: readonly string[]) {
    super("Can not update config in black list.");
  }
}
