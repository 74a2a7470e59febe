// SPDX-License-Identifier: Apache-2.0
/** Prints the counts of `idle.ts` as JSON. The arguments are features of the simulation. */
import process from "node:process";
import { replaceBuiltins } from "./runtime/builtins.ts";

await replaceBuiltins();
await (await import("./runtime/product.ts")).prepareProduct();
const { countIdleMinute } = await import("./idle.ts");
console.log(JSON.stringify(await countIdleMinute(process.argv.slice(2))));
