// SPDX-License-Identifier: Apache-2.0
import { onProduction } from "../../harness/production.ts";
import { CHANGE_CASES } from "./pages/changes.ts";
import { SCREEN_CASES } from "./pages/screens.ts";
import { SHOP } from "./shop.ts";
import { declareCases, declareStagedCases } from "./trial.ts";

onProduction(SHOP, (test) => {
  for (const circumstance of ["admin", "team", "stopped"] as const) {
    declareCases(test, SCREEN_CASES, circumstance);
    declareStagedCases(test, CHANGE_CASES, circumstance);
  }
});
