// SPDX-License-Identifier: Apache-2.0
/** Runs an admin command: parses its arguments, reports errors and returns the exit status. */
import { nearestName } from "../../base/text/near_name.ts";
import { reportUsageError } from "../command/args.ts";
import { UsageError } from "../../base/usage_error.ts";
import type { Surroundings } from "../command/command.ts";
import { printHelp, printUsage } from "../command/help_text.ts";
import { splitLeadingOptions } from "../command/leading_options.ts";
import { AllFailedError, Cluster, DEFAULT_TIMEOUT_MS } from "../../admin/cluster.ts";
import { clusterOptionsOf } from "./cluster_options.ts";
import type { AdminCommand, Family } from "./command.ts";
import { commandHelp, familyHelp } from "./help.ts";
import { Output, OutputClosedError } from "../command/output.ts";
import { describeError } from "../../admin/checks/sentences.ts";
import { withContext } from "./contexts.ts";
import { commandName } from "./other_names.ts";

const NO_CLUSTER = { nameServers: "", timeoutMs: DEFAULT_TIMEOUT_MS };

/**
 * `rmq FAMILY COMMAND …`, or `rmq FAMILY …` for a family of one.
 * @returns the exit status
 */
export async function runFamily(
  family: Family,
  args: readonly string[],
  surroundings: Surroundings,
): Promise<number> {
  const commands = await family.load();
  if (family.isSingle) return await runCommand(family.name, commands[0], args, surroundings);
  const { options, rest: [name, ...rest] } = splitLeadingOptions(args);
  if (name === undefined) {
    printUsage(surroundings, familyHelp(family, commands));
    return 1;
  }
  if (name === "help" || name === "-h" || name === "--help") {
    printHelp(surroundings, familyHelp(family, commands));
    return 0;
  }
  const names = commands.map((command) => command.name);
  // `config get` is two words.
  const found = commands.find((command) => command.name === commandName(name, names)) ??
    commands.find((command) => command.name === `${name} ${rest[0]}`);
  if (found === undefined) {
    const near = nearestName(name, names);
    const hint = near === undefined ? `expected one of ${names.join(", ")}.` : `did you mean "${near}"?`;
    surroundings.complain(`rmq ${family.name}: unknown command "${name}"; ${hint}\n`);
    return 1;
  }
  const words = found.name.split(" ").length;
  return await runCommand(
    `${family.name} ${found.name}`,
    found,
    [...options, ...rest.slice(words - 1)],
    surroundings,
  );
}

/** @param path the words after `rmq` that lead to the command */
export async function runCommand(
  path: string,
  command: AdminCommand,
  args: readonly string[],
  surroundings: Surroundings,
): Promise<number> {
  const { complain } = surroundings;
  let cluster: Cluster | undefined;
  try {
    const { given, operands } = command.parse(args);
    if (given.help) {
      printHelp(surroundings, commandHelp(path, command));
      return 0;
    }
    const connection = command.isLocal ? undefined : withContext(given, surroundings.environment);
    cluster = new Cluster(connection ? clusterOptionsOf(connection, surroundings.environment) : NO_CLUSTER);
    if (connection?.context !== undefined) surroundings = promptingAs(connection.context, surroundings);
    const out = new Output(surroundings, given.json ?? false);
    const status = await command.run({ given, operands, cluster, out, surroundings }) ?? 0;
    if (command.isListing && cluster.isPartial) complain("note: this shows only what your rights cover\n");
    const hasListedThem = out.isJson && command.json!.includes('"failures"');
    if (!hasListedThem) reportAbsences(cluster, surroundings);
    reportErrors(cluster, path, surroundings);
    return status === 0 && cluster.errors.length > 0 ? 1 : status;
  } catch (error) {
    if (error instanceof OutputClosedError) return 0;
    if (error instanceof UsageError) return reportUsageError(path, error, surroundings);
    if (cluster !== undefined) {
      reportAbsences(cluster, surroundings);
      reportErrors(cluster, path, surroundings);
    }
    if (!(error instanceof AllFailedError)) complain(`rmq ${path}: ${describeError(error)}\n`);
    return 1;
  } finally {
    for (const { peer, remark } of cluster?.warnings ?? []) complain(`warning: ${peer}: ${remark}\n`);
    cluster?.close();
  }
}

/** Names the context in prompts, because the command line may not show which cluster is meant. */
function promptingAs(context: string, surroundings: Surroundings): Surroundings {
  const { ask } = surroundings;
  return { ...surroundings, ask: ask && ((question) => ask(`[${context}] ${question}`)) };
}

function reportAbsences({ absences }: Cluster, { complain }: Surroundings): void {
  for (const { peer, error } of absences) complain(`warning: ${peer}: ${error}.\n`);
}

function reportErrors({ errors }: Cluster, path: string, { complain }: Surroundings): void {
  for (const { peer, address, error } of errors) {
    const who = peer === address ? peer : `${peer} (${address})`;
    complain(`rmq ${path}: ${who}: ${error}\n`);
  }
}
