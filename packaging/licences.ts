// SPDX-License-Identifier: Apache-2.0
import { readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { root } from "./tools.ts";

/** The licence texts of the npm packages in a bundle. @param metafile written by `bun build --metafile` */
export function bundledLicences(metafile: string): string {
  const inputs = Object.keys(JSON.parse(readFileSync(metafile, "utf8")).inputs);
  const packages = inputs.flatMap((path) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []);
  return [...new Set(packages)].sort().map((directory) => licenceOf(resolve(root, directory))).join("\n\n");
}

function licenceOf(directory: string): string {
  const read = (file: string) => readFileSync(join(directory, file), "utf8");
  const { name, version, license } = JSON.parse(read("package.json"));
  const texts = readdirSync(directory).filter((file) => /^(licen[cs]e|copying|notice)/i.test(file)).map(read);
  if (texts.length === 0 && !license) {
    throw new Error(`${name} states no licence, so it can't be distributed`);
  }
  const text = texts.join("\n") ||
    `The package has no licence file; see https://spdx.org/licenses/${license}\n`;
  return `==== ${name} ${version}${license ? ` (${license})` : ""} ====\n\n${text}`;
}
