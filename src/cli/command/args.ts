// SPDX-License-Identifier: Apache-2.0
import { UsageError } from "../../base/usage_error.ts";
// Built on `parseArgs` of node:util. @std/cli does more, but is only on JSR, which Bun does not resolve.
import { parseArgs } from "node:util";
import { nearestName } from "../../base/text/near_name.ts";

/** Prints a usage error with a pointer to `--help`. @returns the exit status */
export function reportUsageError(
  path: string,
  { message }: UsageError,
  { complain }: { complain(text: string): void },
): number {
  complain(`rmq ${path}: ${message}\nTry \`rmq ${path} --help\`.\n`);
  return 1;
}

export interface Option {
  readonly short?: string;
  /** Placeholder for the value in help texts; absent for flags. */
  readonly value?: string;
  /** May be given more than once. */
  readonly multiple?: true;
  readonly help: string;
}

export type Options = Readonly<Record<string, Option>>;

/** Parsed options: a string per option, a boolean per flag, an array per repeatable option. */
export type Given<O extends Options> = {
  readonly [N in keyof O]: O[N] extends { multiple: true } ? readonly string[]
    : O[N] extends { value: string } ? string | undefined
    : boolean;
};

/** Parses a command line without operands. @throws UsageError */
export function parseOptions<const O extends Options>(options: O, args: readonly string[]): Given<O> {
  return parseCommandLine(options, args, 0).given;
}

/** Parses options mixed with up to `maxOperands` operands. @throws UsageError */
export function parseCommandLine<const O extends Options>(
  options: O,
  args: readonly string[],
  maxOperands: number,
): { given: Given<O>; operands: string[] } {
  const operands: string[] = [];
  const given: Record<string, string | boolean | string[] | undefined> = {};
  for (const [name, { value, multiple }] of Object.entries(options)) {
    given[name] = multiple ? [] : value === undefined ? false : undefined;
  }
  for (const token of tokensOf(options, args)) {
    if (token.kind === "option-terminator") continue;
    if (token.kind === "positional") {
      if (operands.length === maxOperands) throw new UsageError(unexpectedArgument(options, token.value));
      operands.push(token.value);
      continue;
    }
    const option = Object.hasOwn(options, token.name) ? options[token.name] : undefined;
    if (option === undefined) throw new UsageError(unknownOption(options, token.rawName, token.name));
    if (option.value === undefined) {
      if (token.value !== undefined) throw new UsageError(`${token.rawName} takes no value.`);
      given[token.name] = true;
      continue;
    }
    const value = token.value;
    // An option here means the value was left out. Negative numbers are values, as in mqadmin's `-s -1`.
    if (value === undefined || (!token.inlineValue && value.startsWith("-") && !/^-\d+$/.test(value))) {
      throw new UsageError(`${token.rawName} needs a value: ${option.value}.`);
    }
    if (option.multiple) (given[token.name] as string[]).push(value);
    else given[token.name] = value;
  }
  return { given: given as Given<O>, operands };
}

/** Tutorials put `KEY=VALUE` after `mqbroker`, which ignores it. */
function unexpectedArgument(options: Options, argument: string): string {
  const isPair = "set" in options && /^[\w.]+=/.test(argument);
  return `unexpected argument "${argument}"${isPair ? `; to set a key, write --set ${argument}` : "."}`;
}

function unknownOption(options: Options, given: string, name: string): string {
  const near = name.length > 1 ? nearestName(name, Object.keys(options)) : undefined;
  return `unknown option ${given}${near === undefined ? "." : `; did you mean --${near}?`}`;
}

/** Not strict, so that errors are worded here and not by `parseArgs`. */
function tokensOf(options: Options, args: readonly string[]) {
  const config = Object.fromEntries(
    Object.entries(options).map(([name, { short, value, multiple = false }]) => {
      return [
        name,
        { type: value === undefined ? "boolean" : "string", multiple, ...short && { short } } as const,
      ];
    }),
  );
  return parseArgs({ args: [...args], options: config, strict: false, tokens: true }).tokens;
}

/** Formats the options section of a help text. */
export function describeOptions(options: Options): string {
  const rows = Object.entries(options).map(([name, { short, value, help }]) => {
    const long = `--${name}${value === undefined ? "" : ` ${value}`}`;
    return { usage: `  ${short === undefined ? "    " : `-${short}, `}${long}`, help };
  });
  const width = Math.max(...rows.map(({ usage }) => usage.length)) + 2;
  return rows.map(({ usage, help }) => {
    return `${usage.padEnd(width)}${help.replaceAll("\n", `\n${" ".repeat(width)}`)}\n`;
  }).join("");
}
