// SPDX-License-Identifier: Apache-2.0
/**
 * Tokenizes SQL92 filters on demand, so text after a complete expression is never scanned and can't cause an
 * error. [RMQ SelectorParser]
 */
import { ExpressionError } from "./expression_error.ts";

const KEYWORDS = [
  "NOT",
  "AND",
  "OR",
  "BETWEEN",
  "IN",
  "TRUE",
  "FALSE",
  "NULL",
  "IS",
  "CONTAINS",
  "STARTSWITH",
  "ENDSWITH",
] as const;
const SIGNS = ["<>", ">=", "<=", "=", ">", "<", "+", "-", "(", ")", ","] as const;

type Keyword = typeof KEYWORDS[number];
export type TokenKind = "END" | "NAME" | "STRING" | "INTEGER" | "DECIMAL" | Keyword | typeof SIGNS[number];

export interface Token {
  readonly kind: TokenKind;
  /** The source text; for a string, its unescaped contents. */
  readonly text: string;
  /** Index of its first character. */
  readonly at: number;
}

const BLANK = /[ \t\n\r\f]+/y;
const LINE_COMMENT = /--[^\n\r]*[\n\r]/y;
const NAME = /[A-Za-z_$][A-Za-z0-9_$]*/y;
const INTEGER = /(?:0|[1-9][0-9]*)[lL]?/y;
const DECIMAL = /[0-9]+\.[0-9]*(?:[Ee][+-]?[0-9]+)?|\.[0-9]+(?:[Ee][+-]?[0-9]+)?|[0-9]+[Ee][+-]?[0-9]+/y;

export class Lexer {
  readonly #text: string;
  #at = 0;

  constructor(text: string) {
    this.#text = text;
  }

  /** @throws ExpressionError at a character that can't start a token */
  next(): Token {
    this.#skip();
    const at = this.#at;
    if (at >= this.#text.length) return { kind: "END", text: "", at };
    return this.#word(at) ?? this.#string(at) ?? this.#number(at) ?? this.#sign(at) ?? this.#reject(at);
  }

  #skip(): void {
    for (;;) {
      const length = this.#match(BLANK) + this.#match(LINE_COMMENT) + this.#blockComment();
      if (length === 0) return;
    }
  }

  #blockComment(): number {
    if (!this.#text.startsWith("/*", this.#at)) return 0;
    const end = this.#text.indexOf("*/", this.#at + 2);
    if (end === -1) return 0;
    const length = end + 2 - this.#at;
    this.#at += length;
    return length;
  }

  /** Consumes a match of a sticky pattern and returns its length. */
  #match(pattern: RegExp): number {
    pattern.lastIndex = this.#at;
    if (!pattern.test(this.#text)) return 0;
    const length = pattern.lastIndex - this.#at;
    this.#at = pattern.lastIndex;
    return length;
  }

  #word(at: number): Token | undefined {
    if (this.#match(NAME) === 0) return undefined;
    const text = this.#text.slice(at, this.#at);
    const upper = text.toUpperCase() as Keyword;
    return { kind: KEYWORDS.includes(upper) ? upper : "NAME", text, at };
  }

  /** A doubled quote is an escape, unless no closing quote follows; then its first half ends the string. */
  #string(at: number): Token | undefined {
    const text = this.#text;
    if (text[at] !== "'") return undefined;
    let end = -1;
    for (let from = at + 1;;) {
      const quote = text.indexOf("'", from);
      if (quote === -1) break;
      end = quote;
      if (text[quote + 1] !== "'") break;
      from = quote + 2;
    }
    if (end === -1) throw new ExpressionError("unterminated string", at);
    this.#at = end + 1;
    return { kind: "STRING", text: text.slice(at + 1, end).replaceAll("''", "'"), at };
  }

  #number(at: number): Token | undefined {
    const decimalLength = this.#match(DECIMAL);
    this.#at = at;
    const integerLength = this.#match(INTEGER);
    const length = Math.max(decimalLength, integerLength);
    if (length === 0) return undefined;
    this.#at = at + length;
    const text = this.#text.slice(at, this.#at);
    return { kind: integerLength >= decimalLength ? "INTEGER" : "DECIMAL", text, at };
  }

  #sign(at: number): Token | undefined {
    const sign = SIGNS.find((sign) => this.#text.startsWith(sign, at));
    if (sign === undefined) return undefined;
    this.#at += sign.length;
    return { kind: sign, text: sign, at };
  }

  #reject(at: number): never {
    const character = String.fromCodePoint(this.#text.codePointAt(at)!);
    throw new ExpressionError(`${JSON.stringify(character)} is not allowed in an expression`, at);
  }
}
