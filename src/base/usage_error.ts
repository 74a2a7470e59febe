// SPDX-License-Identifier: Apache-2.0

/** An invalid command line. The message is shown to the user. */
export class UsageError extends Error {
  override name = "UsageError";
}
