// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";
import { commitAt } from "../../../src/base/own_build.ts";
import { buildText, compareVersions, parseVersionLine, VERSION } from "../../../src/base/version.ts";

const ROOT = new URL("../../../", import.meta.url);
const read = (path: string) => readFileSync(new URL(path, ROOT), "utf8");

test("the version is later than that of every release", () => {
  const listed = read("tests/golden/releases.txt").trim().split("\n").map((line) => line.split(" ")[0]);
  // Only the tagged commit itself may have the version of its tag.
  const tags = spawnSync("git", ["tag", "--list", "v*.*.*", "--no-contains", "HEAD"], {
    cwd: fileURLToPath(ROOT),
    encoding: "utf8",
  });
  for (const released of [...listed, ...tags.stdout?.match(/(?<=^v)[\d.]+$/gm) ?? []]) {
    assert.ok(compareVersions(VERSION, released) > 0, `${released} is released: raise the version`);
  }
});

test("the upgrade notes have a section on this version", () => {
  assert.ok(read("docs/operate/upgrade.md").includes(`\n## ${VERSION}\n`));
});

test("versions compare by their numbers", () => {
  const sorted = ["0.1.0", "0.3.0", "0.3.2", "0.3.10", "0.10.0", "1.0.0"];
  assert.deepEqual(sorted.toReversed().sort(compareVersions), sorted);
  assert.equal(compareVersions("0.3.0", "0.3.0"), 0);
});

test("the line of --version is read back, with or without a commit", () => {
  for (const commit of [undefined, "5855e1f5abcd", "5855e1f5abcd-dirty"]) {
    const build = { version: "0.3.0", commit };
    assert.deepEqual(parseVersionLine(`rmq ${buildText(build)}\n`), build);
  }
  assert.equal(parseVersionLine("etcd Version: 3.5.1\n"), undefined);
});

test("source knows the commit of its own clone, and not that of a repository around it", () => {
  using cleanup = new DisposableStack();
  const directory = mkdtempSync(join(tmpdir(), "rmq-commit-"));
  cleanup.defer(() => rmSync(directory, { recursive: true }));
  const author = ["-c", "user.name=a", "-c", "user.email=a@example.com", "-c", "commit.gpgSign=false"];
  const git = (...args: string[]) => execFileSync("git", [...author, ...args], { cwd: directory }).toString();
  git("-c", "init.defaultBranch=main", "init");
  assert.equal(commitAt(pathToFileURL(`${directory}/`)), undefined);
  git("commit", "--allow-empty", "--message=First");
  mkdirSync(join(directory, "vendored"));
  assert.equal(commitAt(pathToFileURL(`${directory}/`)), git("rev-parse", "HEAD").slice(0, 12));
  assert.equal(commitAt(pathToFileURL(`${directory}/vendored/`)), undefined);
});
