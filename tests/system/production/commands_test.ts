// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { onProduction } from "../../harness/production.ts";
import { COMMAND_CASES } from "./commands/mod.ts";
import { SHOP } from "./shop.ts";
import { declareCases } from "./trial.ts";

onProduction(SHOP, (test) => {
  for (const circumstance of ["admin", "team", "stopped"] as const) {
    declareCases(test, COMMAND_CASES, circumstance);
  }

  test("a set that was retired fails no change", async (shop) => {
    await shop.stopSecondSet();
    assert.match(await shop.admin("broker forget broker-b --yes"), /^broker-b: removed 1 .*, 2 .*, 3 /);
    await shop.admin("topic create afterwards");
    assert.match((await shop.production.admin.rmq.run(["message", "find", "order-9"])).err, /never stored/);
  });
});
