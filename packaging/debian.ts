// SPDX-License-Identifier: Apache-2.0
import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { VERSION } from "../src/base/version.ts";
import { root, runQuietly } from "./tools.ts";

/** Where the files of an archive go. */
const PLACES = {
  "rmq": "usr/bin/rmq",
  "LICENSE": "usr/share/doc/rmq/copyright",
  "README.md": "usr/share/doc/rmq/README.md",
  "licenses": "usr/share/doc/rmq/licenses",
  "docs": "usr/share/doc/rmq/docs",
  "conf": "usr/share/doc/rmq/conf",
};

/** Packs the unpacked archive `tree`. @returns the name of the file written to `out` */
export function buildDebianPackage(tree: string, architecture: string, out: string, isFast: boolean): string {
  const staging = `${tree}-debian`;
  const read = (path: string) => readFileSync(join(tree, path), "utf8");
  const write = (path: string, text: string) => {
    mkdirSync(dirname(join(staging, path)), { recursive: true });
    writeFileSync(join(staging, path), text);
  };
  for (const [from, to] of Object.entries(PLACES)) {
    cpSync(join(tree, from), join(staging, to), { recursive: true });
  }
  for (const unit of readdirSync(join(tree, "conf/systemd"))) {
    // The first comment explains the installation by hand.
    const text = read(`conf/systemd/${unit}`).replace(/^(#.*\n)+/, "");
    write(`lib/systemd/system/${unit}`, text.replaceAll("/usr/local/bin/", "/usr/bin/"));
  }
  write("etc/rmq/namesrv.properties", read("conf/namesrv.conf").replace(/^#(?=kvConfigPath)/m, ""));
  write(
    "etc/rmq/broker-a.properties",
    read("conf/broker.conf").replace(/^#(?=namesrvAddr|storePathRootDir)/gm, ""),
  );
  cpSync(join(root, "packaging", "debian"), join(staging, "DEBIAN"), { recursive: true });
  write("DEBIAN/control", control(architecture, parseInt(runQuietly(["du", "-sk", staging]))));
  runQuietly(["chmod", "-R", "u=rwX,go=rX", staging]);
  const name = `rmq_${VERSION}_${architecture}.deb`;
  runQuietly([
    "dpkg-deb",
    "--root-owner-group",
    isFast ? "-Znone" : "-Zgzip",
    "--build",
    staging,
    join(out, name),
  ]);
  return name;
}

function control(architecture: string, installedKiB: number): string {
  return `Package: rmq
Version: ${VERSION}
Architecture: ${architecture}
Maintainer: The rmq authors
Installed-Size: ${installedKiB}
Depends: libc6 (>= 2.17), passwd
Section: net
Priority: optional
Description: name server and broker compatible with Apache RocketMQ
 One executable without a JVM, with systemd units. Installing it starts nothing.
`;
}
