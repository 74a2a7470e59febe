// SPDX-License-Identifier: Apache-2.0
/** Apache Qpid JMS, in its releases for `javax.jms` and `jakarta.jms`. */
import { readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { fetchJars, QUICK } from "../../harness/processes/apache.ts";
import { Child } from "../../harness/processes/child.ts";

export const QPID_VERSIONS = { jakarta: "2.10.0", javax: "1.16.0" } as const;
export type Api = keyof typeof QPID_VERSIONS;

const POM = fileURLToPath(new URL("pom.xml", import.meta.url));

export function fetchQpid(api: Api): Promise<string> {
  return fetchJars(`qpid-jms-${QPID_VERSIONS[api]}`, POM, QPID_VERSIONS[api]);
}

/** Runs a source file that is written for `jakarta.jms`. @param directory takes the copy that is run */
export async function startQpid(api: Api, source: URL, directory: string, ...args: string[]): Promise<Child> {
  const copy = join(directory, basename(source.pathname));
  writeFileSync(copy, readFileSync(source, "utf8").replaceAll("jakarta.jms", `${api}.jms`));
  const options = [
    ...QUICK,
    "-XX:-UsePerfData",
    "-Xmx512m",
    "-Dfile.encoding=UTF-8",
  ];
  return new Child("java", [...options, "-cp", join(await fetchQpid(api), "*"), copy, ...args], {
    name: `qpid-${api}`,
  });
}
