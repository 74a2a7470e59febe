// SPDX-License-Identifier: Apache-2.0
/** Compares Apache's filter classes with rmq's: which expressions are rejected, and which messages match. */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { equal, evaluator } from "../../src/broker/filter/sql/evaluator.ts";
import { ExpressionError } from "../../src/broker/filter/sql/expression_error.ts";
import { parseExpression } from "../../src/broker/filter/sql/parser.ts";
import { PropertySlots } from "../../src/broker/filter/sql/property_slots.ts";
import { SqlFilter } from "../../src/broker/filter/sql/sql_filter.ts";
import { FAILED, type Value } from "../../src/broker/filter/sql/syntax.ts";
import { encodeProperties } from "../../src/protocol/message/properties.ts";
import { SEED } from "../harness/seeded_random.ts";
import { Driver } from "./driver.ts";
import { type FilterCase, filterCorpus } from "./filter_corpus.ts";
import { Workspace } from "../harness/processes/servers.ts";
import { interopTest } from "./suite.ts";

const COUNT = Number(process.env.FILTER_COUNT ?? 4000);

interopTest(`filters say what Apache's say (seed ${SEED})`, { needs: ["5.5.0"] }, async () => {
  const workspace = await Workspace.create();
  const driver = await Driver.start("5.5.0", workspace);
  try {
    const directory = await workspace.directory("filters");
    const corpus = join(directory, "corpus");
    const verdicts = join(directory, "verdicts");
    const cases = filterCorpus(SEED, COUNT);
    await writeFile(corpus, cases.map((item) => line(item) + "\n").join(""));
    await driver.mustRun("FilterVerdicts", { corpus, verdicts });
    const theirs = (await readFile(verdicts, "utf8")).trimEnd().split("\n");
    assert.equal(theirs.length, cases.length);
    const different = cases.flatMap((item, index) => {
      const ours = verdictsOf(item);
      if (ours === theirs[index]) return [];
      return [{
        expression: item.expression,
        ours,
        theirs: theirs[index],
        sets: line(item).split("\t").slice(1),
      }];
    });
    assert.deepEqual(different.slice(0, 20), []);
    const refused = theirs.filter((verdict) => verdict === "refused").length;
    for (const verdict of ["T", "F", "N", "E"]) assert.ok(theirs.some((text) => text.includes(verdict)));
    assert.ok(refused > 100 && refused < cases.length / 1.5, `${refused} of ${cases.length} are refused`);
  } finally {
    await driver.stop();
    await workspace.remove();
  }
});

function line({ expression, propertySets }: FilterCase): string {
  const sets = propertySets.map((set) =>
    [...set].map(([name, value]) => `${encodeURIComponent(name)}=${encodeURIComponent(value)}`).join("&")
  );
  return [encodeURIComponent(expression), ...sets].join("\t");
}

/** The two cases in which Apache's `=` depends on the order of its operands, and ours does not. */
function apacheEqual(left: Value, right: Value): Value {
  if (left !== null && right === null) return false;
  return typeof left === "boolean" && typeof right === "string" ? FAILED : equal(left, right);
}

function verdictsOf({ expression, propertySets }: FilterCase): string {
  try {
    const { condition, names } = parseExpression(expression);
    const evaluate = evaluator(condition);
    const evaluateAsApache = evaluator(condition, apacheEqual);
    const slots = new PropertySlots(names);
    const filter = new SqlFilter(expression);
    return propertySets.map((set) => {
      const value = evaluateAsApache(slots.ofMap(set));
      const isMatch = evaluate(slots.ofMap(set)) === true;
      assert.equal(filter.matches(set), isMatch);
      const stored = new TextEncoder().encode(encodeProperties([...set].filter(([, value]) => value !== "")));
      if (![...set.values()].includes("")) {
        assert.equal(filter.matchesBytes(stored, 0, stored.length), isMatch);
      }
      return value === FAILED
        ? "E"
        : value === null
        ? "N"
        : value === true
        ? "T"
        : value === false
        ? "F"
        : "E";
    }).join("");
  } catch (error) {
    if (error instanceof ExpressionError) return "refused";
    throw error;
  }
}
