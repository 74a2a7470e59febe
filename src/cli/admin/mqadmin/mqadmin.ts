// SPDX-License-Identifier: Apache-2.0
/** `rmq admin NAME …`: translates a command line of Apache's mqadmin to the equivalent rmq command. */
import { Alias, ALIASES } from "./aliases.ts";
import { reportUsageError } from "../../command/args.ts";
import { UsageError } from "../../../base/usage_error.ts";
import type { Surroundings } from "../../command/command.ts";
import { printHelp, printUsage } from "../../command/help_text.ts";
import { type AdminCommand, numberOption } from "../command.ts";
import { FAMILIES } from "../families.ts";
import { runCommand } from "../run.ts";
import { setTimeout } from "node:timers/promises";
import { aliasNotes, allAliasOptions, connectionArgs, parseAlias, requireSupported } from "./options.ts";

const MAX_INTERVAL_SECONDS = 86_400;

export async function runMqadmin(args: readonly string[], surroundings: Surroundings): Promise<number> {
  const { complain } = surroundings;
  const [name, ...rest] = args;
  if (name === undefined) {
    printUsage(surroundings, mqadminHelp());
    return 1;
  }
  if (name === "help" || name === "-h" || name === "--help") {
    if (rest.length === 0) {
      printHelp(surroundings, mqadminHelp());
      return 0;
    }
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
    if (given.help !== undefined) {
      printHelp(surroundings, aliasHelp(alias));
      return 0;
    }
    requireSupported(alias, given);
    const command = await findCommand(alias.commandFor?.(given) ?? alias.command);
    const json = given.json !== undefined && command.json !== undefined ? ["--json"] : [];
    const translated = [...connectionArgs(given), ...json, ...alias.toArgs(given)];
    const run = (where: Surroundings) => runCommand(`admin ${alias.name}`, command, translated, where);
    const seconds = numberOption("--interval", given.interval, undefined, {
      min: 1,
      max: MAX_INTERVAL_SECONDS,
    });
    return await (seconds === undefined ? run(surroundings) : repeat(run, seconds * 1000, surroundings));
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    return reportUsageError(`admin ${alias.name}`, error, surroundings);
  }
}

/** Repeats a command until the process is asked to stop or the output is closed. @returns the last exit status */
async function repeat(
  run: (surroundings: Surroundings) => Promise<number>,
  intervalMs: number,
  surroundings: Surroundings,
): Promise<number> {
  const stop = new AbortController();
  void surroundings.stopRequested.then(() => stop.abort());
  const { printOut } = surroundings;
  const watched = printOut === undefined ? surroundings : {
    ...surroundings,
    async printOut(text: string | Uint8Array) {
      const isOpen = await printOut(text);
      if (!isOpen) stop.abort();
      return isOpen;
    },
  };
  for (;;) {
    const status = await run(watched);
    if (!await setTimeout(intervalMs, true, { signal: stop.signal }).catch(() => false)) return status;
  }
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
  const rows = Object.entries(allAliasOptions(alias)).map(([long, { short, value }]) => {
    return `  ${short === undefined ? "    " : `-${short}, `}--${long}${
      value === undefined ? "" : ` ${value}`
    }\n`;
  });
  const notes = aliasNotes(alias);
  return `Run mqadmin's ${alias.name}. For details, see \`rmq ${alias.command} --help\`.

  rmq admin ${alias.name} [options]

${rows.join("")}${notes === "" ? "" : `\n${notes}\n`}`;
}
