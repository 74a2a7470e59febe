// SPDX-License-Identifier: Apache-2.0
/** The contract for every pair of protocols, each case on a new broker. `tests/system/production` has it on a cluster. */
import { test } from "node:test";
import { CASES } from "./cases.ts";
import { PROTOCOLS } from "./clients.ts";
import { runCase } from "./contract.ts";
import { startWorld } from "./world.ts";

const ALL_PAIRS = PROTOCOLS.flatMap((from) => PROTOCOLS.map((to) => [from, to] as const));

for (const one of CASES) test(one.name, { timeout: 300_000 }, () => runCase(one, startWorld, ALL_PAIRS));
