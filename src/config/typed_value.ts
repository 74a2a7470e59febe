// SPDX-License-Identifier: Apache-2.0
/** Finds what people type or paste around a value, and Java's properties format would make part of it. */
import type { Key } from "./key.ts";

/** Trims white space of every kind, including no-break and zero-width spaces from web pages. */
export function trimBlanks(text: string): string {
  const isVisible = (character: string) => !/[\s\p{Cf}]/u.test(character);
  const characters = [...text];
  return characters.slice(characters.findIndex(isVisible), characters.findLastIndex(isVisible) + 1).join("");
}

/**
 * Says why a trimmed value is unlikely to mean what it says.
 * @param isInFile false for the command line, where a `#` can't be meant as a comment
 */
export function typingMistake(key: Key, value: string, isInFile: boolean): string | undefined {
  // A password may contain anything, and an ignored key can't be misread.
  if (key.secret || key.support === "ignored" || key.kind.unit === "JSON") return undefined;
  return (isInFile ? lineMistake(key, value) : undefined) ?? valueMistake(key, value);
}

function lineMistake({ kind }: Key, value: string): string | undefined {
  if (/(^|\s)[#＃]|\s(\/\/|!|--\s)/.test(value) || (!kind.isList && /\s;/.test(value))) {
    return "a comment needs a line of its own";
  }
  if (/\s[a-z]+[A-Z]\w*\s?=/.test(value)) return "each key needs a line of its own";
  if (value.startsWith("=")) return "write one = between the key and its value";
  if (kind.isList) return undefined;
  if (/[;；]$/.test(value)) return "remove the semicolon, which would be part of the value";
  const [invisible] = /[^\S \t\r\n\f]|\p{Cf}/u.exec(value) ?? [];
  return invisible && `remove the invisible character ${codePointOf(invisible)}`;
}

function valueMistake({ kind }: Key, value: string): string | undefined {
  if (/^["'`“”‘’]|["“”]$/.test(value)) return "remove the quotes, which would be part of the value";
  if (kind.unit === "path" && /^[a-z]:|^\\/i.test(value)) {
    return "this is a Windows path; use a path of this machine, such as /var/lib/rmq";
  }
  const control = kind.isList ? undefined : [...value].find((character) => character < " ");
  return control &&
    `it contains the control character ${codePointOf(control)}; in a file, a backslash starts an escape`;
}

function codePointOf(character: string): string {
  return `U+${character.codePointAt(0)!.toString(16).toUpperCase().padStart(4, "0")}`;
}
