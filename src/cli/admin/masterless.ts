// SPDX-License-Identifier: Apache-2.0
/** Warns that figures come from slaves, or lack a broker. */
import { printable } from "../../base/text/printable.ts";
import type { Context } from "./command.ts";
import type { BrokerChoice } from "../../admin/cluster.ts";
import { vanishedSets } from "../../admin/missing_brokers.ts";

function masterlessText(names: readonly string[]): string {
  return `${names.join(", ")}: no master is registered; figures from slaves may be old or incomplete`;
}

/** Writes to standard error, unless the output is JSON. @returns the broker groups without a master */
export async function noteMasterless(
  { cluster, out, surroundings }: Pick<Context, "cluster" | "out" | "surroundings">,
  choice: BrokerChoice = {},
): Promise<string[]> {
  const names = await cluster.masterless(choice);
  if (names.length > 0 && !out.isJson) surroundings.complain(`warning: ${masterlessText(names)}.\n`);
  for (const name of out.isJson ? [] : await vanishedSets(cluster, choice)) {
    surroundings.complain(
      `warning: ${printable(name)} is gone; figures leave out its queues and their lag.\n`,
    );
  }
  return names;
}
