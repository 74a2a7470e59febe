// SPDX-License-Identifier: Apache-2.0
/** Builds the release files. Needs npm, GNU tar and, for the Debian packages, dpkg-deb. */
import { createHash } from "node:crypto";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { messageOf } from "../src/base/message_of.ts";
import { VERSION } from "../src/base/version.ts";
import { buildDebianPackage } from "./debian.ts";
import { bundledLicences } from "./licences.ts";
import {
  BUN_COMPILE,
  BUN_VERSION,
  bunCommitOption,
  findBun,
  installDependencies,
  root,
  runQuietly,
  versionOf,
} from "./tools.ts";

/** `runtime` is the npm package with Bun for the target; `debian` is dpkg's name of the architecture. */
const TARGETS: Readonly<Record<string, { runtime: string; debian?: string }>> = {
  "linux-x64": { runtime: "@oven/bun-linux-x64", debian: "amd64" },
  "linux-arm64": { runtime: "@oven/bun-linux-aarch64", debian: "arm64" },
  "linux-x64-musl": { runtime: "@oven/bun-linux-x64-musl" },
  "linux-arm64-musl": { runtime: "@oven/bun-linux-aarch64-musl" },
};
const CONTENTS = ["LICENSE", "README.md", "README.zh-CN.md", "conf", "docs"];
const USAGE = `deno task release [--out DIR] [--fast] [TARGET…]

  TARGET      ${Object.keys(TARGETS).join(", ")} (default: all)
  --out DIR   Output directory (default dist/release)
  --fast      Compress as little as possible`;

function main(): void {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      out: { type: "string", default: join(root, "dist", "release") },
      fast: { type: "boolean", default: false },
      help: { type: "boolean", short: "h" },
    },
  });
  if (values.help) return console.log(USAGE);
  const unknown = positionals.find((target) => !Object.hasOwn(TARGETS, target));
  if (unknown !== undefined) throw new Error(`unknown target "${unknown}"\n\n${USAGE}`);
  // Bytecode fits only the runtime of the same version.
  if (versionOf(findBun()) !== BUN_VERSION) {
    throw new Error(`a release needs Bun ${BUN_VERSION}, or no bun on the PATH`);
  }
  const out = resolve(values.out);
  mkdirSync(out, { recursive: true });
  installDependencies();
  const targets = positionals.length > 0 ? positionals : Object.keys(TARGETS);
  const sums = targets.flatMap((target) => release(target, out, values.fast))
    .map((file) => `${createHash("sha256").update(readFileSync(join(out, file))).digest("hex")}  ${file}\n`);
  writeFileSync(join(out, "SHA256SUMS"), sums.join(""));
  console.log(`The release is in ${out}`);
}

/** @returns the names of the files written to `out` */
function release(target: string, out: string, isFast: boolean): string[] {
  const name = `rmq-${VERSION}-${target}`;
  console.log(`Building ${name}`);
  const staging = mkdtempSync(join(tmpdir(), "rmq-release-"));
  try {
    const tree = join(staging, name);
    const licences = compile(target, staging);
    for (const path of CONTENTS) cpSync(join(root, path), join(tree, path), { recursive: true });
    cpSync(join(staging, "rmq"), join(tree, "rmq"));
    cpSync(join(root, "packaging", "licenses"), join(tree, "licenses"), { recursive: true });
    writeFileSync(join(tree, "licenses", "npm-packages.txt"), licences);
    runQuietly(["chmod", "-R", "u=rwX,go=rX", tree]);
    const archive = `${name}.tar.gz`;
    const gzip = `--use-compress-program=gzip ${isFast ? "-1" : "-6"}`;
    runQuietly(["tar", "--owner=0", "--group=0", gzip, "-cf", join(out, archive), name], staging);
    const { debian } = TARGETS[target];
    return debian === undefined ? [archive] : [archive, buildDebianPackage(tree, debian, out, isFast)];
  } finally {
    rmSync(staging, { recursive: true, force: true });
  }
}

/** Compiles `staging`/rmq. @returns the licences of the packages in it */
function compile(target: string, staging: string): string {
  // Unlike Bun's own download, npm respects the configured registry and verifies the file.
  const packed = runQuietly(
    ["npm", "pack", "--loglevel=error", `${TARGETS[target].runtime}@${BUN_VERSION}`],
    staging,
  );
  runQuietly(["tar", "-xzf", packed], staging);
  const metafile = join(staging, "meta.json");
  runQuietly([
    ...findBun(),
    ...BUN_COMPILE,
    bunCommitOption(),
    `--target=bun-${target}`,
    `--compile-executable-path=${staging}/package/bin/bun`,
    `--metafile=${metafile}`,
    `--outfile=${staging}/rmq`,
    "src/main.ts",
  ]);
  return bundledLicences(metafile);
}

try {
  main();
} catch (error) {
  console.error(messageOf(error));
  process.exit(1);
}
