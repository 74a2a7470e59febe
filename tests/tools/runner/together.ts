// SPDX-License-Identifier: Apache-2.0
/** Registers the tests of the files in its arguments. `deno test` would load all modules again for each file. */
import { pathToFileURL } from "node:url";

for (const file of Deno.args) await import(pathToFileURL(file).href);
