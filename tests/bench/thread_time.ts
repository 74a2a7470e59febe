// SPDX-License-Identifier: Apache-2.0
import { existsSync, readFileSync } from "node:fs";

const THREAD_TIME = "/proc/thread-self/schedstat";
/** The time that this thread has run, so that waiting for a busy processor does not count as a pause. */
export const threadMs = existsSync(THREAD_TIME)
  ? () => parseInt(readFileSync(THREAD_TIME, "latin1")) / 1e6
  : () => performance.now();
