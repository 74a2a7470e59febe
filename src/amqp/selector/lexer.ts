// SPDX-License-Identifier: Apache-2.0
/** The tokens of a JMS message selector. [Jakarta Messaging 3.1, 3.8.1.1] */
import { AmqpError, Condition } from "../wire/errors.ts";

/** A bigint is an exact number, a number an approximate one, and null is unknown. */
export type Value = string | boolean | bigint | number | null;

export interface Token {
  /** A keyword in upper case, an operator, "name", "literal" or "end". */
  readonly kind: string;
  readonly value: Value;
  readonly at: number;
}

const KEYWORDS = new Set(["NOT", "AND", "OR", "BETWEEN", "LIKE", "IN", "IS", "ESCAPE", "NULL"]);
const TOKEN = new RegExp(
  [
    /'(?<text>(?:[^']|'')*)'/,
    // Not in JMS, but in Qpid and ActiveMQ: a name with any characters.
    /"(?<quoted>(?:[^"]|"")+)"/,
    /(?<approximate>(?:\d+\.\d*|\.\d+)(?:e[+-]?\d+)?[fd]?|\d+(?:e[+-]?\d+[fd]?|[fd]))(?![\w.])/,
    /(?<exact>0x[0-9a-f]+|0[0-7]*|[1-9]\d*)l?(?![\w.])/,
    /(?<word>[\p{L}_$][\p{L}\p{N}_$]*)/u,
    /(?<operator><>|<=|>=|[-+*/=<>(),])/,
  ].map(({ source }) => source).join("|"),
  "iuy",
);

export function invalidSelector(problem: string, at: number): AmqpError {
  return new AmqpError(Condition.INVALID_FIELD, `invalid selector: ${problem} at character ${at + 1}`);
}

/** @throws AmqpError */
export function tokensOf(selector: string): Token[] {
  const tokens: Token[] = [];
  for (let at = 0; at < selector.length;) {
    if (/\s/.test(selector[at])) {
      at++;
      continue;
    }
    TOKEN.lastIndex = at;
    const match = TOKEN.exec(selector);
    if (match === null) throw invalidSelector("unexpected text", at);
    tokens.push({ ...tokenOf(match.groups!), at });
    at = TOKEN.lastIndex;
  }
  return [...tokens, { kind: "end", value: null, at: selector.length }];
}

function tokenOf({ text, quoted, approximate, exact, word, operator }: Record<string, string | undefined>) {
  const literal = (value: Value) => ({ kind: "literal", value });
  if (text !== undefined) return literal(text.replaceAll("''", "'"));
  if (quoted !== undefined) return { kind: "name", value: quoted.replaceAll('""', '"') };
  if (approximate !== undefined) {
    return literal(/f$/i.test(approximate) ? Math.fround(parseFloat(approximate)) : parseFloat(approximate));
  }
  if (exact !== undefined) return literal(BigInt(exact.replace(/^0(?=\d)/, "0o")));
  if (operator !== undefined) return { kind: operator, value: null };
  const upper = word!.toUpperCase();
  if (upper === "TRUE" || upper === "FALSE") return literal(upper === "TRUE");
  return KEYWORDS.has(upper) ? { kind: upper, value: null } : { kind: "name", value: word! };
}
