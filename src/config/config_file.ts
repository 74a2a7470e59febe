// SPDX-License-Identifier: Apache-2.0
import { Buffer, isUtf8 } from "node:buffer";
import * as fs from "node:fs";
import { replaceFile } from "../base/os/replace_file.ts";
import { savedBytes, savedText } from "../base/text/saved_text.ts";
import { ConfigError } from "./config_error.ts";
import {
  bytesOfText,
  editProperties,
  parseProperties,
  PropertiesSyntaxError,
  textOfBytes,
  writeProperties,
} from "./properties_file.ts";
import type { Source } from "./sources.ts";

/** @throws ConfigError if the file is unreadable or malformed */
export function readConfigFile(path: string): Source {
  const text = textOfBytes(readBytes(path));
  try {
    const entries = parseProperties(text.replace(/[^\r\n]+/g, (line) => withPlainKey(decodeLine(line))));
    return { name: path, entries, isInFile: true, javaEntries: parseProperties(text) };
  } catch (error) {
    if (!(error instanceof PropertiesSyntaxError)) throw error;
    const problem = { place: `${path}:${error.line}`, key: undefined, message: `${error.message}.` };
    throw new ConfigError([problem], { cause: error });
  }
}

/** @throws ConfigError if the file is unreadable */
export function readConfigText(path: string): string {
  return savedText(readBytes(path));
}

/** UTF-8 if valid, else ISO-8859-1. Decided per line, so that a comment in GBK can't change a value. */
function decodeLine(latin1: string): string {
  const bytes = Buffer.from(latin1, "latin1");
  return isUtf8(bytes) ? bytes.toString("utf8") : latin1;
}

/** Web pages put unusual spaces around a key, and Chinese input methods a full-width sign after it. */
function withPlainKey(line: string): string {
  return line.replace(
    /^[\s\p{Cf}]*[\w.]*[\s\p{Cf}]*[＝：＃]?/u,
    (start) => start.replace(/[\s\p{Cf}]/gu, " ").normalize("NFKC"),
  );
}

function readBytes(path: string): Uint8Array {
  try {
    return savedBytes(fs.readFileSync(path));
  } catch (error) {
    const message = `The configuration file ${path} can't be read: ${(error as Error).message}.`;
    throw new ConfigError([{ place: undefined, key: undefined, message }], { cause: error });
  }
}

/**
 * Changes keys atomically and durably, keeping the rest of the file and saving the old version as `.bak`.
 * Creates the file and its directory if missing.
 *
 * @throws errors of `node:fs`, leaving the file unchanged
 */
export function changeConfigFile(path: string, changes: ReadonlyMap<string, string>): void {
  if (!fs.existsSync(path)) return replaceFile(path, bytesOfText(writeProperties(changes)));
  // Keep a symlink and replace its target.
  const target = fs.realpathSync(path);
  const edited = editProperties(textOfBytes(savedBytes(fs.readFileSync(target))), changes);
  replaceFile(target, bytesOfText(edited), `${target}.bak`);
}
