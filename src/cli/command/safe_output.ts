// SPDX-License-Identifier: Apache-2.0
/** The one place that keeps clients' text from controlling a terminal, whichever command prints it. */
import { printableLines } from "../../base/text/printable.ts";
import type { Surroundings } from "./command.ts";

/** The sequences that switch each `Colour` on and off. None of them hides or moves text. */
// deno-lint-ignore no-control-regex
const COLOUR = /(\x1b\[(?:1|2|22|31|32|33|36|39)m)/;

export function printableWithColours(text: string): string {
  return text.split(COLOUR).map((part, at) => at % 2 === 0 ? printableLines(part) : part).join("");
}

/** Escapes the control characters in all text. Bytes pass unchanged: a raw body, or a command's own screen control. */
export function withSafeOutput(surroundings: Surroundings): Surroundings {
  const { print, printOut, complain, terminal } = surroundings;
  const safe = terminal?.hasColours ? printableWithColours : printableLines;
  return {
    ...surroundings,
    print: (text) => print(safe(text)),
    complain: (text) => complain(safe(text)),
    async printOut(data) {
      if (printOut !== undefined) return await printOut(typeof data === "string" ? safe(data) : data);
      print(typeof data === "string" ? safe(data) : new TextDecoder().decode(data));
      return true;
    },
  };
}
