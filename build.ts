// SPDX-License-Identifier: Apache-2.0
// Builds the executable from src/main.ts. Runs on Deno (`deno task build`) and on Bun (`bun build.ts`).
import { mkdirSync, mkdtempSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import {
  buildCommit,
  BUN_COMPILE,
  BUN_VERSION,
  bunCommitOption,
  findBun,
  findDeno,
  installDependencies,
  root,
  run,
  versionOf,
} from "./packaging/tools.ts";

const HELP = `Builds the executable dist/rmq from src/main.ts.

  deno task build [options]     or     bun build.ts [options]

The default compiler is Bun, which needs no network. If \`bun\` is not on the PATH, npx fetches
bun@BUN_VERSION from the npm registry.

  --deno            Compile with Deno, which downloads its runtime (denort) from dl.deno.land.
                    The resulting executable is slower.
  --target TARGET   Cross-compile, using the compiler's target name (bun-linux-arm64,
                    aarch64-unknown-linux-gnu). Downloads the runtime for that platform.
  --out FILE        Output file (default dist/rmq)

Outside a git clone, set RMQ_BUILD_COMMIT to the commit that \`rmq --version\` should print.
`;

function main(): number {
  const { values } = parseArgs({
    options: {
      deno: { type: "boolean", default: false },
      target: { type: "string" },
      out: { type: "string", default: join(root, "dist", "rmq") },
      help: { type: "boolean", short: "h", default: false },
    },
  });
  if (values.help) {
    console.log(HELP.replace("BUN_VERSION", BUN_VERSION));
    return 0;
  }
  const out = resolve(values.out);
  mkdirSync(dirname(out), { recursive: true });
  installDependencies();

  // Build next to the target and rename, because a running executable can't be overwritten in place.
  // Use a directory, because Bun also writes a source map next to its output.
  const staging = mkdtempSync(`${out}-`);
  try {
    const made = join(staging, basename(out));
    const compiler = values.deno ? findDeno() : findBun();
    const args = values.deno
      ? [
        "compile",
        "--allow-all",
        denoCommitOption(staging),
        ...option("--target", values.target),
        "--output",
        made,
      ]
      : [...BUN_COMPILE, bunCommitOption(), ...option("--target", values.target), "--outfile", made];
    console.log(`Compiling src/main.ts with ${values.deno ? "Deno" : "Bun"} ${versionOf(compiler)}`);
    if (run([...compiler, ...args, "src/main.ts"]) !== 0) {
      console.error(values.deno ? "deno compile failed. (It must reach dl.deno.land.)" : "bun build failed.");
      return 1;
    }
    renameSync(made, out);
  } finally {
    rmSync(staging, { recursive: true, force: true });
  }
  const megabytes = (statSync(out).size / 1e6).toFixed(1);
  console.log(`${relative(process.cwd(), out) || out}: ${megabytes} MB`);
  return 0;
}

/** Deno's compiler replaces no expressions, but embeds the variables of a file. */
function denoCommitOption(directory: string): string {
  const file = join(directory, "build.env");
  writeFileSync(file, `RMQ_BUILD_COMMIT=${buildCommit()}\n`);
  return `--env-file=${file}`;
}

function option(name: string, value: string | undefined): string[] {
  return value === undefined ? [] : [`${name}=${value}`];
}

process.exit(main());
