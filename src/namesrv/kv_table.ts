// SPDX-License-Identifier: Apache-2.0
/**
 * The name server's key-value store. Each change rewrites one file:
 * `{"configTable":{"<namespace>":{"<key>":"<value>"}}}`. [RMQ KVConfigManager]
 *
 * A change is durable on return, and has no effect if the write fails. Apache removes or truncates the file
 * before writing it, so after a crash the table may exist only in the backup.
 */
import { getLogger } from "@logtape/logtape";
import { readFileSync } from "node:fs";
import { messageOf } from "../base/message_of.ts";
import { replaceFile } from "../base/os/replace_file.ts";
import { asTextMap, isObject } from "../protocol/bodies/json_fields.ts";
import { parseJsonObject, stringifyJson } from "../protocol/java_json.ts";

const logger = getLogger(["rmq", "namesrv"]);

export class KvTable {
  #namespaces: ReadonlyMap<string, ReadonlyMap<string, string>>;
  readonly #path: string;
  #revision = 0;

  /** Loads the file if it exists. @throws Error if it is unreadable */
  constructor(path: string) {
    this.#path = path;
    this.#namespaces = load(path);
  }

  /** Increases with every change. */
  get revision(): number {
    return this.#revision;
  }

  get(namespace: string, key: string): string | undefined {
    return this.#namespaces.get(namespace)?.get(key);
  }

  /** Undefined for a namespace that was never used. A namespace outlives its last key. */
  list(namespace: string): ReadonlyMap<string, string> | undefined {
    return this.#namespaces.get(namespace);
  }

  put(namespace: string, key: string, value: string): void {
    this.#write(namespace, new Map(this.#namespaces.get(namespace)).set(key, value));
  }

  delete(namespace: string, key: string): void {
    const table = new Map(this.#namespaces.get(namespace));
    if (table.delete(key)) this.#write(namespace, table);
  }

  #write(namespace: string, table: ReadonlyMap<string, string>): void {
    const namespaces = new Map(this.#namespaces).set(namespace, table);
    replaceFile(this.#path, stringifyJson({ configTable: namespaces }), `${this.#path}.bak`);
    this.#namespaces = namespaces;
    this.#revision++;
  }
}

function load(path: string): Map<string, Map<string, string>> {
  const content = readIfThere(path);
  if (content !== undefined && content.length > 0) return decode(path, content);
  const backup = readIfThere(`${path}.bak`);
  if (backup === undefined || backup.length === 0) return new Map();
  const namespaces = decode(path, backup);
  logger.warn(
    "{path} is {state}; using its backup, which may lack the last change. Check it with `rmq kv`",
    { path, state: content === undefined ? "missing" : "empty" },
  );
  return namespaces;
}

function decode(path: string, content: Uint8Array): Map<string, Map<string, string>> {
  const namespaces = new Map<string, Map<string, string>>();
  try {
    const { configTable } = parseJsonObject(content);
    if (!isObject(configTable)) throw new Error("it has no configTable");
    for (const [namespace, table] of Object.entries(configTable)) namespaces.set(namespace, asTextMap(table));
  } catch (cause) {
    const reason = messageOf(cause);
    throw new Error(`the key-value file ${path} can't be read (its last version is ${path}.bak): ${reason}`, {
      cause,
    });
  }
  return namespaces;
}

function readIfThere(path: string): Uint8Array | undefined {
  try {
    return readFileSync(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}
