// SPDX-License-Identifier: Apache-2.0
/** The syntax tree and values of SQL92 filters. */

/** `number` is a Java Integer and `bigint` a Long. Properties are strings; null means missing or unknown. */
export type Value = null | boolean | string | number | bigint | JavaDouble | typeof FAILED;

/** Distinguishes a Java Double from an Integer. */
export class JavaDouble {
  constructor(readonly value: number) {}
}

export type NumberValue = number | bigint | JavaDouble;

export function doubleOf(value: NumberValue): number {
  return value instanceof JavaDouble ? value.value : Number(value);
}

/** The result where Apache throws: the whole expression fails and the message is not delivered. */
export const FAILED: unique symbol = Symbol("failed");

export type Order = ">" | ">=" | "<" | "<=";
export type TextTest = "CONTAINS" | "STARTSWITH" | "ENDSWITH";

export type Expression =
  | { kind: "constant"; value: Exclude<Value, typeof FAILED>; depth: number }
  /** `slot` indexes the message's extracted properties. */
  | { kind: "property"; slot: number; depth: number }
  | { kind: "negative"; operand: Expression; depth: number }
  | Condition;

/** An expression that is true, false or unknown. */
export type Condition =
  /** A bare property: unknown if it is missing, false otherwise. */
  | { kind: "bare"; operand: Expression; depth: number }
  | { kind: "truth"; value: boolean | null; depth: number }
  | { kind: "not"; operand: Condition; depth: number }
  | { kind: "and" | "or"; operands: Condition[]; depth: number }
  | { kind: "equal"; left: Expression; right: Expression; depth: number }
  | { kind: "isNull"; operand: Expression; depth: number }
  | { kind: "order"; order: Order; left: Expression; right: Expression; depth: number }
  | { kind: "in"; slot: number; words: ReadonlySet<string>; isNot: boolean; depth: number }
  | { kind: "text"; test: TextTest; operand: Expression; search: string; isNot: boolean; depth: number };

export function isCondition(expression: Expression): expression is Condition {
  return expression.kind !== "constant" && expression.kind !== "property" && expression.kind !== "negative";
}
