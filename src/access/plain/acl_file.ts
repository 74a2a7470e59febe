// SPDX-License-Identifier: Apache-2.0
/** One YAML file of ACL 1.0. [RMQ PlainAccessData, PlainAccessConfig] */
import { type Document, parseDocument } from "yaml";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { asObject, asText, isObject, type JsonObject } from "../../protocol/bodies/json_fields.ts";
import type { Action } from "../../protocol/bodies/users.ts";
import type { Json } from "../../protocol/java_json.ts";
import { onGroup, onTopic } from "../access.ts";
import type { Identity } from "../scheme.ts";
import { type AddressTest, parseWhiteList } from "./white_list.ts";

export const PERMISSIONS: ReadonlyMap<string, readonly Action[]> = new Map<string, Action[]>([
  ["DENY", []],
  ["PUB", ["Pub"]],
  ["SUB", ["Sub"]],
  ["PUB|SUB", ["Pub", "Sub"]],
  ["SUB|PUB", ["Pub", "Sub"]],
]);
const MIN_KEY_LENGTH = 7;
/** Unquoted, Apache 4.x reads these as a number or a date, and then uses another text as the secret. */
const REWRITTEN_BY_4X = /^(0[0-7]+|0x[\da-f]+|\d+(_\d+)+|\d+\.\d*0|[\d.]+e\d+|\d{4}-\d\d-\d\d)$/i;

export interface Account extends Identity {
  /** The account as it is written in the file. */
  readonly config: ReturnType<typeof configOf>;
  readonly isWhite: AddressTest;
  /** By resource, such as `Topic:orders`. */
  readonly permissions: ReadonlyMap<string, readonly Action[]>;
  readonly defaults: Readonly<Record<"Topic" | "Group", readonly Action[]>>;
}

export interface AclFile {
  readonly accounts: readonly Account[];
  readonly whiteAddresses: readonly string[];
  readonly whiteTests: readonly AddressTest[];
  readonly version: DataVersion;
  readonly warnings: readonly string[];
}

/** Every scalar stays text. @throws Error that names the line but does not quote it: it may hold a secret */
export function parseYaml(text: string): Document {
  const document = parseDocument(text, { schema: "failsafe", merge: true, logLevel: "error" });
  const [error] = document.errors;
  if (error !== undefined) {
    throw new Error(`line ${error.linePos?.[0].line} is not valid YAML (${error.code})`);
  }
  return document;
}

/** @throws Error */
export function parseAclFile(text: string): AclFile {
  const root = contentOf(parseYaml(text));
  const warnings: string[] = [];
  const accounts = listOf(root, "accounts").map((item) => accountOf(configOf(asObject(item)), warnings));
  for (const { secret, config } of accounts) {
    if (!REWRITTEN_BY_4X.test(secret) || !text.includes(` ${secret}`)) continue;
    warnings.push(`the secretKey of ${config.accessKey} is used as written, unlike in Apache 4.x; quote it`);
  }
  const whiteAddresses = listOf(root, "globalWhiteRemoteAddresses").map(textOf).filter(Boolean);
  const version = DataVersion.fromJson(listOf(root, "dataVersion")[0]);
  return { accounts, whiteAddresses, whiteTests: whiteAddresses.map(parseWhiteList), version, warnings };
}

function contentOf(document: Document): JsonObject {
  let content: Json;
  try {
    content = document.toJS() || {};
  } catch {
    throw new Error("a YAML alias can't be resolved; quote values that begin with *");
  }
  if (!isObject(content)) throw new Error("expected the keys accounts and globalWhiteRemoteAddresses");
  return content;
}

function configOf(account: JsonObject) {
  return {
    accessKey: textOf(account.accessKey),
    secretKey: textOf(account.secretKey),
    whiteRemoteAddress: textOf(account.whiteRemoteAddress),
    admin: /^(true|yes|on)$/i.test(textOf(account.admin)),
    defaultTopicPerm: textOf(account.defaultTopicPerm) || "DENY",
    defaultGroupPerm: textOf(account.defaultGroupPerm) || "DENY",
    topicPerms: listOf(account, "topicPerms").map(textOf),
    groupPerms: listOf(account, "groupPerms").map(textOf),
  };
}

function accountOf(config: Account["config"], warnings: string[]): Account {
  const { accessKey, secretKey } = config;
  if (accessKey.length < MIN_KEY_LENGTH || secretKey.length < MIN_KEY_LENGTH) {
    throw new Error(
      `The accessKey=${accessKey} and secretKey cannot be null and length should longer than 6`,
    );
  }
  const actionsOf = (word: string) => {
    const actions = PERMISSIONS.get(word.trim());
    if (actions === undefined) {
      warnings.push(`the unknown permission "${word}" of ${accessKey} counts as DENY`);
    }
    return actions ?? [];
  };
  const entryOf = (resourceOf: typeof onTopic) => (line: string) => {
    const parts = line.split("=");
    if (parts.length !== 2) throw new Error(`Parse resource permission failed for ${accessKey}: ${line}`);
    const { type, name } = resourceOf(parts[0].trim());
    return [`${type}:${name}`, actionsOf(parts[1])] as const;
  };
  return {
    config,
    secret: secretKey,
    isSuper: config.admin,
    isDisabled: false,
    isWhite: parseWhiteList(config.whiteRemoteAddress),
    permissions: new Map([
      ...config.groupPerms.map(entryOf(onGroup)),
      ...config.topicPerms.map(entryOf(onTopic)),
    ]),
    defaults: { Topic: actionsOf(config.defaultTopicPerm), Group: actionsOf(config.defaultGroupPerm) },
  };
}

function textOf(value: Json | undefined): string {
  return value === "null" || value === "~" ? "" : asText(value, "");
}

function listOf(object: JsonObject, key: string): Json[] {
  const value = object[key];
  if (Array.isArray(value)) return value;
  if (isObject(value) || textOf(value) !== "") throw new Error(`${key} must be a list`);
  return [];
}
