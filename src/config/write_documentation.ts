// SPDX-License-Identifier: Apache-2.0
// Run by `deno task docs`. A test checks that the pages are up to date.
import { writeFileSync } from "node:fs";
import { configurationPages } from "./documentation.ts";

for (const [name, text] of Object.entries(configurationPages())) {
  writeFileSync(new URL(`../../docs/${name}`, import.meta.url), text);
}
