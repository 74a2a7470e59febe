// SPDX-License-Identifier: Apache-2.0
/**
 * Builds dist/npm: JavaScript for Node.js, Bun and Deno, and its types. The dependencies of deno.json are
 * bundled in, so package.json does not repeat them and users get the versions of deno.lock.
 */
import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { writeDeclarations } from "./declarations.ts";
import { bundledLicences } from "./licences.ts";
import { bunCommitOption, findBun, installDependencies, root, runQuietly } from "./tools.ts";

const out = join(root, "dist", "npm");
const metafile = join(out, "meta.json");
const bundle = [...findBun(), "build", "--target=node"];

installDependencies();
rmSync(out, { recursive: true, force: true });
runQuietly([
  ...bundle,
  "--format=esm",
  "--splitting",
  "--root=.",
  bunCommitOption(),
  `--outdir=${out}/lib`,
  "--chunk-naming=chunk-[hash].js",
  `--metafile=${metafile}`,
  "packaging/polyfills.js",
  "src/main.ts",
  "src/testing/mod.ts",
]);
writeFileSync(join(out, "THIRD-PARTY.txt"), bundledLicences(metafile));
rmSync(metafile);

writeFileSync(
  join(out, "testing.js"),
  'import "./lib/packaging/polyfills.js";\nexport * from "./lib/src/testing/mod.js";\n',
);
// Worker threads start at main.js, so it must load the polyfills itself.
const main = join(out, "lib/src/main.js");
writeFileSync(main, `import "../packaging/polyfills.js";\n${readFileSync(main, "utf8")}`);
writeFileSync(join(out, "rmq.js"), '#!/usr/bin/env node\nimport "./lib/src/main.js";\n', { mode: 0o755 });
writeDeclarations(["src/client/mod.ts", "src/testing/mod.ts"], join(out, "types"));

// The client is one file of its own: the servers' chunks use `import.meta`, which applications' bundlers can't keep.
runQuietly([...bundle, "--format=esm", `--outfile=${out}/client.js`, "packaging/client.js"]);

// The folder for `require` needs its own copy of the types, because a package.json says what format they describe.
const cjs = join(out, "cjs");
runQuietly([...bundle, "--format=cjs", `--outfile=${cjs}/client.js`, "packaging/client.js"]);
cpSync(join(root, "packaging/testing.cjs"), join(cjs, "testing.js"));
cpSync(join(out, "types"), join(cjs, "types"), { recursive: true });
writeFileSync(join(cjs, "package.json"), '{ "type": "commonjs" }\n');
