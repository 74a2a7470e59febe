// SPDX-License-Identifier: Apache-2.0
/** The console's `/api/`: runs the commands that only read, so that their JSON has one shape everywhere. */
import { UsageError } from "../../base/usage_error.ts";
import type { Cluster } from "../../admin/cluster.ts";
import type { AdminCommand } from "../admin/command.ts";
import { findCommand } from "../admin/mqadmin/mqadmin.ts";
import { Output } from "../command/output.ts";

const QUERIES = Object.entries({
  cluster: ["list"],
  broker: ["list", "status", "config get", "replication"],
  topic: ["list", "show", "stats", "route"],
  group: ["list", "show", "members", "client", "lag"],
  producer: ["list"],
  message: ["get", "find", "at", "trace", "scheduled", "undecided", "abandoned"],
  offset: ["show"],
  dlq: ["list", "show"],
  kv: ["list", "get"],
  config: ["get"],
}).flatMap(([family, names]) => names.map((name) => `${family} ${name}`));

/** Listed one by one, so that no option that reads a file, writes one or never ends becomes reachable. */
const OPTIONS = [
  "cluster",
  "broker",
  "topic",
  "all",
  "since",
  "until",
  "count",
  "sort",
  "slaves",
  "threads",
  "trace-topic",
];

/** @param parameters operands by their lower-case names, and long options. @throws UsageError */
export async function runQuery(
  words: string,
  parameters: URLSearchParams,
  cluster: Cluster,
): Promise<string> {
  if (!QUERIES.includes(words)) {
    throw new UsageError(`unknown query "${words}"; expected one of ${QUERIES.join(", ")}.`);
  }
  // Commands would connect to any address given here.
  if (parameters.getAll("broker").some((name) => name.includes(":"))) {
    throw new UsageError("select a broker by name, not by address.");
  }
  const command = await findCommand(words);
  let printed = "";
  const surroundings = {
    print: (text: string) => {
      printed += text;
    },
    complain() {},
    stopRequested: new Promise<void>(() => {}),
  };
  await command.run({
    ...command.parse(argumentsOf(command, parameters)),
    cluster,
    out: new Output(surroundings, true),
    surroundings,
  });
  return printed;
}

function argumentsOf({ operands = [], options }: AdminCommand, parameters: URLSearchParams): string[] {
  const operandNames = operands.map(({ name }) => name.toLowerCase());
  const optionNames = OPTIONS.filter((name) => name in options && !operandNames.includes(name));
  const missing = operandNames.find((name, index) => !operands[index].isOptional && !parameters.has(name));
  if (missing !== undefined) throw new UsageError(`the parameter "${missing}" is missing.`);
  const given = [...parameters].filter(([name]) => !operandNames.includes(name)).flatMap(([name, value]) => {
    if (!optionNames.includes(name)) {
      throw new UsageError(
        `unknown parameter "${name}"; allowed: ${[...operandNames, ...optionNames].join(", ")}.`,
      );
    }
    if (options[name].value !== undefined) return [`--${name}=${value}`];
    return value === "false" ? [] : [`--${name}`];
  });
  return [...given, "--json", "--", ...operandNames.flatMap((name) => parameters.getAll(name))];
}
