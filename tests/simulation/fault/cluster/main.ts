// SPDX-License-Identifier: Apache-2.0
/** Runs seeds of the simulation in this process. `seeds.ts` has the options. */
import process from "node:process";
import { replaceBuiltins } from "./runtime/builtins.ts";

const realNow = Date.now;
await replaceBuiltins();
await (await import("./runtime/product.ts")).prepareProduct();
const { runSeeds } = await import("./seeds.ts");
process.exitCode = await runSeeds(process.argv.slice(2), realNow);
