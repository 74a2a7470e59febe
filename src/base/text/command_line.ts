// SPDX-License-Identifier: Apache-2.0
/**
 * Builds the commands that advice, errors and pages suggest. Clients choose many of the names in them, and people
 * paste them into a shell. The lint rule `no-hand-built-command` keeps other code from building one.
 */
import { Buffer } from "node:buffer";

/** A list stands for several operands. */
type Value = string | number | readonly (string | number)[];

/**
 * rmqCommand`group skip ${group} -b ${broker} --yes` gives a line that begins with `rmq`, in which each value is one
 * argument, whatever it holds. Operands come before options, and white space surrounds each value.
 */
export function rmqCommand(texts: readonly string[], ...values: readonly Value[]): string {
  const words = ["rmq"];
  const operands: string[] = [];
  const options: string[] = [];
  for (const [at, text] of texts.entries()) {
    for (const word of text.split(" ").filter(Boolean)) {
      if (word.startsWith("-") || options.length > 0) options.push(word);
      else (at === 0 ? words : operands).push(word);
    }
    for (const value of [values[at] ?? []].flat().map(String)) {
      if (options.length === 0) operands.push(value);
      else options.push(...withValue(options.pop()!, value));
    }
  }
  const isAmbiguous = operands.some((operand) => operand.startsWith("-"));
  const rest = isAmbiguous ? [...options, "--", ...operands] : [...operands, ...options];
  return [...words, ...rest].map(shellWord).join(" ");
}

/** A value that begins with a dash must be attached to its option. */
function withValue(option: string, value: string): string[] {
  if (!value.startsWith("-")) return [option, value];
  return [option.startsWith("--") ? `${option}=${value}` : option + value];
}

/** Backticks enclose commands in our texts, and fish reads a backslash between single quotes as an escape. */
const UNQUOTABLE = /[\p{Cc}\p{Bidi_Control}\u2028\u2029`\\]/u;

/** Quotes one argument for a shell, if it needs that. The result is printable, and on one line. */
export function shellWord(text: string): string {
  if (/^[\w%+./:@-][\w%+./:@=-]*$/.test(text)) return text;
  if (!UNQUOTABLE.test(text)) return `'${text.replaceAll("'", "'\\''")}'`;
  // A shell without $'…' reads this as another name, but never as a command.
  const escaped = Array.from(text, (char) => {
    return char === "'" || UNQUOTABLE.test(char)
      ? Buffer.from(char).toString("hex").replace(/../g, "\\x$&")
      : char;
  });
  return `$'${escaped.join("")}'`;
}
