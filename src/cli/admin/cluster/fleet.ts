// SPDX-License-Identifier: Apache-2.0
/** The options of the commands that work on hosts, and the `Fleet` that they describe. */
import { parseDuration } from "../../../base/text/time_text.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { Fleet } from "../../../deploy/fleet.ts";
import { ROUTE_POLL_MS } from "../../../protocol/client_timing.ts";
import type { Options } from "../../command/args.ts";
import { confirm } from "../../command/confirm.ts";
import { type Context, yesOption } from "../command.ts";
import { saveContext } from "./save_context.ts";

export const sshOptions = {
  "ssh-user": { value: "NAME", help: "Log in as this user: root, or one with sudo without a password" },
  "ssh-config": { value: "FILE", help: "Use this file instead of ~/.ssh/config" },
} as const satisfies Options;

export const folderOperand = { name: "FOLDER" } as const;

export const fleetOptions = {
  ...sshOptions,
  wait: { value: "TIME", help: "How long one step may take, such as catching up (default 5m)" },
  ...yesOption,
} as const satisfies Options;

export const rolloutOptions = {
  ...fleetOptions,
  pause: {
    value: "TIME",
    help: "Time that clients get to poll their routes after a master\nhas moved (default 35s)",
  },
} as const satisfies Options;

export const executableOption = {
  executable: { value: "FILE", help: "The rmq executable for the hosts (default: this one)" },
} as const satisfies Options;

export const dryRunOption = {
  "dry-run": { help: "Only check the hosts and show the plan" },
} as const satisfies Options;

type FleetContext = Pick<Context<typeof fleetOptions>, "given" | "out" | "surroundings"> & {
  readonly given: { readonly pause?: string | undefined; readonly "dry-run"?: boolean };
};

function durationOption(option: string, text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined || ms > 86_400_000) {
    throw new UsageError(`${option} takes a time such as 30s, up to a day, not ${text}.`);
  }
  return ms;
}

export function fleetOf({ given, out, surroundings }: FleetContext): Fleet {
  const options = {
    login: { user: given["ssh-user"], config: given["ssh-config"], environment: surroundings.environment },
    waitMs: durationOption("--wait", given.wait ?? "5m"),
    pauseMs: given.pause === undefined ? ROUTE_POLL_MS : durationOption("--pause", given.pause),
    isDryRun: given["dry-run"] ?? false,
  };
  return new Fleet(options, {
    process: surroundings,
    line: (text) => out.line(text),
    warn: (text) => surroundings.complain(`warning: ${text}\n`),
    showProgress: surroundings.showProgress,
    confirm: (question) => confirm(surroundings, given.yes, question),
    saveContext: (site) => saveContext(site, surroundings),
    stopRequested: surroundings.stopRequested,
  });
}

export async function withFleet<T>(context: FleetContext, use: (fleet: Fleet) => Promise<T>): Promise<T> {
  const fleet = fleetOf(context);
  try {
    return await use(fleet);
  } finally {
    await fleet.unlock();
  }
}
