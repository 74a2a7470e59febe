// SPDX-License-Identifier: Apache-2.0
import { UsageError } from "../../base/usage_error.ts";
import { complainOfUsage } from "../command/args.ts";
import type { Command } from "../command/command.ts";
import { printHelp } from "../command/help_text.ts";

/** What it does, each imported when it is needed: servers come by here, too. */
const COMMANDS: readonly StoreCommand[] = [
  {
    name: "info",
    summary: "Tell what a store holds",
    load: async () => (await import("./info.ts")).storeInfoCommand,
  },
  {
    name: "dump",
    summary: "Print messages, one on a line",
    load: async () => (await import("./dump.ts")).storeDumpCommand,
  },
  {
    name: "verify",
    summary: "Check everything; build queues and index again if asked to",
    load: async () => (await import("./verify.ts")).storeVerifyCommand,
  },
];

interface StoreCommand {
  readonly name: string;
  readonly summary: string;
  load(): Promise<Pick<Command, "run">>;
}

export const storeCommand: Command = {
  summary: "Look into a store directory: what it holds, whether it is in order",
  words: COMMANDS.map(({ name, summary }) => ({ value: name, about: summary })),
  help: `Looks into the directory of a store, of rmq or of Apache RocketMQ 4.9 and 5.x.

${COMMANDS.map(({ name, summary }) => `  rmq store ${`${name} DIR`.padEnd(12)}${summary}\n`).join("")}
  rmq store COMMAND --help    tells the options of a command

Sizes of files are taken from the files, so no configuration is needed. docs/store-tool.md shows examples.
`,
  async run(args, surroundings) {
    const [name, ...rest] = args;
    if (name === "--help" || name === "-h" || name === "help") {
      return printHelp(surroundings, storeCommand.help), 0;
    }
    const command = COMMANDS.find((one) => one.name === name);
    if (command !== undefined) {
      return await (await command.load()).run(rest, surroundings).catch((error) => {
        if (!(error instanceof UsageError)) throw error;
        return complainOfUsage(`store ${name}`, error, surroundings);
      });
    }
    const names = COMMANDS.map((one) => one.name).join(", ");
    throw new UsageError(
      name === undefined ? `say what to do: ${names}.` : `${name} is nothing that it does; it does ${names}.`,
    );
  },
};
