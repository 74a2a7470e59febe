// SPDX-License-Identifier: Apache-2.0
/** The accounts of ACL 1.0, from `conf/acl/` and `plain_acl.yml`. [RMQ PlainPermissionManager] */
import { existsSync, readdirSync, realpathSync } from "node:fs";
import { join, resolve } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { getLogger } from "@logtape/logtape";
import type { Document } from "yaml";
import { messageOf } from "../../base/message_of.ts";
import { replaceSecretFile } from "../../base/os/replace_file.ts";
import { readSavedText } from "../../base/text/saved_text.ts";
import { type Account, type AclFile, parseAclFile, parseYaml } from "./acl_file.ts";

const logger = getLogger(["rmq", "access"]);

export class Accounts {
  /** The file that receives new accounts. */
  readonly mainPath: string;
  readonly #directory: string;
  readonly #listeners: (() => void)[] = [];
  #texts = new Map<string, string>();
  #files = new Map<string, AclFile>();
  #byKey = new Map<string, Account>();
  #lastProblem: string | undefined;

  /** @param mainFile relative to `home`, even with a leading slash, as in Apache @throws Error */
  constructor(home: string, mainFile: string) {
    this.mainPath = resolve(join(home, mainFile));
    this.#directory = resolve(home, "conf", "acl");
    this.load();
  }

  /** By path, in order of precedence. */
  get files(): ReadonlyMap<string, AclFile> {
    return this.#files;
  }

  get byKey(): ReadonlyMap<string, Account> {
    return this.#byKey;
  }

  get whiteAddresses(): string[] {
    return [...this.#files.values()].flatMap((file) => file.whiteAddresses);
  }

  isWhite(ip: Uint8Array): boolean {
    return this.#files.values().some(({ whiteTests }) => whiteTests.some((test) => test(ip)));
  }

  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Reads the files if they have changed. @throws Error if one is invalid; nothing changes then */
  load(): void {
    const texts = new Map(
      this.#paths().map((path) => [path, existsSync(path) ? readSavedText(path) : ""]),
    );
    if (isDeepStrictEqual(texts, this.#texts)) return;
    this.#files = new Map(Array.from(texts, ([path, text]) => [path, parseAt(path, text)]));
    this.#texts = texts;
    this.#byKey = accountsIn(this.#files);
    logger.info("loaded {count} accounts of ACL 1.0", { count: this.#byKey.size });
    for (const listener of this.#listeners) listener();
  }

  /** Like `load`, but logs a problem, once. */
  reload(): void {
    let problem: string | undefined;
    try {
      this.load();
    } catch (error) {
      problem = messageOf(error);
      if (problem !== this.#lastProblem) {
        logger.error("{problem}; the previous accounts stay in effect", { problem });
      }
    }
    this.#lastProblem = problem;
  }

  /** Changes one of `files`, keeping its comments. Durable on return. @throws Error if the result is invalid */
  edit(path: string, nowMs: number, change: (document: Document) => void): void {
    const document = parseYaml(this.#texts.get(path)!);
    change(document);
    const counter = this.#files.get(path)!.version.counter + 1;
    document.set("dataVersion", [{ counter: String(counter), timestamp: String(nowMs) }]);
    const text = document.toString();
    parseAclFile(text);
    replaceSecretFile(existsSync(path) ? realpathSync(path) : path, text);
    this.load();
  }

  #paths(): string[] {
    const names = existsSync(this.#directory)
      ? readdirSync(this.#directory, { recursive: true, encoding: "utf8" })
      : [];
    // Kubernetes keeps further copies of mounted files in directories such as `..data`.
    const found = names.filter((name) => /\.ya?ml$/.test(name) && !name.startsWith("..")).sort();
    return [...found.map((name) => join(this.#directory, name)), this.mainPath];
  }
}

function parseAt(path: string, text: string): AclFile {
  try {
    return parseAclFile(text);
  } catch (cause) {
    throw new Error(`${path}: ${messageOf(cause)}`, { cause });
  }
}

function accountsIn(files: ReadonlyMap<string, AclFile>): Map<string, Account> {
  const byKey = new Map<string, Account>();
  for (const [path, { accounts, warnings }] of files) {
    for (const warning of warnings) logger.warn("{path}: {warning}", { path, warning });
    for (const account of accounts) {
      const { accessKey } = account.config;
      if (byKey.has(accessKey)) {
        logger.warn("{path}: ignoring a second account {accessKey}", { path, accessKey });
      } else byKey.set(accessKey, account);
    }
  }
  return byKey;
}
