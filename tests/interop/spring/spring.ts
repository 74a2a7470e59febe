// SPDX-License-Identifier: Apache-2.0
/** Compiles and starts Spring Boot programs, with the libraries of an example. */
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { fetchJars, QUICK } from "../../harness/processes/apache.ts";
import { Child, runToEnd } from "../../harness/processes/child.ts";

/** The versions are in each example's `pom.xml`. Count this up when they change, so that they are fetched again. */
const REVISION = "1";

export const pathOf = (example: string, path: string) =>
  fileURLToPath(new URL(`../../../examples/${example}/${path}`, import.meta.url));
export const jarsOf = (example: string) =>
  fetchJars(`${example}-${REVISION}`, pathOf(example, "pom.xml"), REVISION);

export interface SpringProgram {
  readonly example: string;
  readonly source: string;
  readonly mainClass: string;
  /** For its classes and logs. */
  readonly directory: string;
  /** Jars that take the place of the example's. */
  readonly preferredJars?: readonly string[];
}

export async function startSpring(
  { example, source, mainClass, directory, preferredJars = [] }: SpringProgram,
  ...args: string[]
) {
  const classes = join(directory, "classes");
  const jars = join(await jarsOf(example), "*");
  const compile = ["-parameters", "-proc:none", "-cp", jars, "-d", classes, source];
  await runToEnd("javac", [...QUICK.map((option) => `-J${option}`), ...compile], { name: "javac" });
  return new Child("java", [
    ...QUICK,
    "-XX:-UsePerfData",
    `-Duser.home=${directory}`,
    "-cp",
    [classes, pathOf(example, "src/main/resources"), ...preferredJars, jars].join(delimiter),
    mainClass,
    ...args,
  ], { name: example });
}
