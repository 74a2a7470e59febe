// SPDX-License-Identifier: Apache-2.0
import { systemClock } from "../../base/loop/system_clock.ts";
import { PollLoops } from "../../requests/poll_loops.ts";
import type { Report } from "../events.ts";
import { pause, retryPauseMs } from "../reconnect_backoff.ts";
import type { Source } from "./source.ts";

/** The poll time also bounds how long a frozen master goes unnoticed. */
export const POLL_MS = 8000;
/** The first failure is usually a restart or an election, which is no news. */
const QUIET_FAILURES = 3;

/** @param poll resolves to false if the broker had no message */
export function newPollLoops(poll: (source: Source) => Promise<boolean>, report: Report): PollLoops<Source> {
  return new PollLoops({
    clock: systemClock,
    pause,
    poll,
    onFailure(source, error, failureCount) {
      if (failureCount === QUIET_FAILURES) report(`cannot receive from ${source.name}; retrying`, error);
      return retryPauseMs(failureCount);
    },
  });
}
