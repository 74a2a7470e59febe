// SPDX-License-Identifier: Apache-2.0
/** The last handler for errors that nothing else caught. */
import process from "node:process";
import { inspect } from "node:util";
import { getConfig, getLogger } from "@logtape/logtape";
import { onBrokenInvariant } from "../../base/invariant.ts";
import { systemClock } from "../../base/loop/system_clock.ts";
import type { Command, Surroundings } from "../command/command.ts";

const logger = getLogger(["rmq", "cli"]);

/** The error may have broken something that an orderly stop waits for. The next start then recovers. */
const STOP_TIMEOUT_MS = 30_000;

/**
 * Runs a command line. After an uncaught exception or unhandled rejection, a server logs the error and stops
 * in order; any other command prints it and ends at once. After a broken invariant a server ends at once too, so
 * that it saves nothing from its memory and the next start recovers.
 * @returns the exit status, which is never 0 after such an error
 */
export async function stoppingOnUncaught(
  run: Command["run"],
  args: readonly string[],
  surroundings: Surroundings,
  stopTimeoutMs = STOP_TIMEOUT_MS,
): Promise<number> {
  const failed = Promise.withResolvers<void>();
  const abandoned = Promise.withResolvers<number>();
  let hasFailed = false;
  const onError = (error: unknown) => {
    hasFailed = true;
    // Only servers configure logging.
    if (getConfig() === null) {
      surroundings.complain(`rmq: unexpected error: ${inspect(error)}\n`);
      return abandoned.resolve(1);
    }
    logger.fatal("stopping after an unexpected error: {error}", { error });
    failed.resolve();
    systemClock.after(stopTimeoutMs, () => {
      logger.fatal("the server did not stop within {stopTimeoutMs} ms; exiting", { stopTimeoutMs });
      abandoned.resolve(1);
    });
  };
  process.on("uncaughtException", onError).on("unhandledRejection", onError);
  onBrokenInvariant((error) => {
    if (getConfig() === null) return onError(error);
    hasFailed = true;
    logger.fatal("exiting after an unexpected error: {error}", { error });
    abandoned.resolve(1);
  });
  const stopRequested = Promise.race([surroundings.stopRequested, failed.promise]);
  const ended = run(args, { ...surroundings, stopRequested }).catch((error) => {
    onError(error);
    return 1;
  });
  const status = await Promise.race([ended, abandoned.promise]);
  return hasFailed ? status || 1 : status;
}
