// SPDX-License-Identifier: Apache-2.0
import { messageOf } from "../base/message_of.ts";
import { ConfigError } from "../config/config_error.ts";
import { nearestName } from "../base/text/near_name.ts";
import { FAMILIES } from "./admin/families.ts";
import { reportUsageError } from "./command/args.ts";
import { UsageError } from "../base/usage_error.ts";
import { brokerCommand } from "./server/broker.ts";
import type { Command, Surroundings } from "./command/command.ts";
import { withSafeOutput } from "./command/safe_output.ts";
import { splitLeadingOptions } from "./command/leading_options.ts";
import { printHelp, printUsage } from "./command/help_text.ts";
import { namesrvCommand } from "./server/namesrv.ts";
import { proxyCommand } from "./server/proxy.ts";
import { consoleCommand } from "./server/console.ts";
import { standaloneCommand } from "./server/standalone.ts";
import { storeCommand } from "./store/commands.ts";
import { OWN_BUILD } from "../base/own_build.ts";
import { buildText } from "../base/version.ts";

const COMMANDS: ReadonlyMap<string, Command> = new Map([
  ["namesrv", namesrvCommand],
  ["broker", brokerCommand],
  ["proxy", proxyCommand],
  ["standalone", standaloneCommand],
  ["console", consoleCommand],
  ["store", storeCommand],
]);

const ADMIN_SUMMARY = "Run a command of Apache's mqadmin";

const ADMIN_LINES = [...FAMILIES, { name: "admin", summary: ADMIN_SUMMARY }]
  .map(({ name, summary }) => line(COMMANDS.has(name) ? `${name} ...` : name, summary));

const HELP = `rmq: a message broker and name server compatible with Apache RocketMQ

  rmq COMMAND [options]

Servers:
${[...COMMANDS].map(([name, { summary }]) => line(name, summary)).join("")}
Administration (of rmq and Apache RocketMQ clusters):
${ADMIN_LINES.join("")}
  rmq COMMAND --help    Show the options of a command
  rmq --version         Show the version and the commit
`;

function line(name: string, summary: string): string {
  return `  ${name.padEnd(12)}${summary}\n`;
}

/** Runs a command line. Never throws. @returns the exit status */
export async function run(args: readonly string[], given: Surroundings): Promise<number> {
  const surroundings = withSafeOutput(given);
  const { options, rest: [name, ...rest] } = splitLeadingOptions(args);
  if (name === "help" && rest.length > 0 && !rest[0].startsWith("-")) {
    return await run([...rest, "--help"], given);
  }
  switch (name) {
    case undefined:
      printUsage(surroundings, HELP);
      return 1;
    case "help":
    case "-h":
    case "--help":
      printHelp(surroundings, HELP);
      return 0;
    case "version":
    case "-v":
    case "--version":
      surroundings.print(`rmq ${buildText(OWN_BUILD)}\n`);
      return 0;
  }
  const administration = await administer(name, rest, options, surroundings);
  if (administration !== undefined) return administration;
  const command = COMMANDS.get(name);
  if (command === undefined) {
    const near = nearestName(name, [...COMMANDS.keys(), ...FAMILIES.map((family) => family.name)]);
    const others = await (await import("./admin/other_names.ts")).commandsMeant(name, rest[0]);
    const meant = others.length === 0 && near !== undefined ? [near] : others;
    const hint = meant.length === 0 ? "." : `; did you mean "${meant.join('" or "')}"?`;
    surroundings.complain(`rmq: unknown command "${name}"${hint}\nTry \`rmq --help\`.\n`);
    return 1;
  }
  try {
    return await command.run([...rest, ...options], surroundings);
  } catch (error) {
    if (error instanceof UsageError) return reportUsageError(name, error, surroundings);
    surroundings.complain(
      error instanceof ConfigError ? `${error.message}\n` : `rmq ${name}: ${messageOf(error)}\n`,
    );
    return 1;
  }
}

/**
 * @param options those before `name`
 * @returns the exit status, or undefined if `name` is not an admin command
 */
async function administer(
  name: string,
  args: readonly string[],
  options: readonly string[],
  surroundings: Surroundings,
): Promise<number | undefined> {
  if (name === "admin") {
    return await (await import("./admin/mqadmin/mqadmin.ts")).runMqadmin([...args, ...options], surroundings);
  }
  if (name === "__complete") return await complete(args, surroundings);
  const family = FAMILIES.find((one) => one.name === name);
  // `rmq broker [options]` runs a broker; `rmq broker COMMAND` manages running brokers.
  const [first] = splitLeadingOptions(args).rest;
  const isServer = COMMANDS.has(name) && (first === undefined || /^-|=/.test(first));
  if (family === undefined || isServer) return undefined;
  return await (await import("./admin/run.ts")).runFamily(family, [...options, ...args], surroundings);
}

/** Prints one `value<TAB>description` line per candidate, for the shell completion scripts. */
async function complete(words: readonly string[], surroundings: Surroundings): Promise<number> {
  const { candidatesFor } = await import("./admin/complete.ts");
  const { ALIASES } = await import("./admin/mqadmin/aliases.ts");
  const aliases = ALIASES.map(({ name, command }) => ({ value: name, about: `rmq ${command}` }));
  const plain = [
    ...[...COMMANDS].map(([name, command]) => ({ name, ...command })),
    { name: "admin", summary: ADMIN_SUMMARY, words: aliases },
  ];
  const candidates = await candidatesFor(words, plain, FAMILIES, surroundings);
  surroundings.print(candidates.map(({ value, about }) => `${value}\t${about}\n`).join(""));
  return 0;
}
