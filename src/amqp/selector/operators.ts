// SPDX-License-Identifier: Apache-2.0
/** The operators of JMS selectors, in three-valued logic: null is unknown. */
import type { Value } from "./lexer.ts";

/** A property of a message from another protocol. It has no type, so its use decides how it is read. */
export class UntypedValue {
  constructor(readonly text: string) {}
}

export type Operand = Value | UntypedValue;

export function asText(operand: Operand): Value {
  return operand instanceof UntypedValue ? operand.text : operand;
}

export function asNumber(operand: Operand): bigint | number | null {
  if (typeof operand === "bigint" || typeof operand === "number") return operand;
  if (!(operand instanceof UntypedValue)) return null;
  if (/^[+-]?\d{1,19}$/.test(operand.text)) return BigInt(operand.text);
  return /^[+-]?\d{0,40}\.?\d{1,40}(e[+-]?\d{1,3})?$/i.test(operand.text) ? Number(operand.text) : null;
}

export function asBoolean(operand: Operand): boolean | null {
  if (operand instanceof UntypedValue) {
    return operand.text === "true" || (operand.text === "false" ? false : null);
  }
  return typeof operand === "boolean" ? operand : null;
}

export function not(value: boolean | null): boolean | null {
  return value === null ? null : !value;
}

/** Values of unlike types are neither equal nor unequal nor ordered: the result is false. */
export function compare(operator: string, left: Operand, right: Operand): boolean | null {
  if (left === null || right === null) return null;
  const types = [typeof left, typeof right];
  if (operator === "=" || operator === "<>") {
    const read = types.includes("boolean") ? asBoolean : asText;
    const [a, b] = [read(left), read(right)];
    const isPlain = typeof a === typeof b && (typeof a === "string" || typeof a === "boolean");
    if (isPlain) return (a === b) === (operator === "=");
  }
  let [a, b] = [asNumber(left), asNumber(right)];
  if (a === null || b === null) return false;
  if (typeof a !== typeof b) [a, b] = [Number(a), Number(b)];
  switch (operator) {
    case "=":
      return a === b;
    case "<>":
      return a !== b;
    case "<":
      return a < b;
    case "<=":
      return a <= b;
    case ">":
      return a > b;
    default:
      return a >= b;
  }
}

/** As in Java: exact numbers stay exact, and wrap around at 64 bits. */
export function calculate(operator: string, left: Operand, right: Operand): Value {
  const [a, b] = [asNumber(left), asNumber(right)];
  if (a === null || b === null) return null;
  if (typeof a === "bigint" && typeof b === "bigint") {
    return operator === "/" && b === 0n ? null : BigInt.asIntN(64, EXACT[operator](a, b));
  }
  return APPROXIMATE[operator](Number(a), Number(b));
}

type Arithmetic<T> = Readonly<Record<string, (a: T, b: T) => T>>;

const EXACT: Arithmetic<bigint> = {
  "+": (a, b) => a + b,
  "-": (a, b) => a - b,
  "*": (a, b) => a * b,
  "/": (a, b) => a / b,
};

const APPROXIMATE: Arithmetic<number> = {
  "+": (a, b) => a + b,
  "-": (a, b) => a - b,
  "*": (a, b) => a * b,
  "/": (a, b) => a / b,
};
