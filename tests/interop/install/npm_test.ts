// SPDX-License-Identifier: Apache-2.0
/** The npm package, installed outside the checkout. Never from the registry, where `rmq` is another package. */
import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { API_PAGE, apiReference } from "../../../packaging/api_reference.ts";
import { findBun, findDeno, root, TSC } from "../../../packaging/tools.ts";
import { startTestBroker } from "../../../src/testing/mod.ts";
import { clientPrograms } from "../../system/examples/manual_programs.ts";
import { teardown } from "../../harness/teardown.ts";
import { installTest, quickStart, shell, STANDALONE, withStandalone } from "./user.ts";

const NEEDS = ["command -v npm", "command -v git"];
const SOURCES = [".gitignore", "LICENSE", "deno.json", "deno.lock", "package.json", "packaging", "src"];
const INSTALL = ["npm", "install", "--no-audit", "--no-fund", "--prefer-offline"];
/** Vitest 3 is the last that every Node.js 20 runs. */
const TOOLS = [
  "vitest@3.2.4",
  "jest@30.5.2",
  "esbuild@0.28.2",
  "publint@0.3.25",
  "@arethetypeswrong/cli@0.18.5",
  "@types/node@22",
];
const STRICT_TSC = [
  ...TSC,
  "--noEmit",
  "--strict",
  "--module",
  "nodenext",
  "--target",
  "es2022",
  "--types",
  "node",
];
const PROGRAM = "node_modules/rmq/dist/npm/rmq.js";
const ON_BUN = [...findBun(), PROGRAM];

let directory: string;
let app: string;

function newProject(name: string): string {
  mkdirSync(join(directory, name));
  writeFileSync(join(directory, name, "package.json"), '{ "type": "module" }');
  return join(directory, name);
}

installTest("npm installs a git URL, and npx runs the quick start", NEEDS, async () => {
  directory = mkdtempSync(join(tmpdir(), "rmq-npm-"));
  const clone = join(directory, "clone");
  for (const path of SOURCES) cpSync(join(root, path), join(clone, path), { recursive: true });
  const git = [
    "git",
    "-c",
    "user.name=test",
    "-c",
    "user.email=test@example.com",
    "-c",
    "commit.gpgsign=false",
  ];
  for (const args of [["init"], ["add", "."], ["commit", "-qm", "Snapshot"]]) {
    await shell([...git, ...args], clone);
  }
  app = newProject("app");
  await shell([...INSTALL, `git+file://${clone}`, ...TOOLS], app);
  await quickStart(["npx", "--no-install", "rmq"], app, ["node", PROGRAM]);
});

installTest(
  "a broker on Node.js locks its store against other runtimes",
  NEEDS,
  () =>
    withStandalone(["node", PROGRAM], app, async () => {
      await assert.rejects(
        shell([...ON_BUN, ...STANDALONE], app),
        /is in use by another broker.*process \d+/,
      );
    }),
);

installTest("bunx and deno install run the quick start", NEEDS, async () => {
  await quickStart([...findBun(), "x", "--no-install", "--bun", "rmq"], app, ON_BUN);
  const deno = await shell([...findDeno(), "eval", "console.log(Deno.execPath())"], app);
  await shell([deno, "install", "--global", "-A", "--root", directory, "--name", "rmq", PROGRAM], app);
  // The installed script is a `deno run` that looks for Deno on the PATH.
  await quickStart(
    ["env", `PATH=${join(deno, "..")}:${process.env.PATH}`, join(directory, "bin/rmq")],
    app,
    ON_BUN,
  );
});

installTest("the examples of docs/start/testing.md pass, with their types", NEEDS, async () => {
  const examples = readFileSync(join(root, "docs/start/testing.md"), "utf8").matchAll(
    /^\/\/ (\S+)\n(.*?)^```/gms,
  );
  for (const [, name, text] of examples) writeFileSync(join(app, name), text);
  await shell(["node", "--test", "orders.test.mjs"], app);
  await shell(["node_modules/.bin/vitest", "run", "--testTimeout=60000", "orders.spec.ts"], app);
  await shell(["node_modules/.bin/jest", "orders.jest.test.cjs"], app);
  await shell([...findDeno(), "test", "-A", "--no-check", "orders_test.ts"], app);
  writeFileSync(
    join(app, "deno.d.ts"),
    "declare const Deno: { test(name: string, body: () => Promise<void>): void };",
  );
  await shell([...STRICT_TSC, "--skipLibCheck", "orders.spec.ts", "orders_test.ts", "deno.d.ts"], app);
});

installTest("the package has complete types", NEEDS, async () => {
  writeFileSync(
    join(app, "typed.ts"),
    `import { Producer } from "rmq";
    import { startTestBroker } from "rmq/testing";
    const { nameServers } = await startTestBroker();
    new Producer({ nameServers, group: "g" });
    // @ts-expect-error: the group is missing
    new Producer({ nameServers });`,
  );
  await shell([...STRICT_TSC, "typed.ts"], app);
});

installTest("the programs of the manual pass strict type checks", NEEDS, async () => {
  const files = clientPrograms().map((program, index) => {
    writeFileSync(join(app, `manual${index}.ts`), program);
    return `manual${index}.ts`;
  });
  await shell([...STRICT_TSC, ...files], app);
});

installTest("the API reference is up to date; run `deno task docs`", NEEDS, () => {
  assert.equal(readFileSync(API_PAGE, "utf8"), apiReference(join(app, "node_modules/rmq/dist/npm/types")));
});

installTest("a bundle of an application runs without the package", NEEDS, async () => {
  writeFileSync(
    join(app, "bundled.mjs"),
    `import { Producer } from "rmq";
    const producer = new Producer({ nameServers: process.argv[2], group: "g" });
    producer.send({ topic: "orders", body: "x" }).then(({ status }) => console.log(status)).finally(() => producer.stop());`,
  );
  await using broker = await startTestBroker();
  for (const [name, ...options] of [["bundle.cjs"], ["bundle.mjs", "--format=esm"]]) {
    const file = join(directory, name);
    await shell([
      "node_modules/.bin/esbuild",
      "bundled.mjs",
      "--bundle",
      "--platform=node",
      `--outfile=${file}`,
      ...options,
    ], app);
    assert.equal(await shell(["node", file, broker.nameServers], directory), "SEND_OK");
  }
});

installTest(
  "the packed file is well formed and installs; without koffi the client works and a broker says what it needs",
  NEEDS,
  async () => {
    // The install from git has run the build already.
    const built = join(app, "node_modules/rmq");
    await shell(["npm", "pkg", "delete", "scripts"], built);
    const packed = await shell(["npm", "pack"], built);
    await shell(["node_modules/.bin/publint", "run", join(built, packed), "--strict"], app);
    await shell(["node_modules/.bin/attw", join(built, packed)], app);
    const bare = newProject("bare");
    await shell([...INSTALL, "--omit=optional", join(built, packed)], bare);
    await assert.rejects(shell(["node", PROGRAM, ...STANDALONE], bare), /needs the optional package koffi/);
    await quickStart(ON_BUN, bare, ["node", PROGRAM]);
  },
);

teardown(() => directory && rmSync(directory, { recursive: true }));
