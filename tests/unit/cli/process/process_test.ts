// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { RUN_ARGS } from "../../../harness/runtime.ts";

const path = (name: string) => fileURLToPath(new URL(name, import.meta.url));

/** Runs a source file as a process; `onOutput` sees all that it has printed so far. */
function runSource(source: string, args: string[], onOutput: (out: string, pid: number) => void = () => {}) {
  return new Promise<{ status: number | null; out: string; err: string }>((resolve, reject) => {
    const child = spawn(process.execPath, [...RUN_ARGS, source, ...args], {
      stdio: ["ignore", "pipe", "pipe"],
    });
    let [out, err] = ["", ""];
    child.stderr.on("data", (chunk) => err += chunk);
    child.stdout.on("data", (chunk) => {
      out += chunk;
      onOutput(out, child.pid!);
    });
    child.on("error", reject);
    child.on("close", (status) => resolve({ status, out, err }));
  });
}

test("the first signal asks for the end, and a later one doesn't wait for it", async () => {
  let sent = 0;
  const { status, out } = await runSource(path("stubborn.ts"), [], (out, pid) => {
    // The first signal comes twice, like a ctrl-c that the parent forwards.
    const wanted = out.includes("still here") ? 3 : out.includes("ready") ? 2 : 0;
    while (sent < wanted) process.kill(pid, (["SIGTERM", "SIGINT", "SIGINT"] as const)[sent++]);
  });
  assert.equal(out, "ready\nasked\nstill here\n");
  assert.equal(status, 1);
});

test("the program writes everything before it ends, and tells its status", async () => {
  const main = path("../../../../src/main.ts");
  const printed = await runSource(main, ["broker", "-p", "--set", "storePathRootDir=/nowhere"]);
  assert.equal(printed.status, 0, printed.err);
  assert.match(printed.out, /^maxDelayTime=40$/m);
  const refused = await runSource(main, [
    "broker",
    "--set",
    "brokerRole=SLAVE",
    "--set",
    "storePathRootDir=/nowhere",
  ]);
  assert.deepEqual([refused.status, refused.out], [1, ""]);
  assert.match(refused.err, /^--set: brokerRole=SLAVE is rejected: [^\n]*\n$/);
});

for (
  const [fault, name] of Object.entries({
    exception: "an uncaught exception is logged and stops the broker in order",
    rejection: "an unhandled rejection is logged and stops the broker in order",
    worker: "an uncaught exception in a worker is logged and stops its broker in order",
    hang: "a broker that does not stop after an uncaught exception exits anyway",
    invariant: "a broken invariant ends the broker like a crash, even if the error is caught",
  })
) {
  test(name, { timeout: 60_000 }, async () => {
    const store = mkdtempSync(join(tmpdir(), "rmq-uncaught-"));
    try {
      const keys = ["bindAddress=127.0.0.1", "brokerIP1=127.0.0.1", "listenPort=0", "haListenPort=0"];
      const sets = [...keys, `storePathRootDir=${store}`].flatMap((pair) => ["--set", pair]);
      const { status, err } = await runSource(path("failing.ts"), [
        fault,
        "broker",
        "--log-dir",
        store,
        ...sets,
      ]);
      assert.equal(status, 1, err);
      assert.match(
        readFileSync(join(store, "broker.log"), "utf8"),
        /unexpected error: \w*Error: .*planted fault/,
      );
      assert.equal(existsSync(join(store, "abort")), fault === "hang" || fault === "invariant");
    } finally {
      rmSync(store, { recursive: true });
    }
  });
}
