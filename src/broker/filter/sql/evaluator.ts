// SPDX-License-Identifier: Apache-2.0
/**
 * Evaluates SQL92 filters as Apache does. Logic is three-valued, and a string is parsed as the type of the
 * number it is compared with. Any failure fails the whole expression unless AND or OR has short-circuited.
 * Unlike in Apache, the order of the operands of `=` and `<>` does not matter.
 * [RMQ ComparisonExpression, LogicExpression, UnaryExpression]
 */
import { containing } from "./contains.ts";
import { compareDoubles, parseJavaDouble, parseJavaInt, parseJavaLong } from "./java_number.ts";
import {
  type Condition,
  doubleOf,
  type Expression,
  FAILED,
  JavaDouble,
  type NumberValue,
  type Order,
  type TextTest,
  type Value,
} from "./syntax.ts";

/** Values of an expression's properties, by slot; undefined: missing. */
export type Slots = readonly (string | undefined)[];

export type Evaluate = (slots: Slots) => Value;

/** Compiles an expression to a function. @param equals replaces `=`, to compare the rest with Apache */
export function evaluator(expression: Expression, equals = equal): Evaluate {
  const compile = (operand: Expression) => evaluator(operand, equals);
  switch (expression.kind) {
    case "constant":
    case "truth": {
      const { value } = expression;
      return () => value;
    }
    case "property": {
      const { slot } = expression;
      return (slots) => slots[slot] ?? null;
    }
    case "negative": {
      const operand = compile(expression.operand);
      return (slots) => negative(operand(slots));
    }
    case "bare": {
      const operand = compile(expression.operand);
      return (slots) => operand(slots) === null ? null : false;
    }
    case "not": {
      const operand = compile(expression.operand);
      return (slots) => negation(operand(slots));
    }
    case "and":
    case "or":
      return chain(expression.operands.map(compile), expression.kind === "or");
    case "equal": {
      const left = compile(expression.left);
      const right = compile(expression.right);
      return (slots) => {
        const leftValue = left(slots);
        return leftValue === FAILED ? FAILED : equals(leftValue, right(slots));
      };
    }
    case "isNull": {
      const operand = compile(expression.operand);
      return (slots) => {
        const value = operand(slots);
        return value === FAILED ? FAILED : value === null;
      };
    }
    case "order":
      return inOrder(expression.order, compile(expression.left), compile(expression.right));
    case "in":
      return oneOf(expression);
    case "text":
      return textTest(expression, compile(expression.operand));
  }
}

function negative(value: Value): Value {
  if (typeof value === "number") return 0 - value;
  if (typeof value === "bigint") return -value;
  if (value instanceof JavaDouble) return new JavaDouble(-value.value);
  return value === FAILED ? FAILED : null;
}

function negation(value: Value): Value {
  return typeof value === "boolean" ? !value : value;
}

/** @param decides the operand value that short-circuits */
function chain(operands: readonly Evaluate[], decides: boolean): Evaluate {
  return (slots) => {
    let isUnknown = false;
    for (const operand of operands) {
      const value = operand(slots);
      if (value === decides || value === FAILED) return value;
      if (value === null) isUnknown = true;
    }
    return isUnknown ? null : !decides;
  };
}

export function equal(left: Value, right: Value): Value {
  if (right === FAILED) return FAILED;
  if (left === null || right === null) return left === right ? true : null;
  if (typeof left === "string" && typeof right === "string") return left === right;
  const compared = compare(left, right);
  return compared === undefined ? FAILED : compared === 0;
}

function inOrder(order: Order, left: Evaluate, right: Evaluate): Evaluate {
  const holds = holdsOf(order);
  return (slots) => {
    const leftValue = left(slots);
    if (leftValue === FAILED || leftValue === null) return leftValue;
    const rightValue = right(slots);
    if (rightValue === FAILED || rightValue === null) return rightValue;
    const compared = typeof leftValue === "string" && typeof rightValue === "string"
      ? compareAsDoubles(leftValue, rightValue)
      : compare(leftValue, rightValue);
    return compared === undefined ? FAILED : holds(compared);
  };
}

function holdsOf(order: Order): (compared: number) => boolean {
  switch (order) {
    case ">":
      return (compared) => compared > 0;
    case ">=":
      return (compared) => compared >= 0;
    case "<":
      return (compared) => compared < 0;
    case "<=":
      return (compared) => compared <= 0;
  }
}

function compareAsDoubles(left: string, right: string): number | undefined {
  const leftValue = parseJavaDouble(left);
  const rightValue = parseJavaDouble(right);
  return leftValue === undefined || rightValue === undefined
    ? undefined
    : compareDoubles(leftValue, rightValue);
}

/**
 * Compares two non-null values that are not both strings. Incompatible types give -1.
 * @returns undefined if a string can't be parsed as the other value's type
 */
function compare(left: Value, right: Value): number | undefined {
  if (typeof left === "boolean") {
    if (typeof right === "boolean") return Number(left) - Number(right);
    return typeof right === "string" ? Number(left) - Number(right.toLowerCase() === "true") : -1;
  }
  if (typeof right === "boolean") {
    return typeof left === "string" ? Number(left.toLowerCase() === "true") - Number(right) : -1;
  }
  if (typeof left === "string") {
    const compared = compareNumbers(left, right as NumberValue);
    return compared === undefined ? undefined : -compared;
  }
  return compareNumbers(right as NumberValue | string, left as NumberValue);
}

/** Compares `scale` with `value`, parsing a string as the type of `scale`. */
function compareNumbers(value: NumberValue | string, scale: NumberValue): number | undefined {
  if (scale instanceof JavaDouble || value instanceof JavaDouble) {
    const other = typeof value === "string" ? parseJavaDouble(value) : doubleOf(value);
    return other === undefined ? undefined : compareDoubles(doubleOf(scale), other);
  }
  if (typeof value === "string") {
    const read = typeof scale === "number" ? parseJavaInt(value) : parseJavaLong(value);
    return read === undefined ? undefined : scale > read ? 1 : scale < read ? -1 : 0;
  }
  return scale > value ? 1 : scale < value ? -1 : 0;
}

function oneOf({ slot, words, isNot }: Extract<Condition, { kind: "in" }>): Evaluate {
  return (slots) => {
    const value = slots[slot];
    return value === undefined ? null : words.has(value) !== isNot;
  };
}

/** False for a non-string operand or an empty search string, even with NOT. */
function textTest({ test, search, isNot }: Extract<Condition, { kind: "text" }>, value: Evaluate): Evaluate {
  if (search === "") return () => false;
  const passes = testOf(test, search);
  return (slots) => {
    const text = value(slots);
    if (text === FAILED) return FAILED;
    return typeof text === "string" && passes(text) !== isNot;
  };
}

function testOf(test: TextTest, search: string): (text: string) => boolean {
  switch (test) {
    case "CONTAINS":
      return containing(search);
    case "STARTSWITH":
      return (text) => text.startsWith(search);
    case "ENDSWITH":
      return (text) => text.endsWith(search);
  }
}
