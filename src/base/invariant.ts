// SPDX-License-Identifier: Apache-2.0
/** Checks of the program's own logic, which stay on in production. Input is rejected with other errors. */

export class InvariantError extends Error {
  override name = "InvariantError";
}

let listener: ((error: InvariantError) => void) | undefined;

/** Sets what stops the process. It is called even if a caller catches the error. */
export function onBrokenInvariant(stop: (error: InvariantError) => void): void {
  listener = stop;
}

/** Call it before the wrong state is stored. */
export function brokenInvariant(what: string): never {
  const error = new InvariantError(`a defect in rmq: ${what}; please report it with this log`);
  listener?.(error);
  throw error;
}
