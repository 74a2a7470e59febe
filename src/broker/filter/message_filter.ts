// SPDX-License-Identifier: Apache-2.0
/** The tag and SQL implementations of `MessageFilter`. */
import { ExpressionError } from "./sql/expression_error.ts";
import { SqlFilter } from "./sql/sql_filter.ts";
import type { MessageFilter, PropertyFilter } from "../../store/types.ts";

/** Matches by tag hash. Hashes may collide, so clients compare the tags again. */
export class TagFilter implements MessageFilter {
  readonly #only: number | undefined;
  readonly #wanted: ReadonlySet<number>;

  constructor(codes: readonly number[]) {
    this.#only = codes.length === 1 ? codes[0] : undefined;
    this.#wanted = new Set(codes);
  }

  matchesEntry(tagsCode: number): boolean {
    return this.#only === undefined ? this.#wanted.has(tagsCode) : tagsCode === this.#only;
  }
}

/** Matches by an expression over the message's properties. */
export class ExpressionFilter implements MessageFilter {
  readonly properties: PropertyFilter;

  constructor(filter: SqlFilter) {
    this.properties = filter;
  }

  matchesEntry(): boolean {
    return true;
  }
}

/** Some clients send their expression with every pull, and groups share expressions. */
const MAX_COMPILED = 128;
/** An LRU cache, most recent last. Errors are cached too, because clients repeat invalid expressions. */
const recent = new Map<string, SqlFilter | ExpressionError>();

/** Compiles an expression, with caching. @throws ExpressionError */
export function compiled(expression: string): SqlFilter {
  const found = recent.get(expression) ?? compile(expression);
  recent.delete(expression);
  recent.set(expression, found);
  if (recent.size > MAX_COMPILED) recent.delete(recent.keys().next().value!);
  if (found instanceof ExpressionError) throw found;
  return found;
}

function compile(expression: string): SqlFilter | ExpressionError {
  try {
    return new SqlFilter(expression);
  } catch (error) {
    if (error instanceof ExpressionError) return error;
    throw error;
  }
}

/** Whether a new message matches. Also true if its properties can't be read at the moment. */
export function isWanted(
  filter: MessageFilter | undefined,
  tagsCode: number,
  properties: ReadonlyMap<string, string>,
): boolean {
  if (filter === undefined) return true;
  if (!filter.matchesEntry(tagsCode)) return false;
  try {
    return filter.properties?.matches(properties) ?? true;
  } catch {
    return true; // The woken request reads the message and reports the error.
  }
}
