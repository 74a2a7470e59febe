// SPDX-License-Identifier: Apache-2.0
/** Escapes the characters by which untrusted text could control a terminal, forge a line or reorder itself. */

const CONTROL = /[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu;
const CONTROL_IN_LINES = /(?![\n\t])[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu;
const ESCAPES: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

/** The text on one line. */
export function printable(text: string): string {
  return text.replace(CONTROL, escaped);
}

/** Keeps line feeds and tabs. JSON stays valid and means the same. */
export function printableLines(text: string): string {
  return text.replace(CONTROL_IN_LINES, escaped);
}

function escaped(char: string): string {
  return ESCAPES[char] ?? `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
