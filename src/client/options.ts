// SPDX-License-Identifier: Apache-2.0
/** Checks the options of callers without types, so that a mistake fails at once and not with each message. */
import process from "node:process";
import { nearestName } from "../base/text/near_name.ts";
import type { ClientTls } from "../base/tls/connect.ts";

export interface Kind {
  /** Completes "must be". */
  readonly description: string;
  fits(value: unknown): boolean;
  readonly isRequired?: true;
  /** What is suspicious about a value that fits. */
  warnings?(value: unknown): string[];
}

const kind = (description: string, fits: Kind["fits"]): Kind => ({ description, fits });
const isText = (value: unknown) => typeof value === "string" && value !== "";
const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);
const isFilter = (value: unknown) => typeof value === "string" || (isObject(value) && isText(value.sql));

export const required = (optional: Kind): Kind => ({ ...optional, isRequired: true });
export const text = kind("a string that is not empty", isText);
export const anyText = kind("a string", (value) => typeof value === "string");
export const flag = kind("true or false", (value) => typeof value === "boolean");
export const callback = kind("a function", (value) => typeof value === "function");
export const signal = kind("an AbortSignal", (value) => isObject(value) && "aborted" in value);
export const filter = kind('"*", tags separated by ||, or { sql }', isFilter);
export const subscriptions = kind(
  'an object such as { orders: "*" }',
  (value) => isObject(value) && Object.values(value).every(isFilter),
);
export const start = kind('"first" or "last"', (value) => value === "first" || value === "last");
export const delays = kind(
  "a list of one or more milliseconds",
  (value) => Array.isArray(value) && value.length > 0 && value.every((ms) => ms >= 0),
);

/** A numeric string fits, because programs pass values from the environment. */
export function atLeast(min: number): Kind {
  const isNumeric = (value: unknown) => typeof value === "number" || isText(value);
  return kind(`a number of at least ${min}`, (value) => isNumeric(value) && Number(value) >= min);
}

/** The options of `ClientTls`, each with the name that `node:tls` has for it. */
const TLS_OPTIONS: Readonly<Record<keyof ClientTls, string | undefined>> = {
  certPath: "cert",
  keyPath: "key",
  keyPassword: "passphrase",
  trustCertPath: "ca",
  verifiesServer: "rejectUnauthorized",
  verifiesHostname: "checkServerIdentity",
  protocols: "minVersion",
  ciphers: undefined,
};

function tlsWarnings(tls: unknown): string[] {
  const known = Object.entries(TLS_OPTIONS);
  return Object.keys(tls as object).filter((name) => !Object.hasOwn(TLS_OPTIONS, name)).map((name) => {
    const meant = known.find(([, other]) => other === name)?.[0] ??
      nearestName(name, Object.keys(TLS_OPTIONS));
    return unknownOption(`tls.${name}`, meant);
  });
}

function unknownOption(name: string, meant: string | undefined): string {
  return `unknown option ${name}${meant === undefined ? "" : `; did you mean ${meant}?`}`;
}

export const CONNECTION = {
  nameServers: required(text),
  group: required(text),
  credentials: kind(
    "{ accessKey, secretKey }",
    (value) => isObject(value) && typeof value.accessKey === "string" && typeof value.secretKey === "string",
  ),
  tls: { description: "an object, which may be empty", fits: isObject, warnings: tlsWarnings },
};

/**
 * @param unknown what to do about other options. Programs pass one object to several of the older classes, so those
 * only warn of a name that looks misspelt.
 * @throws TypeError
 */
export function checkOptions<T extends object>(
  owner: string,
  options: T,
  kinds: Readonly<Record<keyof T, Kind>>,
  unknown: "reject" | "warn",
): void {
  if (!isObject(options)) throw new TypeError(`${owner}: the options must be an object`);
  const known = Object.entries<Kind>(kinds);
  const unset = known.map(([name]) => name).filter((name) => options[name] === undefined);
  const misspelt = new Map<string, string>();
  for (const name of Object.keys(options).filter((name) => !Object.hasOwn(kinds, name))) {
    const meant = nearestName(name, unset);
    const problem = `${owner}: ${unknownOption(name, meant)}`;
    if (unknown === "reject") throw new TypeError(problem);
    if (meant !== undefined) misspelt.set(meant, problem);
  }
  for (const [name, { description, fits, isRequired }] of known) {
    const value = options[name];
    if (value === undefined || value === null ? !isRequired : fits(value)) continue;
    throw new TypeError(misspelt.get(name) ?? `${owner}: ${name} must be ${description}`);
  }
  for (const problem of misspelt.values()) process.emitWarning(problem);
  for (const [name, { warnings }] of known) {
    if (!options[name] || warnings === undefined) continue;
    for (const warning of warnings(options[name])) process.emitWarning(`${owner}: ${warning}`);
  }
}
