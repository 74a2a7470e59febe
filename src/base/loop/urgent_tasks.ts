// SPDX-License-Identifier: Apache-2.0
/** Work that can't wait for the end of a long turn of the event loop, when timers run. */
import type { Timer } from "./clock.ts";

let tasks: readonly (() => void)[] = [];

export const urgentTasks = {
  /** Calls `task` before each time slice of a connection. It must be cheap and must not throw. */
  add(task: () => void): Timer {
    tasks = [...tasks, task];
    return {
      cancel: () => {
        tasks = tasks.filter((other) => other !== task);
      },
    };
  },

  run(): void {
    for (let index = 0; index < tasks.length; index++) tasks[index]();
  },
};
