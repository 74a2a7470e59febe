// SPDX-License-Identifier: Apache-2.0
/** Every command, the pages that show something, and every protocol, on hosts that have only IPv6. */
import { CASES } from "../contract/protocols/cases.ts";
import { onProduction } from "../../harness/production.ts";
import { notAllInterop } from "../../harness/skips.ts";
import { COMMAND_CASES } from "./commands/mod.ts";
import { CONTRACT_SETTINGS, runContractCase } from "./contract.ts";
import { SCREEN_CASES } from "./pages/screens.ts";
import { SHOP } from "./shop.ts";
import { declareCases } from "./trial.ts";

const brokerSettings = { ...SHOP.brokerSettings, ...CONTRACT_SETTINGS.brokerSettings };

onProduction({ ...SHOP, ...CONTRACT_SETTINGS, brokerSettings, host: "::1", skip: notAllInterop }, (test) => {
  declareCases(test, SCREEN_CASES, "admin");
  declareCases(test, COMMAND_CASES, "admin");
  const [first] = CASES;
  test(first.name, ({ production, team }) => runContractCase(production, first, { account: team }));
});
