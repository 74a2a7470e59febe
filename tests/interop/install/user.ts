// SPDX-License-Identifier: Apache-2.0
/** What a new user does with an installed `rmq`. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { Client } from "../../unit/amqp/world.ts";
import { TestClient } from "../../unit/grpc/client.ts";
import { notAllInterop, type Skip, testUnless } from "../../harness/skips.ts";
import { eventually } from "../../harness/until.ts";
import { Child } from "../../harness/processes/child.ts";
import { freePort } from "../../harness/processes/ports.ts";

const TIMEOUT_MS = 600_000;

/** Outside `RMQ_INTEROP=all`, or if one of the commands in `needs` fails, the test is skipped. */
export function installTest(name: string, needs: readonly string[], action: () => unknown): void {
  testUnless(notAllInterop ?? whyUnmet(needs))(
    name,
    { timeout: TIMEOUT_MS },
    async () => void await action(),
  );
}

function whyUnmet(needs: readonly string[]): Skip {
  const failed = needs.find((command) => spawnSync("sh", ["-c", command]).status !== 0);
  return failed && `\`${failed}\` fails`;
}

/** @returns the standard output @throws Error with all output, if the command fails */
export async function shell([command, ...args]: readonly string[], cwd: string): Promise<string> {
  const child = new Child(command, args, { name: command, cwd });
  const lines: string[] = [];
  child.onLine((line) => lines.push(line));
  assert.equal(await child.ended, "exit code 0", child.tail());
  return lines.join("\n");
}

const NO_CONSOLE = "--set=consolePort=0";

export const STANDALONE = [
  "standalone",
  NO_CONSOLE,
  "--namesrv-port=0",
  "--set=listenPort=0",
  "--set=bindAddress=127.0.0.1",
];

/** Runs `rmq standalone` during `action`, which gets the rows of the banner. Checks that it stops in order. */
export async function withStandalone(
  rmq: readonly string[],
  cwd: string,
  action: (row: (label: string) => string) => Promise<void>,
): Promise<void> {
  const args = [
    ...rmq.slice(1),
    ...STANDALONE.filter((arg) => arg !== NO_CONSOLE),
    `--set=consolePort=${await freePort()}`,
  ];
  const server = new Child(rmq[0], args, { name: "standalone", cwd });
  await server.waitForLine(/Ctrl-C/);
  try {
    await action((label) => new RegExp(`  ${label} +(\\S+)`).exec(server.tail())![1]);
  } finally {
    // npx does not pass signals on.
    process.kill(Number(readFileSync(join(cwd, "data/rmq/broker.pid"), "utf8")), "SIGINT");
    await server.ended;
  }
  assert.equal(await server.ended, "exit code 0", server.tail());
  assert.ok(!existsSync(join(cwd, "data/abort")));
  rmSync(join(cwd, "data"), { recursive: true });
}

/** The README's quick start, on free ports. */
export function quickStart(rmq: readonly string[], cwd: string, admin = rmq): Promise<void> {
  return withStandalone(rmq, cwd, async (row) => {
    const run = (...args: string[]) => shell([...admin, ...args, "-n", row("Name server")], cwd);
    const body = crypto.randomUUID().slice(0, 8);
    await run("topic", "create", "hello");
    await run("message", "send", "hello", body);
    const client = new TestClient(`http://${row("gRPC")}`);
    await client.send("hello", "over-grpc").finally(() => client.close());
    // AMQP runs in a worker thread, which every kind of installation must be able to start.
    const jms = new Client(new URL(row("JMS")).host, {});
    await jms.send("hello", { body: "over-amqp" }).finally(() => jms.drop());
    const tail = await run("message", "tail", "hello");
    assert.ok([body, "over-grpc", "over-amqp"].every((text) => tail.includes(text)), tail);
    const get = async (path: string) => await (await fetch(row("Console") + path)).text();
    await eventually(async () => (await get("/topics/hello")).includes(body));
    assert.match(await get(/src="([^"]+)"/.exec(await get("/"))![1]), /new EventSource/);
  });
}
