// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, test } from "node:test";
import { replaceFile } from "../../../../src/base/os/replace_file.ts";

let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "rmq-replace-"));
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

test("replaceFile() creates the file and its directories, and leaves no temporary file", () => {
  const path = join(directory, "a", "b", "file");
  replaceFile(path, "one");
  replaceFile(path, new TextEncoder().encode("two"));
  assert.equal(readFileSync(path, "utf8"), "two");
  assert.deepEqual(readdirSync(join(directory, "a", "b")), ["file"]);
});

test("replaceFile() keeps the previous content as a backup", () => {
  const path = join(directory, "file");
  replaceFile(path, "one", `${path}.bak`);
  assert.deepEqual(readdirSync(directory), ["file"]);
  replaceFile(path, "two", `${path}.bak`);
  assert.deepEqual([path, `${path}.bak`].map((file) => readFileSync(file, "utf8")), ["two", "one"]);
});

test("replaceFile() keeps a good backup if the file is empty", () => {
  const path = join(directory, "file");
  writeFileSync(path, "");
  writeFileSync(`${path}.bak`, "good");
  replaceFile(path, "new", `${path}.bak`);
  assert.deepEqual([path, `${path}.bak`].map((file) => readFileSync(file, "utf8")), ["new", "good"]);
});

test("replaceFile() preserves permissions", () => {
  const path = join(directory, "file");
  replaceFile(path, "one");
  for (const mode of [0o600, 0o664]) {
    chmodSync(path, mode);
    replaceFile(path, "two", `${path}.bak`);
    assert.equal(statSync(path).mode & 0o777, mode);
  }
});

test("a failed replaceFile() leaves the file unchanged and no temporary file", () => {
  const path = join(directory, "file");
  replaceFile(path, "one");
  const backup = join(directory, "backup");
  mkdirSync(backup);
  assert.throws(() => replaceFile(path, "two", backup));
  assert.equal(readFileSync(path, "utf8"), "one");
  assert.deepEqual(readdirSync(directory).sort(), ["backup", "file"]);
});
