// SPDX-License-Identifier: Apache-2.0
/** Compares SQL92 filters by their form. It knows AND, OR, IN and bounds on numbers; other terms must be equal. */
import { isDeepStrictEqual } from "node:util";
import type { Parsed } from "./parser.ts";
import { type Condition, doubleOf, type Expression, JavaDouble } from "./syntax.ts";

/** Nested AND and OR take exponential time, and clients choose the expressions. */
const MAX_STEPS = 2000;

type Term =
  | { readonly kind: "and" | "or"; readonly terms: readonly Term[] }
  | {
    readonly kind: "words";
    readonly name: string;
    readonly words: ReadonlySet<string>;
    readonly isNot: boolean;
  }
  | Bound
  | { readonly kind: "other"; readonly tree: unknown };

/** `sign * property > limit`, or `>=` if `isInclusive`. */
interface Bound {
  readonly kind: "bound";
  readonly name: string;
  readonly sign: number;
  readonly limit: number;
  readonly isInclusive: boolean;
  /** A comparison with an integer rejects fractions. */
  readonly takesFractions: boolean;
}

/** Whether `wide` matches the messages of `narrow`. False if their forms don't show it. */
export function implies(narrow: Parsed, wide: Parsed): boolean {
  let stepCount = 0;
  const follows = (given: Term, goal: Term): boolean => {
    if (++stepCount > MAX_STEPS) return false;
    if (given.kind === "or") return given.terms.every((term) => follows(term, goal));
    if (goal.kind === "and") return goal.terms.every((term) => follows(given, term));
    if (given.kind === "and" && given.terms.some((term) => follows(term, goal))) return true;
    if (goal.kind !== "or") return followsDirectly(given, goal);
    if (given.kind === "words" && !given.isNot && given.words.size > 1) {
      return [...given.words].every((word) => follows({ ...given, words: new Set([word]) }, goal));
    }
    return goal.terms.some((term) => follows(given, term));
  };
  return follows(termOf(narrow.condition, narrow.names), termOf(wide.condition, wide.names));
}

function followsDirectly(given: Term, goal: Term): boolean {
  if (given.kind === "words" && goal.kind === "words" && given.name === goal.name) {
    if (given.isNot) return goal.isNot && goal.words.isSubsetOf(given.words);
    return goal.isNot ? given.words.isDisjointFrom(goal.words) : given.words.isSubsetOf(goal.words);
  }
  if (given.kind === "bound" && goal.kind === "bound" && given.name === goal.name) {
    if (given.sign !== goal.sign || (given.takesFractions && !goal.takesFractions)) return false;
    return given.limit > goal.limit ||
      (given.limit === goal.limit && (goal.isInclusive || !given.isInclusive));
  }
  return given.kind === "other" && isDeepStrictEqual(given, goal);
}

function termOf(condition: Condition, names: readonly string[]): Term {
  if (condition.kind === "and" || condition.kind === "or") {
    return { kind: condition.kind, terms: condition.operands.map((operand) => termOf(operand, names)) };
  }
  if (condition.kind === "in") {
    return { kind: "words", name: names[condition.slot], words: condition.words, isNot: condition.isNot };
  }
  if ("left" in condition && condition.left.kind === "property" && condition.right.kind === "constant") {
    const name = names[condition.left.slot];
    const { value } = condition.right;
    const takesFractions = value instanceof JavaDouble;
    if (condition.kind === "equal" && typeof value === "string") {
      return { kind: "words", name, words: new Set([value]), isNot: false };
    }
    if (
      condition.kind === "order" && (takesFractions || typeof value === "number" || typeof value === "bigint")
    ) {
      const sign = condition.order.startsWith(">") ? 1 : -1;
      const isInclusive = condition.order.endsWith("=");
      return { kind: "bound", name, sign, limit: sign * doubleOf(value), isInclusive, takesFractions };
    }
  }
  return { kind: "other", tree: withNames(condition, names) };
}

/** Each filter numbers its properties differently. */
function withNames(node: Expression, names: readonly string[]): unknown {
  const named = (child: Expression) => withNames(child, names);
  if ("slot" in node) return { ...node, slot: names[node.slot] };
  if ("operand" in node) return { ...node, operand: named(node.operand) };
  if ("operands" in node) return { ...node, operands: node.operands.map(named) };
  return "left" in node ? { ...node, left: named(node.left), right: named(node.right) } : node;
}
