// SPDX-License-Identifier: Apache-2.0
import { CASES } from "../contract/protocols/cases.ts";
import { onProduction } from "../../harness/production.ts";
import { notAllInterop } from "../../harness/skips.ts";
import { CONTRACT_SETTINGS, runContractCase } from "./contract.ts";
import { Shop } from "./shop.ts";

onProduction({ ...CONTRACT_SETTINGS, prepare: Shop.empty, skip: notAllInterop }, (test) => {
  for (const one of CASES) {
    test(`${one.name}, as the administrator`, ({ production }) =>
      runContractCase(production, one, { account: production.admin }));
  }
  for (const one of CASES) {
    test(`${one.name}, as a team's user`, ({ production, team }) =>
      runContractCase(production, one, { account: team }));
  }
  for (const one of CASES.filter(({ needsSecondSet }) => !needsSecondSet)) {
    test(`${one.name}, with one set stopped`, async (shop) => {
      await shop.stopSecondSet();
      await runContractCase(shop.production, one, { account: shop.team, isStopped: true });
    });
  }
});
