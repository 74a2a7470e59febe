// SPDX-License-Identifier: Apache-2.0
/** Backs up one set of a deployed cluster on its master. */
import { messageOf } from "../base/message_of.ts";
import { rmqCommand } from "../base/text/command_line.ts";
import { printable } from "../base/text/printable.ts";
import type { BrokerSet } from "./description.ts";
import type { Fleet } from "./fleet.ts";
import type { RunningCluster } from "./readiness.ts";
import { serversOf, titleOf } from "./servers.ts";
import { backupAccessOf } from "./units.ts";

export interface SetBackupOptions {
  /** The hosts that answer. */
  readonly hosts: ReadonlySet<string>;
  readonly isDryRun?: boolean;
  /** Continue although the location holds backups of another log. */
  readonly isNewLog?: boolean;
}

/** @returns why the set has no new backup; undefined if it has one */
export async function backUpSet(
  fleet: Fleet,
  running: RunningCluster,
  set: BrokerSet,
  { hosts, isDryRun, isNewLog }: SetBackupOptions,
): Promise<string | undefined> {
  const { site } = running;
  try {
    const host = await running.masterOf(set);
    const master = serversOf(site).find((one) => one.name === set.name && one.host === host);
    if (master === undefined || !hosts.has(master.host)) throw new Error("its master is down.");
    const { location, backupArguments } = backupAccessOf(site, master)!;
    await fleet.operator.line(`${titleOf(master)}: back up to ${location}`);
    if (isDryRun) return undefined;
    const args = isNewLog ? [...backupArguments, "--force"] : backupArguments;
    const printed = await fleet.host(site, master.host).runWithBackups(master, args);
    await fleet.operator.line(`  ${printable(printed.trim())}`);
    return undefined;
  } catch (error) {
    fleet.stop.throwIfAborted();
    return `${set.name} has no new backup: ${reasonOf(error, site.folder, set)}`;
  }
}

/** The advice of `rmq store backup` names an option that these commands don't have. */
function reasonOf(error: unknown, folder: string, { name }: BrokerSet): string {
  const command = rmqCommand`cluster backup ${folder} --new-log ${name}`;
  return messageOf(error).replace(
    /Give each broker a location of its own.*/,
    () =>
      `If that set is gone for good, run \`${command}\`; ` +
      "its backups then expire as usual. To keep them, move them away instead.",
  );
}
