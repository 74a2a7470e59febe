// SPDX-License-Identifier: Apache-2.0
import { readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { root } from "./tools.ts";

/** The licence texts of the npm packages in a bundle. @param metafile written by `bun build --metafile` */
export function bundledLicences(metafile: string): string {
  const inputs = Object.keys(JSON.parse(readFileSync(metafile, "utf8")).inputs);
  const packages = Map.groupBy(inputs.sort(), (path) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0]);
  return [...packages].flatMap(([directory, files]) =>
    directory ? licenceOf(resolve(root, directory), files) : []
  ).join("\n\n");
}

function licenceOf(directory: string, bundledFiles: readonly string[]): string {
  const read = (file: string) => readFileSync(join(directory, file), "utf8");
  const { name, version, license } = JSON.parse(read("package.json"));
  const texts = readdirSync(directory).filter((file) => /^(licen[cs]e|copying|notice)/i.test(file)).map(read);
  const text = texts.join("\n") || noticesIn(bundledFiles);
  if (!text && !license) throw new Error(`${name} states no licence, so it can't be distributed`);
  return `==== ${name} ${version}${license ? ` (${license})` : ""} ====\n\n${text}`;
}

/** A package without a licence file has its notices at the top of its sources. */
function noticesIn(files: readonly string[]): string {
  const notices = files.flatMap((file) =>
    /^\/\/ Copyright.*\n(\/\/.*\n)*/m.exec(readFileSync(resolve(root, file), "utf8"))?.[0] ?? []
  );
  return [...new Set(notices)].join("\n").replace(/^\/\/ ?/gm, "");
}
