// SPDX-License-Identifier: Apache-2.0

/** An invalid filter expression. The message includes the position. */
export class ExpressionError extends Error {
  override name = "ExpressionError";

  /** @param at index of the offending character */
  constructor(reason: string, readonly at: number) {
    super(`at character ${at + 1}: ${reason}`);
  }
}
