// SPDX-License-Identifier: Apache-2.0
import * as v from "valibot";
import { isHost, splitAddresses } from "../base/net/addresses.ts";
import { withoutBrackets } from "../base/net/hosts.ts";
import { ITEM_SEPARATOR, splitList } from "../base/text/split_list.ts";

/** The type of a key: validates its text and converts it to a value. */
export interface Kind<T> {
  /** For the documentation: `ms`, `count`, `true or false`, … */
  readonly unit: string;
  /** Completes the error message "… must be". */
  readonly allowed: string;
  /** White space and semicolons inside the text may be separators. */
  readonly isList?: boolean;
  readonly schema: v.GenericSchema<string, T>;
}

const INT_MAX = 2 ** 31 - 1;

/** Case-insensitive. Java reads any other text as false; here it is an error. */
export function flag(): Kind<boolean> {
  return kind("true or false", "true or false", (text) => {
    if (/^true$/i.test(text)) return true;
    return /^false$/i.test(text) ? false : undefined;
  });
}

/** A 32-bit integer; the bounds are inclusive. */
export function int(unit: string, min = 0, max = INT_MAX): Kind<number> {
  return kind(unit, `${nounOf(unit)} from ${min} to ${max}`, (text) => {
    const value = /^[+-]?[0-9]+$/.test(text) ? Number(text) : NaN;
    return value >= min && value <= max ? value : undefined;
  });
}

/** A 64-bit integer, capped at `Number.MAX_SAFE_INTEGER`. */
export function long(unit: string, min = 0): Kind<number> {
  return kind(unit, `${nounOf(unit)} from ${min} to ${LONG_MAX}`, (text) => {
    if (!/^[+-]?[0-9]{1,20}$/.test(text)) return undefined;
    const value = BigInt(text.replace("+", ""));
    return value >= BigInt(min) && value <= LONG_MAX
      ? Math.min(Number(value), Number.MAX_SAFE_INTEGER)
      : undefined;
  });
}

const LONG_MAX = 2n ** 63n - 1n;

const NOUNS: Readonly<Record<string, string>> = {
  ms: "a whole number of milliseconds",
  s: "a whole number of seconds",
  min: "a whole number of minutes",
  h: "a whole number of hours",
  days: "a whole number of days",
  bytes: "a whole number of bytes",
  count: "a whole number",
  percent: "a whole percentage",
  port: "a port number",
};

function nounOf(unit: string): string {
  return NOUNS[unit] ?? `a whole number (${unit})`;
}

export const ms = (min?: number, max?: number): Kind<number> => int("ms", min, max);
export const seconds = (min?: number, max?: number): Kind<number> => int("s", min, max);
export const hours = (min?: number, max?: number): Kind<number> => int("h", min, max);
export const bytes = (min?: number, max?: number): Kind<number> => int("bytes", min, max);
export const count = (min?: number, max?: number): Kind<number> => int("count", min, max);
export const percent = (): Kind<number> => int("percent", 0, 100);
/** 0 lets the system choose. */
export const port = (): Kind<number> => int("port", 0, 65535);

/** A non-negative number in Java's floating-point syntax. */
export function decimal(unit: string): Kind<number> {
  return kind(unit, "a number that is not negative", (text) => {
    return /^\+?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][+-]?[0-9]+)?$/.test(text) ? Number(text) : undefined;
  });
}

export function text(unit = "text"): Kind<string> {
  return kind(unit, "text", (value) => value);
}

/** Text that is not empty. */
export function name(unit = "text"): Kind<string> {
  return kind(unit, "text that is not empty", (value) => value === "" ? undefined : value);
}

export const path = (): Kind<string> => name("path");

/** An IP address or host name. IPv6 may be in brackets, as Apache writes it. */
export function host(): Kind<string> {
  return kind("address", HOST_ALLOWED, readHost);
}

/** Like `host`, but may be empty. */
export function optionalHost(): Kind<string> {
  return kind("address", HOST_ALLOWED, (value) => value && readHost(value));
}

/** A host, with or without a port. */
export function authority(): Kind<string> {
  return kind(
    "address",
    "a host or host:port",
    (value) => isHost(value) || isHostAndPort(value) ? value : undefined,
  );
}

const HOST_ALLOWED = "one complete IP address or host name, without a port";

function readHost(value: string): string | undefined {
  const host = withoutBrackets(value);
  return isHost(host) ? host : undefined;
}

/** Case-sensitive. */
export function oneOf<const W extends string>(...words: W[]): Kind<W> {
  return kind(words.join(", "), listOfWords(words), (value) => words.find((word) => word === value));
}

export function nameServers(): Kind<readonly string[]> {
  const allowed = "host:port items separated by ;, such as 10.0.0.1:9876;10.0.0.2:9876";
  return list("addresses", allowed, (value) => {
    const items = splitAddresses(value);
    return items.every(isHostAndPort) ? items : undefined;
  });
}

/** An IPv6 host must be in brackets. */
export function isHostAndPort(item: string): boolean {
  const match = /^(\[[0-9a-fA-F:.%]+\]|[^\s:,;/]+):([0-9]{1,5})$/.exec(item);
  return match !== null && readHost(match[1]) !== undefined && Number(match[2]) >= 1 &&
    Number(match[2]) <= 65535;
}

export function hoursOfDay(): Kind<readonly number[]> {
  return list("hours of the day", "hours from 00 to 23 separated by ;, such as 04 or 04;16", (value) => {
    const items = splitList(value, ITEM_SEPARATOR);
    const valid = items.length > 0 && items.every((item) => /^[0-9]{1,2}$/.test(item) && Number(item) <= 23);
    return valid ? items.map(Number) : undefined;
  });
}

const UNIT_MS: Readonly<Record<string, number>> = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** Delays such as `1s 5m 2h 1d`, for the levels 1, 2, …; as milliseconds. */
export function delayLevels(): Kind<readonly number[]> {
  return list("delays", "delays such as 1s, 5m, 2h or 1d separated by blanks", (value) => {
    const items = value.split(/\s+/).map((item) => /^([0-9]{1,9})([smhd])$/.exec(item));
    return items.every((item) => item !== null)
      ? items.map((item) => Number(item![1]) * UNIT_MS[item![2]])
      : undefined;
  });
}

export const nameList = (): Kind<readonly string[]> =>
  list("names", "names separated by ;", (value) => splitList(value, ITEM_SEPARATOR));

/** Metric labels. */
export function labels(): Kind<Readonly<Record<string, string>>> {
  const allowed = "name:value items separated by commas, names of letters, digits and _";
  return kind("key:value,…", allowed, (value) => {
    const pairs = splitList(value, ",").map((item) => /^([a-zA-Z_][a-zA-Z0-9_]*):(.*)$/.exec(item));
    return pairs.every((pair) => pair !== null)
      ? Object.fromEntries(pairs.map((pair) => [pair[1], pair[2].trim()]))
      : undefined;
  });
}

function list<T>(unit: string, allowed: string, read: (text: string) => T | undefined): Kind<T> {
  return { ...kind(unit, allowed, read), isList: true };
}

/** `read` returns undefined for invalid text. */
export function kind<T>(unit: string, allowed: string, read: (text: string) => T | undefined): Kind<T> {
  const schema = v.pipe(
    v.string(),
    v.rawTransform(({ dataset, addIssue, NEVER }) => {
      const value = read(dataset.value.trim());
      if (value !== undefined) return value;
      addIssue({ message: `must be ${allowed}` });
      return NEVER;
    }),
  );
  return { unit, allowed, schema };
}

function listOfWords(words: readonly string[]): string {
  return words.length < 2 ? words.join() : `${words.slice(0, -1).join(", ")} or ${words.at(-1)}`;
}
