// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { likeMatcher } from "../../../src/amqp/selector/like.ts";
import { type Operand, UntypedValue } from "../../../src/amqp/selector/operators.ts";
import { parseSelector } from "../../../src/amqp/selector/parser.ts";
import { AmqpError } from "../../../src/amqp/wire/errors.ts";
import fc from "../../harness/fast_check.ts";

const VALUES: Record<string, Operand> = {
  color: "it's_red",
  digits: "12",
  count: 7n,
  big: 9007199254740993n,
  ratio: 2.5,
  single: Math.fround(1.1),
  urgent: true,
  größe: 1n,
  "a-b": 1n,
  plain: new UntypedValue("12"),
  flag: new UntypedValue("true"),
};

/** "unknown" if neither the selector nor its negation matches. */
function verdictOf(selector: string): boolean | "unknown" {
  const matches = (text: string) => parseSelector(text)((name) => VALUES[name] ?? null);
  return matches(selector) || (matches(`NOT (${selector})`) ? false : "unknown");
}

const CASES: [boolean | "unknown", string[]][] = [
  [true, [
    "color = 'it''s_red'",
    "color LIKE 'it%!_r_d' ESCAPE '!'",
    "color not like 'red%'",
    "color IN ('a', 'it''s_red') AND color NOT IN ('a')",
    "count / 2 = 3 AND count / 2.0 = 3.5",
    "1 + count * 2 - -1 = 16 AND (1 + count) * 2 = 16 AND 8 - 2 - 1 = 5",
    "count BETWEEN 7 AND 7.5 AND count NOT BETWEEN 1 AND 6",
    "big = 9007199254740993 AND big <> 9007199254740992",
    "count = 07 AND 010 = 8 AND 0x1F = 31L AND ratio = 25E-1 AND ratio = 2.5d AND .5 < 1. AND single = 1.1f",
    "urgent AND urgent = TRUE AND NOT count = 8",
    "missing IS NULL AND count IS NOT NULL",
    "missing = 1 OR urgent",
    "FALSE AND FALSE OR TRUE",
    'größe = 1 AND "a-b" = 1',
    "plain > 10 AND plain = '12' AND plain + 1 = 13 AND plain LIKE '1_' AND flag AND flag = TRUE",
  ]],
  [false, [
    "digits = 12",
    "digits <> 12",
    "digits > 1",
    "color > 'a'",
    "count LIKE '7'",
    "count IN ('7')",
    "single = 1.1",
    "missing = 1 AND FALSE",
    "Color = 'it''s_red' AND FALSE",
    "flag > 1",
  ]],
  ["unknown", [
    "missing = 1",
    "missing <> 1",
    "missing + 1 > 0",
    "missing NOT IN ('a')",
    "missing NOT LIKE 'a'",
    "missing NOT BETWEEN 1 AND 2",
    "missing = 1 OR FALSE",
    "count / 0 = 1",
    "count = NULL",
    "count",
  ]],
];

test("selectors follow the JMS rules for types, precedence and missing values", () => {
  for (const [expected, selectors] of CASES) {
    for (const selector of selectors) assert.equal(verdictOf(selector), expected, selector);
  }
});

test("an invalid selector is rejected with its position", () => {
  const cases = {
    "a = 1 b = 2": /expected an operator at character 7/,
    "a = 'open": /unexpected text at character 5/,
    "a != 1": /unexpected text at character 3/,
    "a = 09": /unexpected text/,
    "a LIKE b": /expected a string/,
    "a LIKE 'x!' ESCAPE '!'": /ESCAPE needs one character/,
    "a IN ()": /expected a string/,
    "a NOT 1": /expected BETWEEN, IN or LIKE/,
    "a CONTAINS 'x'": /expected an operator/,
    ["(".repeat(101)]: /levels of nesting/,
    ["a".repeat(20_000)]: /longer than 16384/,
  };
  for (const [selector, expected] of Object.entries(cases)) {
    assert.throws(() => parseSelector(selector), expected);
  }
});

test("any text is rejected or evaluates without an error", () => {
  const words = [
    ..."()+-*/=<>,",
    ...Object.keys(VALUES),
    ..."NOT AND OR BETWEEN LIKE IN IS NULL 'a%' 0 1.5 TRUE".split(" "),
  ];
  fc.assert(
    fc.property(fc.array(fc.constantFrom(...words), { maxLength: 7 }), (parts) => {
      let matches;
      try {
        matches = parseSelector(parts.join(" "));
      } catch (error) {
        return error instanceof AmqpError;
      }
      return typeof matches((name) => VALUES[name]) === "boolean";
    }),
    { numRuns: 3000 },
  );
});

test("LIKE matches patterns of any length, by code points", () => {
  for (const length of [30, 31, 32, 33, 63, 64, 14_000]) {
    const run = "a".repeat(length);
    const matches = likeMatcher(`%${run}%_b`)!;
    const texts = [`${run}${run}😀b`, `x${run}😀b`, `${run.slice(1)}😀b`, `${run}${run}`, `${run}b`];
    assert.deepEqual(texts.map(matches), [true, true, false, false, false], String(length));
  }
});

test("LIKE agrees with a regular expression", () => {
  const text = (letters: string) => fc.string({ unit: fc.constantFrom(...letters), maxLength: 7 });
  fc.assert(
    fc.property(text("a😀%_"), text("a😀\n"), (pattern, value) => {
      const expression = new RegExp(`^${pattern.replaceAll("%", ".*").replaceAll("_", ".")}$`, "su");
      return likeMatcher(pattern)!(value) === expression.test(value);
    }),
    { numRuns: 3000 },
  );
});
