// SPDX-License-Identifier: Apache-2.0
/** The release files for this machine. The Debian package goes into a root directory of the test's own. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { buildCommit, findDeno, root } from "../../../packaging/tools.ts";
import { buildText, VERSION } from "../../../src/base/version.ts";
import { teardown } from "../../harness/teardown.ts";
import { installTest, quickStart, shell } from "./user.ts";

const NEEDS = ["command -v npm", "command -v dpkg-deb"];
const TARGET = `linux-${process.arch}`;

let out: string;
const read = (...path: string[]) => readFileSync(join(...path), "utf8");
const released = (ending: string) =>
  read(out, "SHA256SUMS").split(/\s+/).find((name) => name.endsWith(ending))!;

installTest("the archive has checksums, units and licences, and runs the quick start", NEEDS, async () => {
  out = mkdtempSync(join(tmpdir(), "rmq-released-"));
  await shell([...findDeno(), "task", "release", "--fast", "--out", out, TARGET], root);
  await shell(["sha256sum", "--check", "SHA256SUMS"], out);
  await shell(["tar", "-xzf", released(".tar.gz")], out);
  const tree = join(out, released(".tar.gz").replace(".tar.gz", ""));
  for (const path of ["LICENSE", "README.md", "conf/systemd/rmq-namesrv.service", "licenses/LGPL-2.txt"]) {
    assert.ok(existsSync(join(tree, path)), path);
  }
  assert.match(
    read(tree, "licenses/npm-packages.txt"),
    /==== valibot [^=]+====[^=]+Permission is hereby granted/,
  );
  assert.match(
    read(tree, "licenses/npm-packages.txt"),
    /Copyright 2008 Google Inc/,
    "a notice in a source file",
  );
  const build = buildText({ version: VERSION, commit: buildCommit() || undefined });
  assert.equal((await shell([join(tree, "rmq"), "--version"], tree)).trim(), `rmq ${build}`);
  await quickStart([join(tree, "rmq")], tree);
});

installTest(
  "the Debian package installs, and a purge keeps the messages",
  [...NEEDS, "test $(id -u) = 0"],
  async () => {
    const system = join(out, "system");
    for (const path of ["etc/passwd", "etc/group", "var/lib/dpkg/status", "var/lib/rmq/messages"]) {
      mkdirSync(dirname(join(system, path)), { recursive: true });
      writeFileSync(join(system, path), "");
    }
    const dpkg = [
      "dpkg",
      `--root=${system}`,
      `--log=${out}/dpkg.log`,
      "--force-script-chrootless",
      "--force-depends",
    ];
    await shell([...dpkg, "--install", released(".deb")], out);
    const unit = read(system, "lib/systemd/system/rmq-broker@.service").replaceAll("%i", "broker-a");
    const [program, file] = /^ExecStart=(\S+) broker -c (\S+)$/m.exec(unit)!.slice(1).map((path) =>
      join(system, path)
    );
    assert.match(
      await shell([program, "broker", "-c", file, "-m"], out),
      /^storePathRootDir=\/var\/lib\/rmq\/broker-a$/m,
    );
    assert.match(read(system, "etc/passwd"), new RegExp(`^rmq:[^:]*:${statSync(file).uid}:`));
    const remaining = () =>
      [program, file, join(system, "var/lib/rmq/messages")].map((path) => existsSync(path));
    await shell([...dpkg, "--remove", "rmq"], out);
    assert.deepEqual(remaining(), [false, true, true]);
    writeFileSync(`${file}.bak`, "");
    await shell([...dpkg, "--purge", "rmq"], out);
    assert.ok(!existsSync(`${file}.bak`), "the broker's backup of its file may hold passwords");
    assert.deepEqual(remaining(), [false, false, true]);
  },
);

teardown(() => out && rmSync(out, { recursive: true }));
