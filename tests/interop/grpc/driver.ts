// SPDX-License-Identifier: Apache-2.0
/**
 * An official gRPC client in a child process. Commands are lines, answered by `ok ID RESULT` or `error ID TEXT`:
 *
 *     ID send TOPIC BODY KIND VALUE    ID push TOPIC GROUP    ID simple TOPIC GROUP COUNT
 *
 * `ID settle TOPIC GROUP INVISIBLE_MS` never ends. It receives and acknowledges in turn, whatever fails, and prints
 * `acked GROUP BODY` for each acknowledgement that the server confirms.
 *
 * Consumers print each delivery. They fail on the body `bad`, and take N ms for `sleepN`. The producer
 * commits an open transaction of its declared topic if the body is `orphan`. For lite topics, there are also:
 *
 *     ID lite PARENT GROUP push|simple    ID subscribe GROUP CHILD    ID subscribed GROUP
 */
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { ROOT } from "../../unit/grpc/world.ts";
import { until } from "../../harness/until.ts";
import { classPath, fetchJars, QUICK } from "../../harness/processes/apache.ts";
import { Child, PATIENCE_MS, runToEnd } from "../../harness/processes/child.ts";

const JAVA_VERSION = "5.0.8";
const NODE_VERSION = "1.0.8";
const here = fileURLToPath(new URL(".", import.meta.url));
const prefix = join(here, "../../../node_modules/.cache", `rocketmq-client-nodejs-${NODE_VERSION}`);
export const NODE_MODULES = join(prefix, "node_modules");

export type StartDriver = (home: string, endpoint: string, ...declaredTopic: string[]) => Driver;

export async function installNode(): Promise<StartDriver> {
  if (!existsSync(join(prefix, "package-lock.json"))) {
    const options = ["--prefix", prefix, "--ignore-scripts", "--no-audit", "--prefer-offline"];
    await runToEnd("npm", ["install", ...options, `rocketmq-client-nodejs@${NODE_VERSION}`], { name: "npm" });
  }
  return (home, endpoint, ...topic) =>
    new Driver(startNode(home, join(here, "driver.cjs"), endpoint, ROOT.accessKey, ROOT.secretKey, ...topic));
}

/** Runs Node.js where it finds the client. @param HOME takes the client's logs */
export function startNode(HOME: string, ...args: string[]): Child {
  const env = { HOME, NODE_PATH: NODE_MODULES, no_grpc_proxy: "127.0.0.1" };
  return new Child("node", args, { name: "node", cwd: prefix, env });
}

export async function installJava(
  version = JAVA_VERSION,
  program = "Driver.java",
  ...moreJars: string[]
): Promise<StartDriver> {
  const jars = await fetchJars(`client-java-${version}`, join(here, "pom.xml"), version);
  return (home, endpoint, ...topic) =>
    new Driver(
      new Child("java", [
        ...[...QUICK, "-XX:-UsePerfData", "-Drocketmq.log.level=WARN"],
        ...[
          "-Dfile.encoding=UTF-8",
          "-Dstdout.encoding=UTF-8",
          `-Duser.home=${home}`,
          `-Djava.io.tmpdir=${home}`,
        ],
        ...[
          "-cp",
          [join(jars, "*"), ...moreJars].join(delimiter),
          join(here, program),
          endpoint,
          ROOT.accessKey,
          ROOT.secretKey,
          ...topic,
        ],
      ], { name: "java" }),
    );
}

/** Takes no commands: its arguments after the endpoint are a topic, a group and the time that a message takes. */
export function installJavaPush(): Promise<StartDriver> {
  return installJava(JAVA_VERSION, "PushSettle.java");
}

/** Runs many consumers, also of the remoting client. Each command names its own endpoint. */
export function installJavaMembers(): Promise<StartDriver> {
  return installJava(JAVA_VERSION, "Members.java", classPath("5.5.0"));
}

export async function installRust(): Promise<StartDriver> {
  const target = join(prefix, "../rust-driver");
  const build = ["build", "--locked", "--quiet", "--target-dir", target];
  await runToEnd("cargo", build, { name: "cargo", cwd: join(here, "rust") });
  const program = join(target, "debug/driver");
  return (_home, endpoint, ...topic) =>
    new Driver(new Child(program, [endpoint, ROOT.accessKey, ROOT.secretKey, ...topic], { name: "rust" }));
}

export interface Delivery {
  readonly group: string;
  readonly body: string;
  readonly attempt: number;
  readonly id: string;
  /** `tag/keys/property`. */
  readonly labels: string;
}

export class Driver {
  readonly #deliveries: Delivery[] = [];
  #lastId = 0;

  constructor(readonly child: Child) {
    child.onLine((line) => {
      const [word, group, body, attempt, id, labels] = line.split(" ");
      if (word === "got") this.#deliveries.push({ group, body, attempt: Number(attempt), id, labels });
    });
  }

  async run(...words: (string | number)[]): Promise<string> {
    const id = ++this.#lastId;
    this.child.write(`${id} ${words.join(" ")}\n`);
    const line = await this.child.waitForLine(new RegExp(`^(ok|error) ${id} `));
    if (line.startsWith("error")) throw new Error(`${words.join(" ")}: ${line}`);
    return line.split(" ")[2];
  }

  /** @returns the message id */
  send(topic: string, body: string, kind = "normal", value: string | number = "-"): Promise<string> {
    return this.run("send", topic, body, kind, value);
  }

  of(group: string): Delivery[] {
    return this.#deliveries.filter((one) => one.group === group);
  }

  /** Waits for these bodies. @returns all deliveries to the group */
  async received(group: string, ...bodies: string[]): Promise<Delivery[]> {
    const all = () => this.of(group);
    let seenCount = -1;
    await until(() => {
      if (seenCount === this.#deliveries.length) return false;
      seenCount = this.#deliveries.length;
      return new Set(all().map(({ body }) => body)).isSupersetOf(new Set(bodies));
    }, PATIENCE_MS).catch(() => {
      throw new Error(`${group} did not receive all of ${bodies.slice(0, 10)}\n${this.child.tail()}`);
    });
    return all();
  }
}
