// SPDX-License-Identifier: Apache-2.0
/** Messages may exist in tiered storage but can't be read now. Readers must retry, never skip. */
export class UnreachableError extends Error {
  override name = "UnreachableError";

  constructor(reason: string) {
    super(`tiered storage is unavailable: ${reason}`);
  }
}
