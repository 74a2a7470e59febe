// SPDX-License-Identifier: Apache-2.0
/**
 * Builds dist/npm: JavaScript for Node.js, Bun and Deno, and its types. The dependencies of deno.json are
 * bundled in, so package.json does not repeat them and users get the versions of deno.lock.
 */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { writeDeclarations } from "./declarations.ts";
import { bundledLicences } from "./licences.ts";
import { bunCommitOption, findBun, installDependencies, root, runQuietly } from "./tools.ts";

const LIBRARIES = ["client", "testing"];
const out = join(root, "dist", "npm");
const metafile = join(out, "meta.json");
const sources = LIBRARIES.map((name) => `src/${name}/mod.ts`);
const bundle = [...findBun(), "build", "--target=node", "--format=esm", "--splitting", "--root=."];

installDependencies();
rmSync(out, { recursive: true, force: true });
runQuietly([
  ...bundle,
  bunCommitOption(),
  `--outdir=${out}/lib`,
  "--chunk-naming=chunk-[hash].js",
  `--metafile=${metafile}`,
  "packaging/polyfills.js",
  "src/main.ts",
  ...sources,
]);
writeFileSync(join(out, "THIRD-PARTY.txt"), bundledLicences(metafile));
rmSync(metafile);

const polyfills = 'import "./lib/packaging/polyfills.js";\n';
for (const name of LIBRARIES) {
  writeFileSync(join(out, `${name}.js`), `${polyfills}export * from "./lib/src/${name}/mod.js";\n`);
}
// Worker threads start at main.js, so it must load the polyfills itself.
const main = join(out, "lib/src/main.js");
writeFileSync(main, `import "../packaging/polyfills.js";\n${readFileSync(main, "utf8")}`);
writeFileSync(join(out, "rmq.js"), '#!/usr/bin/env node\nimport "./lib/src/main.js";\n', { mode: 0o755 });
writeDeclarations(sources, join(out, "types"));
