// SPDX-License-Identifier: Apache-2.0
import { type Given, type Options, parseCommandLine } from "../command/args.ts";
import { UsageError } from "../../base/usage_error.ts";
import type { Surroundings } from "../command/command.ts";
import type { Cluster } from "../../admin/cluster.ts";
import type { Output } from "../command/output.ts";
import { clusterOptions, helpOption } from "../command/common_options.ts";

export { clusterOptions, DEFAULT_NAME_SERVERS, helpOption } from "../command/common_options.ts";

/** A positional argument. */
export interface Operand {
  /** The upper-case placeholder in help texts. */
  readonly name: string;
  readonly isOptional?: true;
  /** Allowed on the last operand only. */
  readonly isRepeated?: true;
  /** The names that shell completion offers. */
  readonly kind?: NameKind;
}

export type NameKind = "topic" | "group" | "broker" | "cluster" | "user" | "context";

export const groupOperand = { name: "GROUP", kind: "group" } as const;
export const topicOperand = { name: "TOPIC", kind: "topic" } as const;

export const brokerOptions = {
  cluster: { short: "c", value: "NAME", help: "Only brokers of this cluster" },
  broker: { short: "b", value: "NAME", help: "Only this broker (name or address)" },
} as const satisfies Options;

/** Every destructive command has this option. */
export const yesOption = {
  yes: { short: "y", help: "Skip the confirmation prompt" },
} as const satisfies Options;

type CommonOptions = typeof clusterOptions & { help: typeof helpOption };

export interface Context<O extends Options = Options> {
  readonly given: Given<O & CommonOptions>;
  readonly operands: readonly string[];
  readonly cluster: Cluster;
  readonly out: Output;
  readonly surroundings: Surroundings;
}

/** An admin command. Help, the manual and shell completion are generated from these fields. */
export interface CommandSpec<O extends Options> {
  readonly name: string;
  /** One line. */
  readonly summary: string;
  /** Details shown after the summary. */
  readonly help?: string;
  readonly operands?: readonly Operand[];
  readonly options?: O;
  /** Command lines without `rmq`, and what they do. */
  readonly examples: readonly (readonly [line: string, effect: string])[];
  /** The shape of the `--json` output, whose keys are stable. Absent if the command has no `--json`. */
  readonly json?: string;
  /** The command lists things, of which a user without `Get` on the cluster sees only a part. */
  readonly isListing?: true;
  /** The command does not connect to a cluster. */
  readonly isLocal?: true;
  /** @returns the exit status; by default 0, or 1 if `cluster.errors` is not empty */
  run(context: Context<O>): Promise<number | void>;
}

/** The shape of `failures` in JSON output: the servers that failed, or could not be asked. */
export const FAILURES = '"failures": [{"peer", "address", "error"}]';

/** A `CommandSpec` with the common options added and the option types erased. */
export interface AdminCommand extends Omit<CommandSpec<Options>, "run"> {
  readonly options: Options;
  parse(args: readonly string[]): { given: Given<CommonOptions>; operands: string[] };
  run(context: Context): Promise<number | void>;
}

export function adminCommand<const O extends Options = Record<never, never>>(
  spec: CommandSpec<O>,
): AdminCommand {
  const { json, ...common } = clusterOptions;
  const options = {
    ...spec.options,
    ...spec.isLocal ? {} : common,
    ...spec.json === undefined ? {} : { json },
    help: helpOption,
  };
  const operands = spec.operands ?? [];
  return {
    ...spec,
    options,
    parse(args) {
      const isOpen = operands.at(-1)?.isRepeated ?? false;
      const parsed = parseCommandLine(options, args, isOpen ? Infinity : operands.length);
      const missing = operands.filter(({ isOptional }) => !isOptional).at(parsed.operands.length);
      const given = parsed.given as Given<CommonOptions>;
      if (missing !== undefined && !given.help) throw new UsageError(`${missing.name} is missing.`);
      return { given, operands: parsed.operands };
    },
    run: (context) => spec.run(context as unknown as Context<O>),
  };
}

/** A group of related commands: `rmq NAME COMMAND`. */
export interface Family {
  readonly name: string;
  /** One line for `rmq --help`. */
  readonly summary: string;
  /** Imports the commands lazily, so that servers start without them. */
  load(): Promise<readonly AdminCommand[]>;
  /** The family is one command: `rmq NAME`. */
  readonly isSingle?: true;
}

/** Splits the `NAME=VALUE` argument of an option. @throws UsageError */
export function pairOption(option: string, text: string): [string, string] {
  const equals = text.indexOf("=");
  if (equals <= 0) throw new UsageError(`${option} takes NAME=VALUE, not ${text}.`);
  return [text.slice(0, equals), text.slice(equals + 1)];
}

/** Parses an integer within bounds. @throws UsageError */
export function numberOption<F extends number | undefined>(
  option: string,
  text: string | undefined,
  fallback: F,
  { min = 0, max = Number.MAX_SAFE_INTEGER } = {},
): number | F {
  if (text === undefined) return fallback;
  const value = Number(text);
  if (!/^-?[0-9]+$/.test(text) || !(value >= min && value <= max)) {
    const bounds = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`;
    throw new UsageError(`${option} takes a whole number ${bounds}, not ${text}.`);
  }
  return value;
}
