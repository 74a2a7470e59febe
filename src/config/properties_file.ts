// SPDX-License-Identifier: Apache-2.0
import { Buffer } from "node:buffer";

/**
 * Parses Java properties like `java.util.Properties.load`, and edits them without losing comments.
 *
 * A trailing backslash continues a logical line on the next natural line. The key ends at the first unescaped
 * `=`, `:` or whitespace. Whitespace before the key, around the separator and at the start of a continuation
 * is ignored; **trailing whitespace is part of the value**. The last of duplicate keys wins.
 */

/** One logical line. */
export interface Property {
  readonly key: string;
  readonly value: string;
  /** Number of the first natural line, from 1. */
  readonly line: number;
  /** Range in the text, without the line terminator. */
  readonly start: number;
  readonly end: number;
}

/** A malformed `\u` escape. Java also rejects the whole file. */
export class PropertiesSyntaxError extends Error {
  override name = "PropertiesSyntaxError";

  constructor(readonly line: number, message: string) {
    super(message);
  }
}

/** @throws PropertiesSyntaxError */
export function parseProperties(text: string): Property[] {
  const lines = new LogicalLines(text);
  const properties: Property[] = [];
  for (let content = lines.next(); content !== undefined; content = lines.next()) {
    const { key, value } = splitKeyAndValue(content, lines.line);
    properties.push({ key, value, line: lines.line, start: lines.start, end: lines.end });
  }
  return properties;
}

/** Decodes ISO-8859-1, as Java does. */
export function textOfBytes(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
}

/** Encodes ISO-8859-1. `writeProperties` escapes every character outside ASCII. */
export function bytesOfText(text: string): Uint8Array {
  return Buffer.from(text, "latin1");
}

/** Formats `key=value` lines, sorted by key. */
export function writeProperties(properties: Iterable<readonly [key: string, value: string]>): string {
  return [...properties]
    .sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0))
    .map(([key, value]) => `${writeProperty(key, value)}\n`)
    .join("");
}

/** Formats one line, without terminator. Escapes as little as possible, because operators read these files. */
export function writeProperty(key: string, value: string): string {
  return `${escape(key, /[=: #!\\]/)}=${escape(value, /\\/)}`;
}

/** Replaces the last logical line of each changed key and appends new keys. All other text is kept. */
export function editProperties(text: string, changes: ReadonlyMap<string, string>): string {
  const lastOf = new Map(parseProperties(text).map((property) => [property.key, property]));
  const replaced = [...lastOf.values()].filter(({ key }) => changes.has(key)).sort((a, b) =>
    a.start - b.start
  );
  let result = "";
  let copied = 0;
  for (const { key, start, end } of replaced) {
    result += text.slice(copied, start) + writeProperty(key, changes.get(key)!);
    copied = end;
  }
  result += text.slice(copied);
  const added = [...changes].filter(([key]) => !lastOf.has(key));
  if (added.length === 0) return result;
  if (result !== "" && !/[\r\n]$/.test(result)) result += "\n";
  // A backslash at the end of the text would swallow the first line added.
  if (/\\[\r\n]+$/.test(result)) result += "\n";
  return result + writeProperties(added);
}

/** Splits text into logical lines, dropping leading whitespace, comments and line terminators. */
class LogicalLines {
  #text: string;
  #position = 0;
  /** Number of the natural line at `#position`. */
  #lineNumber = 1;
  line = 0;
  start = 0;
  end = 0;

  constructor(text: string) {
    this.#text = text;
  }

  /** Returns the next line and sets `line`, `start` and `end`; undefined at the end. */
  next(): string | undefined {
    let content = "";
    while (this.#position < this.#text.length) {
      const natural = this.#naturalLine();
      if (content === "") {
        // Java treats the line after a lone backslash as a new line, so it may be a comment.
        if (natural.trimmed === "" || natural.trimmed[0] === "#" || natural.trimmed[0] === "!") continue;
        this.line = natural.number;
        this.start = natural.start;
      }
      this.end = natural.end;
      const continues = endsWithOddBackslashes(natural.trimmed);
      content += continues ? natural.trimmed.slice(0, -1) : natural.trimmed;
      if (!continues || this.#isLast(content)) return content;
    }
    return undefined;
  }

  /** True at the end of the text. There, Java reads a lone backslash as an empty key unless CRLF follows. */
  #isLast(content: string): boolean {
    return this.#position >= this.#text.length && (content !== "" || !this.#text.endsWith("\r\n"));
  }

  #naturalLine() {
    const start = this.#position;
    let end = start;
    while (end < this.#text.length && this.#text[end] !== "\n" && this.#text[end] !== "\r") end++;
    this.#position = this.#text.startsWith("\r\n", end) ? end + 2 : end + 1;
    const trimmed = this.#text.slice(start, end).replace(/^[ \t\f]+/, "");
    return { start, end, trimmed, number: this.#lineNumber++ };
  }
}

function endsWithOddBackslashes(text: string): boolean {
  return /\\*$/.exec(text)![0].length % 2 === 1;
}

function splitKeyAndValue(content: string, line: number): { key: string; value: string } {
  let keyEnd = 0;
  while (keyEnd < content.length && !isSeparator(content[keyEnd])) keyEnd += content[keyEnd] === "\\" ? 2 : 1;
  keyEnd = Math.min(keyEnd, content.length);
  const rest = content.slice(keyEnd).replace(/^[ \t\f]*[=:]?[ \t\f]*/, "");
  return { key: unescape(content.slice(0, keyEnd), line), value: unescape(rest, line) };
}

function isSeparator(character: string): boolean {
  return character === "=" || character === ":" || character === " " || character === "\t" ||
    character === "\f";
}

const UNESCAPED: Readonly<Record<string, string>> = { t: "\t", n: "\n", r: "\r", f: "\f" };

function unescape(text: string, line: number): string {
  return text.replace(/\\(?:u([0-9a-fA-F]{4})|([^]))/g, (_, hex: string | undefined, other: string) => {
    if (hex !== undefined) return String.fromCharCode(parseInt(hex, 16));
    if (other === "u") {
      throw new PropertiesSyntaxError(line, "a \\u is not followed by four hexadecimal digits");
    }
    return UNESCAPED[other] ?? other;
  });
}

const ESCAPED: Readonly<Record<string, string>> = { "\t": "\\t", "\n": "\\n", "\r": "\\r", "\f": "\\f" };

/** `special` matches the printable characters to escape. A leading space is always escaped. */
function escape(text: string, special: RegExp): string {
  return text.replace(/[^]/g, (character, position: number) => {
    if (character in ESCAPED) return ESCAPED[character];
    if (character < " " || character > "~") {
      return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
    }
    return special.test(character) || (character === " " && position === 0) ? `\\${character}` : character;
  });
}
