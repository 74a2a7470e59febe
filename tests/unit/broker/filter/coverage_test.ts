// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { covers } from "../../../../src/broker/filter/coverage.ts";
import { Subscription } from "../../../../src/broker/filter/subscription.ts";

const parse = (text: string) => Subscription.parse("T", text, text.includes(" ") ? "SQL92" : "TAG");

for (
  const [one, relation, other] of [
    ["*", "includes", "a"],
    ["*", "includes", "n > 1"],
    ["a||b", "includes", "a"],
    ["a||b", "equals", "TAGS = 'b' OR TAGS = 'a'"],
    ["a||b", "differs from", "b||c"],
    ["a", "includes", "TAGS = 'a' AND n > 1"],
    ["n >= 5", "includes", "n > 5"],
    ["n < 9", "includes", "n BETWEEN 1 AND 5"],
    ["n > 1.0", "includes", "n > 1"],
    ["n > 1", "differs from", "n > 2.0"],
    ["n > 1", "differs from", "m > 2"],
    ["n > 1", "differs from", "n < 1"],
    ["r NOT IN ('a')", "includes", "r NOT IN ('a', 'b')"],
    ["r NOT IN ('a')", "includes", "r = 'b'"],
    ["m IS NULL OR r CONTAINS 'x'", "includes", "r CONTAINS 'x'"],
    ["m IS NULL", "differs from", "r IS NULL"],
    ["n = 1 AND r IN ('a', 'b')", "includes", "r = 'a' AND n = 1"],
    ["a", "includes", "invalid = ("],
  ]
) {
  test(`${one} ${relation} ${other}`, () => {
    assert.equal(covers(parse(one), parse(other)), relation !== "differs from");
    assert.equal(covers(parse(other), parse(one)), relation === "equals");
  });
}

test("deeply nested filters are compared in bounded time", () => {
  const nested = (name: string) =>
    parse(`(${name} = 1 AND (${name} = 2 OR `.repeat(40) + `${name} = 3` + "))".repeat(40));
  assert.equal(covers(nested("a"), nested("b")), false);
});
