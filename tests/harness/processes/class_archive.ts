// SPDX-License-Identifier: Apache-2.0
/**
 * Class data sharing, which halves the start of a JVM. The first JVMs of a program list the classes that they
 * load, and later ones map an archive of those. A JVM ignores an archive that does not fit it.
 */
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { runToEnd } from "./child.ts";

/** An archive costs as much as it saves in this many starts. */
const LISTS_PER_ARCHIVE = 5;

/**
 * The options for a JVM whose class path starts with `classPath`.
 * @param directory keeps the lists and the archive of one program on that class path
 */
export async function classSharingOptions(classPath: string, directory: string): Promise<string[]> {
  const archive = join(directory, "classes.jsa");
  const lists = join(directory, "lists");
  if (!existsSync(archive)) {
    await mkdir(lists, { recursive: true });
    const names = await readdir(lists);
    if (names.length < LISTS_PER_ARCHIVE) return [`-XX:DumpLoadedClassList=${join(lists, randomUUID())}`];
    // Only one test file gets the lock. If it fails, all do without an archive.
    await mkdir(join(directory, "lock"))
      .then(() => makeArchive(classPath, names.map((name) => join(lists, name)), archive))
      .catch(() => {});
  }
  return existsSync(archive) ? [`-XX:SharedArchiveFile=${archive}`, "-Xlog:disable"] : [];
}

async function makeArchive(classPath: string, lists: readonly string[], archive: string): Promise<void> {
  const texts = await Promise.all(lists.map((list) => readFile(list, "utf8")));
  // The last line of a running JVM may be incomplete, and newer JDKs number the classes of each list.
  const lines = texts.flatMap((text) => text.replace(/ id: \d+$/gm, "").split("\n").slice(0, -1));
  await writeFile(`${archive}.list`, [...new Set(lines), ""].join("\n"));
  await runToEnd("java", [
    ...["-Xshare:dump", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xlog:disable", "-cp", classPath],
    ...[`-XX:SharedClassListFile=${archive}.list`, `-XX:SharedArchiveFile=${archive}.new`],
  ], { name: "java" });
  await rename(`${archive}.new`, archive);
}
