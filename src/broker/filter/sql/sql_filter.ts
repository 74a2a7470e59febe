// SPDX-License-Identifier: Apache-2.0
import { type Evaluate, evaluator } from "./evaluator.ts";
import { parseExpression } from "./parser.ts";
import { PropertySlots } from "./property_slots.ts";

/** A compiled SQL92 expression over message properties. */
export class SqlFilter {
  readonly expression: string;
  readonly #evaluate: Evaluate;
  readonly #slots: PropertySlots;

  /** @throws ExpressionError */
  constructor(expression: string) {
    this.expression = expression;
    const { condition, names } = parseExpression(expression);
    this.#evaluate = evaluator(condition);
    this.#slots = new PropertySlots(names);
  }

  /** An unknown or failed result does not match. */
  matches(properties: ReadonlyMap<string, string>): boolean {
    return this.#evaluate(this.#slots.ofMap(properties)) === true;
  }

  /** Like `matches`, for stored UTF-8 properties in `bytes[from..end)`. */
  matchesBytes(bytes: Uint8Array, from: number, end: number): boolean {
    return this.#evaluate(this.#slots.ofBytes(bytes, from, end)) === true;
  }
}
