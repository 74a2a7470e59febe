// SPDX-License-Identifier: Apache-2.0
/**
 * The real Apache RocketMQ from its release jars: its servers and any class of its class path, as child processes.
 *
 * The jars are fetched once with Maven and kept in `${APACHE_ROCKETMQ_CACHE:-$HOME/.cache/apache-rocketmq}/VERSION`; a
 * directory is whole when it holds `.complete`.
 */
import { createHash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { mkdir, mkdtemp, rename, rm, writeFile } from "node:fs/promises";
import { homedir } from "node:os";
import { delimiter, join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { Child, runToEnd } from "./child.ts";
import { classSharingOptions } from "./class_archive.ts";

export type ApacheVersion = "5.5.0" | "5.4.0" | "4.9.7";

const POM = fileURLToPath(new URL("../../interop/pom.xml", import.meta.url));
const cache = process.env.APACHE_ROCKETMQ_CACHE ?? join(homedir(), ".cache", "apache-rocketmq");
const compiled = fileURLToPath(new URL("../../../node_modules/.cache/java-classes", import.meta.url));

/** The fixed target keeps cached classes usable after a change of JDK. */
const JAVAC_OPTIONS = ["-source", "17", "-target", "17", "-nowarn", "-encoding", "UTF-8", "-proc:none"];

/** Fast startup: most of these JVMs live for seconds. */
export const QUICK = [
  "-XX:+UseSerialGC",
  "-XX:TieredStopAtLevel=1",
  "-XX:+UnlockDiagnosticVMOptions",
  "-XX:-BytecodeVerificationRemote",
];
const SMALL = ["-Xms256m", "-Xmx512m", "-XX:MaxDirectMemorySize=512m", ...QUICK];

/** Apache's idle threads poll up to 1,000 times a second. Linux may wake these 10 ms late, and so less often. */
const DROWSY_JAVA = existsSync("/proc/self/timerslack_ns")
  ? ["sh", "-c", 'echo 10000000 >/proc/self/timerslack_ns; exec java "$@"', "java"]
  : ["java"];

/** A killed JVM would leave its performance data file behind. */
const NO_TRACES = "-XX:-UsePerfData";

/** What Apache's start scripts open to its store and to Netty. */
const OPENS = [
  "--add-exports=java.base/jdk.internal.ref=ALL-UNNAMED",
  "--add-exports=java.base/sun.nio.ch=ALL-UNNAMED",
  "--add-opens=java.base/java.nio=ALL-UNNAMED",
  "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
];

/** Why tests against this version cannot run here, or undefined when they can. Fetches the jars when they are missing. */
export async function apacheMissing(version: ApacheVersion): Promise<string | undefined> {
  for (const tool of ["java", "javac", ...(isFetched(version) ? [] : ["mvn"])]) {
    if (!isOnPath(tool)) return `${tool} is not installed`;
  }
  try {
    await fetchJars(version, POM, version);
    return undefined;
  } catch (error) {
    const reason = (error as Error).message.split("\n").slice(0, 2).join(" ");
    return `the jars of Apache RocketMQ ${version} cannot be fetched: ${reason}`;
  }
}

export function classPath(version: ApacheVersion): string {
  return join(cache, version, "*");
}

/** Starts a Java class; `home` takes what Apache writes beside its store: logs, client offsets, generated settings. */
export async function startJava(
  version: ApacheVersion,
  mainClass: string,
  args: readonly string[],
  options: {
    name: string;
    home: string;
    classes?: string;
    /** Jars that take precedence over those of the release. */
    jars?: string;
    systemProperties?: Record<string, string>;
    /** JVM options that replace the defaults for short-lived processes. */
    jvm?: readonly string[];
  },
): Promise<Child> {
  await writeHome(options.home);
  const path = [options.jars, classPath(version), options.classes].filter(Boolean).join(delimiter);
  const jvm = options.jvm ??
    [...SMALL, ...await classSharingOptions(classPath(version), join(compiled, `${version}-${mainClass}`))];
  const properties = {
    // Test data is Unicode, regardless of the machine's locale.
    "file.encoding": "UTF-8",
    "stdout.encoding": "UTF-8",
    "user.home": options.home,
    "java.io.tmpdir": options.home, // native libraries and keys that a killed JVM leaves behind
    "rmq.logback.configurationFile": join(options.home, "conf", "quiet.xml"),
    // With TLS, servers spend seconds generating keys at startup.
    "tls.server.mode": "disabled",
    "rocketmq.client.logRoot": join(options.home, "logs"),
    ...options.systemProperties,
  };
  const defines = Object.entries(properties).map(([key, value]) => `-D${key}=${value}`);
  const [command, ...prefix] = options.jvm === undefined ? DROWSY_JAVA : ["java"];
  return new Child(
    command,
    [...prefix, ...jvm, NO_TRACES, ...OPENS, ...defines, "-cp", path, mainClass, ...args],
    {
      name: options.name,
      // Some tools write to their working directory.
      cwd: options.home,
      env: { ROCKETMQ_HOME: options.home },
    },
  );
}

/**
 * Compiles Java files against a version's class path. The result is cached under a hash of the sources.
 * @param jars more of the class path
 * @returns the directory of the classes
 */
export async function compileJava(
  version: ApacheVersion,
  files: readonly string[],
  jars?: string,
): Promise<string> {
  const hash = createHash("sha256");
  for (const file of files.toSorted()) hash.update(readFileSync(file));
  const target = join(compiled, `${version}-${hash.digest("hex").slice(0, 16)}`);
  if (existsSync(target)) return target;
  await mkdir(compiled, { recursive: true });
  const directory = await mkdtemp(`${target}-`);
  try {
    const jvm = [...SMALL, NO_TRACES].map((option) => `-J${option}`);
    const path = [jars, classPath(version)].filter(Boolean).join(delimiter);
    const args = [...jvm, ...JAVAC_OPTIONS, "-d", directory, "-cp", path, ...files];
    await runToEnd("javac", args, { name: "javac" });
    await rename(directory, target).catch((error) => {
      if (!existsSync(target)) throw error; // otherwise another test file finished first
    });
    return target;
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/** Starts Apache's name server and waits for its boot line. */
export async function startApacheNameServer(
  version: ApacheVersion,
  file: string,
  home: string,
): Promise<Child> {
  const options = { name: `apache-${version}-namesrv`, home };
  const child = await startJava(version, "org.apache.rocketmq.namesrv.NamesrvStartup", ["-c", file], options);
  return await booted(child, /The Name Server boot success/);
}

/** A main class in place of Apache's `BrokerStartup`. */
export interface Launcher {
  readonly mainClass: string;
  readonly classes: string;
}

/** Starts Apache's broker and waits for its boot line. */
export async function startApacheBroker(
  version: ApacheVersion,
  file: string,
  home: string,
  systemProperties = {},
  launcher?: Launcher,
): Promise<Child> {
  const options = { name: `apache-${version}-broker`, home, systemProperties, classes: launcher?.classes };
  const mainClass = launcher?.mainClass ?? "org.apache.rocketmq.broker.BrokerStartup";
  const child = await startJava(version, mainClass, ["-c", file], options);
  return await booted(child, /^The broker\[.*boot success/);
}

async function booted(child: Child, line: RegExp): Promise<Child> {
  try {
    await child.waitForLine(line);
    return child;
  } catch (error) {
    await child.kill(); // the caller has no handle to it
    throw error;
  }
}

function isFetched(name: string): boolean {
  return existsSync(join(cache, name, ".complete"));
}

/** Fetches the dependencies of a POM into the cache, once. @returns their directory */
export async function fetchJars(name: string, pom: string, version: string): Promise<string> {
  const target = join(cache, name);
  if (isFetched(name)) return target;
  await mkdir(cache, { recursive: true });
  const directory = await mkdtemp(join(cache, `${name}-`));
  try {
    const goal = ["dependency:copy-dependencies", `-DoutputDirectory=${directory}`];
    const args = ["-q", "-B", "-f", pom, `-Drocketmq.version=${version}`, ...goal];
    await runToEnd("mvn", args, {
      name: "mvn",
      env: { MAVEN_OPTS: `${QUICK.join(" ")} ${process.env.MAVEN_OPTS ?? ""}` },
    });
    await writeFile(join(directory, ".complete"), "");
    if (isFetched(name)) return target; // another test file was quicker
    await rm(target, { recursive: true, force: true });
    await rename(directory, target);
    return target;
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

function isOnPath(tool: string): boolean {
  return (process.env.PATH ?? "").split(delimiter).some((directory) => existsSync(join(directory, tool)));
}

/** A 4.x server ends at once without its logback files; 5.x fills the standard output without one. */
async function writeHome(home: string): Promise<void> {
  await mkdir(join(home, "conf"), { recursive: true });
  await mkdir(join(home, "logs"), { recursive: true });
  await writeFile(join(home, "conf", "quiet.xml"), `<configuration><root level="OFF"/></configuration>`);
  for (const role of ["namesrv", "broker", "tools"]) {
    const file = join(home, "logs", `${role}.log`);
    const text =
      `<configuration><appender name="F" class="ch.qos.logback.core.FileAppender"><file>${file}</file>
<encoder><pattern>%d{HH:mm:ss.SSS} %p %logger{0} - %m%n</pattern></encoder></appender>
<root level="WARN"><appender-ref ref="F"/></root></configuration>`;
    await writeFile(join(home, "conf", `logback_${role}.xml`), text);
  }
}
