// SPDX-License-Identifier: Apache-2.0
/** `rmq admin NAME …`: translates a command line of Apache's mqadmin to the equivalent rmq command. */
import { Alias, AliasGiven } from "./mqadmin_aliases.ts";
import { type Option, type Options, parseCommandLine, reportUsageError } from "../command/args.ts";
import { UsageError } from "../../base/usage_error.ts";
import type { Surroundings } from "../command/command.ts";
import { printHelp } from "../command/help_text.ts";
import { type AdminCommand, helpOption } from "./command.ts";
import { FAMILIES } from "./families.ts";
import { ALIASES } from "./mqadmin_aliases.ts";
import { runCommand } from "./run.ts";

/** Options of every subcommand. */
const COMMON: Options = {
  namesrvAddr: { short: "n", value: "ADDRS", help: "Name servers, separated by ;" },
  json: { help: "Print JSON, if the equivalent command supports it" },
  help: helpOption,
};

export async function runMqadmin(args: readonly string[], surroundings: Surroundings): Promise<number> {
  const { complain } = surroundings;
  const [name, ...rest] = args;
  if (name === undefined) return complain(mqadminHelp()), 1;
  if (name === "help" || name === "-h" || name === "--help") {
    if (rest.length === 0) return printHelp(surroundings, mqadminHelp()), 0;
    return await runMqadmin([rest[0], "--help"], surroundings);
  }
  const alias = ALIASES.find((one) => one.name.toLowerCase() === name.toLowerCase());
  if (alias === undefined) {
    complain(
      `rmq admin: unsupported command "${name}". See \`rmq admin --help\`, or use Apache's mqadmin.\n`,
    );
    return 1;
  }
  try {
    const given = parseAlias(alias, rest);
    if (given.help !== undefined) return printHelp(surroundings, aliasHelp(alias)), 0;
    const command = await findCommand(alias.commandFor?.(given) ?? alias.command);
    const cluster = given.namesrvAddr === undefined ? [] : ["--namesrv", given.namesrvAddr.trim()];
    const json = given.json !== undefined && command.json !== undefined ? ["--json"] : [];
    return await runCommand(
      `admin ${alias.name}`,
      command,
      [...cluster, ...json, ...alias.toArgs(given)],
      surroundings,
    );
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    return reportUsageError(`admin ${alias.name}`, error, surroundings);
  }
}

/** Maps long option names to values; a flag has the empty string. */
function parseAlias(alias: Alias, args: readonly string[]): AliasGiven {
  const { given } = parseCommandLine(optionsOf(alias), args, 0);
  return Object.fromEntries(
    Object.entries(given).map(([name, value]) => {
      return [name, value === false || value === undefined ? undefined : value === true ? "" : String(value)];
    }),
  );
}

function optionsOf({ options }: Alias): Options {
  const own = Object.entries(options).map(([short, long]): [string, Option] => {
    const takesNone = long.endsWith("!");
    return [long.replace(/!$/, ""), { short, help: "", ...takesNone ? {} : { value: "VALUE" } }];
  });
  return { ...Object.fromEntries(own), ...COMMON };
}

/** @param words of a command, such as `broker config get` */
export async function findCommand(words: string): Promise<AdminCommand> {
  const [familyName, ...rest] = words.split(" ");
  const family = FAMILIES.find(({ name }) => name === familyName)!;
  const commands = await family.load();
  return family.isSingle ? commands[0] : commands.find(({ name }) => name === rest.join(" "))!;
}

function mqadminHelp(): string {
  const width = Math.max(...ALIASES.map(({ name }) => name.length)) + 2;
  return `Run a command of Apache's mqadmin, with the same name and options.

  rmq admin COMMAND [options]

${ALIASES.map(({ name, command }) => `  ${name.padEnd(width)}rmq ${command}\n`).join("")}
  rmq admin COMMAND --help    Show the options of a command

Output is that of the equivalent rmq command, including --json. There are no confirmation prompts. Unlike
mqadmin, it exits with status 1 on failure.
`;
}

function aliasHelp(alias: Alias): string {
  const rows = Object.entries({ n: "namesrvAddr", ...alias.options }).map(([short, long]) => {
    return `  -${short}, --${long.endsWith("!") ? long.slice(0, -1) : `${long} VALUE`}\n`;
  });
  return `Run mqadmin's ${alias.name}. For details, see \`rmq ${alias.command} --help\`.

  rmq admin ${alias.name} [options]

${rows.join("")}      --json\n${alias.note === undefined ? "" : `\n${alias.note}\n`}`;
}
