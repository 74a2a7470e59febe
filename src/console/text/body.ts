// SPDX-License-Identifier: Apache-2.0
/** Makes message bodies and properties readable without changing what they say. */

import { Buffer } from "node:buffer";

const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|[{[]\s*[}\]]|[{}[\],:]|[^\s{}[\],:"]+/g;
/** Without a limit, the output would grow with the square of the nesting. */
const MAX_INDENT = 16;

/** Indents JSON token by token, because parsing would round ids above 2^53. Other text is unchanged. */
export function indented(text: string): string {
  if (!/^\s*[[{]/.test(text)) return text;
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const line = (depth: number) => `\n${"  ".repeat(Math.min(depth, MAX_INDENT))}`;
  return text.match(JSON_TOKEN)!.map((token) => {
    if (token === "{" || token === "[") return token + line(++depth);
    if (token === "}" || token === "]") return line(--depth) + token;
    if (token === ",") return token + line(depth);
    return token === ":" ? ": " : token;
  }).join("");
}

/** Shows control and direction characters as escapes, so that text cannot hide or reorder itself. */
export function visible(text: string): string {
  return text.replace(/(?![\n\t]|\r\n)[\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\ufeff]/gu, (char) => {
    return `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}

/** A shortened copy to keep. A mere slice would hold the whole form that it came from in memory. */
export function excerpt(text: string, maxLength: number): string {
  return Buffer.from(shortened(text, maxLength)).toString();
}

export function shortened(text: string, maxLength: number): string {
  return text.length > maxLength ? `${text.slice(0, maxLength).toWellFormed()}…` : text;
}
