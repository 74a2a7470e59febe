// SPDX-License-Identifier: Apache-2.0
/** Parses and describes the options of mqadmin's subcommands. */
import { UsageError } from "../../../base/usage_error.ts";
import { clusterOptions, helpOption } from "../command.ts";
import type { Alias, AliasGiven } from "./aliases.ts";
import { type Option, type Options, parseCommandLine } from "../../command/args.ts";

const { namesrv, json, ...passedOn } = clusterOptions;

/** A subcommand's own options. */
export function aliasOptions({ options, longOptions = [] }: Alias): Options {
  const own = Object.entries(options).map(([short, long]): [string, Option] => {
    const takesNone = long.endsWith("!");
    return [long.replace(/!$/, ""), { short, help: "", ...takesNone ? {} : { value: "VALUE" } }];
  });
  return Object.fromEntries([...own, ...longOptions.map((long) => [long, { help: "", value: "VALUE" }])]);
}

export function allAliasOptions(alias: Alias): Options {
  return { namesrvAddr: namesrv, ...aliasOptions(alias), ...passedOn, json, help: helpOption };
}

/** Maps long option names to values; a flag has the empty string. */
export function parseAlias(alias: Alias, args: readonly string[]): AliasGiven {
  const { given } = parseCommandLine(allAliasOptions(alias), withInlineAttributes(alias, args), 0);
  return Object.fromEntries(
    Object.entries(given).map(([name, value]) => {
      return [name, value === false || value === undefined ? undefined : value === true ? "" : String(value)];
    }),
  );
}

/** In `-a -name`, which deletes an attribute, the value looks like an option. */
function withInlineAttributes(alias: Alias, args: readonly string[]): readonly string[] {
  const at = args.findIndex((arg) =>
    arg === "--attributes" || arg === "-a" && alias.options.a === "attributes"
  );
  return at >= 0 && /^-[^-]./.test(args[at + 1] ?? "")
    ? args.toSpliced(at, 2, `--attributes=${args[at + 1]}`)
    : args;
}

/** @throws UsageError if an option asks for something that the equivalent command does not do */
export function requireSupported({ refused = {}, implied = {} }: Alias, given: AliasGiven): void {
  for (const [name, advice] of Object.entries(refused)) {
    const value = given[name]?.trim();
    if (value === undefined || implied[name]?.some((one) => one.toLowerCase() === value.toLowerCase())) {
      continue;
    }
    throw new UsageError(`--${name}${name in implied ? ` ${value}` : ""} is not supported; ${advice}.`);
  }
}

/** The connection options, as arguments of an rmq command. */
export function connectionArgs(given: AliasGiven): string[] {
  const args = Object.entries<Option>(passedOn).filter(([name]) => given[name] !== undefined)
    .map(([name, { value }]) => value === undefined ? `--${name}` : `--${name}=${given[name]}`);
  return given.namesrvAddr === undefined ? args : ["--namesrv", given.namesrvAddr.trim(), ...args];
}

/** `-t`, or `--name` for an option without a letter. */
export function shortestForm([long, { short }]: readonly [string, Option]): string {
  return short === undefined ? `--${long}` : `-${short}`;
}

/** The differences from mqadmin; empty if there are none. */
export function aliasNotes(alias: Alias): string {
  const { refused = {}, implied = {}, note = "" } = alias;
  const rejected = Object.entries(aliasOptions(alias)).filter(([name]) => name in refused)
    .map(([name, option]) =>
      shortestForm([name, option]) + (name in implied ? ` unless ${implied[name][0]}` : "")
    );
  return rejected.length === 0 ? note : `Rejected: ${rejected.join(", ")}. ${note}`.trim();
}
