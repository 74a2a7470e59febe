// SPDX-License-Identifier: Apache-2.0
/** Programs on this machine. */
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { delimiter, join, posix } from "node:path";
import process from "node:process";
import { isCompiled } from "../base/runtime/own_command.ts";
import { EXECUTABLE } from "./units.ts";

export const ETCD_PACKAGES = "Install etcd 3.4 or later: a release from https://etcd.io, the package " +
  "etcd-server of Debian 12 or Ubuntu 24.04 (that of 22.04 is too old), or etcd on Fedora and in Homebrew";

export const NOT_THE_EXECUTABLE = "this rmq is not the single executable. Pass --executable FILE.";

export const digestOf = (content: string | Uint8Array) => createHash("sha256").update(content).digest("hex");

export interface OwnProcess {
  /** The module that it started at. */
  readonly program?: string;
  readonly environment?: Readonly<NodeJS.ProcessEnv>;
}

/** A program to copy to hosts. */
export interface Program {
  readonly name: "rmq" | "etcd";
  readonly file: string;
  /** The host that has `file`; undefined for this machine. */
  readonly host?: string;
  readonly digest: string;
  /** Undefined if it is unknown, or any will do. */
  readonly version?: string;
  /** The program's path on a host. */
  readonly path: string;
}

function programAt(name: Program["name"], file: string): Program {
  return { name, file, digest: digestOf(readFileSync(file)), path: placeOf(name) };
}

export const placeOf = (name: Program["name"]) => posix.join(posix.dirname(EXECUTABLE), name);

/** The given executable, or else the running one. Undefined under a runtime such as Node.js. */
export function localRmq(given: string | undefined, { program }: OwnProcess): Program | undefined {
  const file = given ?? (isCompiled(program) ? process.execPath : undefined);
  return file === undefined ? undefined : programAt("rmq", file);
}

export const isRecentEtcd = (version: string) => /^(3\.([4-9]|\d\d)|[4-9])\./.test(version);

/** The etcd on the PATH, unless it is too old. */
export function localEtcd({ environment }: OwnProcess): Program | undefined {
  const file = (environment?.PATH ?? "").split(delimiter).filter((directory) => directory !== "")
    .map((directory) => join(directory, "etcd")).find(isFile);
  if (file === undefined) return undefined;
  const { stdout } = spawnSync(file, ["--version"], { encoding: "utf8" });
  const [, version = ""] = /^etcd Version: (\S+)/.exec(stdout ?? "") ?? [];
  return isRecentEtcd(version) ? { ...programAt("etcd", file), version } : undefined;
}

function isFile(path: string): boolean {
  try {
    return statSync(path).isFile();
  } catch {
    // A PATH may list directories that this user can't read.
    return false;
  }
}
