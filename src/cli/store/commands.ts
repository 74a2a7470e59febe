// SPDX-License-Identifier: Apache-2.0
import { UsageError } from "../../base/usage_error.ts";
import { reportUsageError } from "../command/args.ts";
import type { Command } from "../command/command.ts";
import { printHelp } from "../command/help_text.ts";

/** Loaded on demand, because the servers import this file too. */
const COMMANDS: readonly StoreCommand[] = [
  {
    name: "info",
    summary: "Summarize the contents of a store",
    load: async () => (await import("./info.ts")).storeInfoCommand,
  },
  {
    name: "dump",
    summary: "Print messages, one per line",
    load: async () => (await import("./dump.ts")).storeDumpCommand,
  },
  {
    name: "verify",
    summary: "Check a store; optionally rebuild queues and index",
    load: async () => (await import("./verify.ts")).storeVerifyCommand,
  },
  {
    name: "import",
    summary: "Convert the RocksDB databases of an Apache broker to files",
    load: async () => (await import("./import/command.ts")).storeImportCommand(),
  },
];

interface StoreCommand {
  readonly name: string;
  readonly summary: string;
  load(): Promise<Pick<Command, "run">>;
}

export const storeCommand: Command = {
  summary: "Inspect, verify or repair a store directory",
  words: COMMANDS.map(({ name, summary }) => ({ value: name, about: summary })),
  help: `Inspects a store directory written by rmq or Apache RocketMQ 4.9 and 5.x.

${COMMANDS.map(({ name, summary }) => `  rmq store ${`${name} DIR`.padEnd(12)}${summary}\n`).join("")}
  rmq store COMMAND --help    lists the options of a command

File sizes are detected, so no configuration is needed. docs/store-tool.md shows examples.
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
        return reportUsageError(`store ${name}`, error, surroundings);
      });
    }
    const names = COMMANDS.map((one) => one.name).join(", ");
    throw new UsageError(
      name === undefined
        ? `missing command; expected one of: ${names}.`
        : `unknown command "${name}"; expected one of: ${names}.`,
    );
  },
};
