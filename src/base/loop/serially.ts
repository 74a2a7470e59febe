// SPDX-License-Identifier: Apache-2.0

/** Returns a function that runs each task after the one before it has ended, whether or not that one failed. */
export function serially(): <T>(task: () => Promise<T>) => Promise<T> {
  let last: Promise<unknown> = Promise.resolve();
  return (task) => {
    const done = last.then(task);
    last = done.catch(() => {});
    return done;
  };
}
