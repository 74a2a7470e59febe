// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { Rmq } from "./rmq.ts";
import { DEAD_ADDRESS } from "../../../harness/dead_address.ts";
import { RUN_ARGS } from "../../../harness/runtime.ts";

const main = fileURLToPath(new URL("../../../../src/main.ts", import.meta.url));

/** A server in a process of its own. */
interface Server {
  child: ChildProcess;
  ended: Promise<number | null>;
}

/** Starts a server and waits until it is ready. */
function start(...args: string[]): Promise<Server> {
  const child = spawn(process.execPath, [...RUN_ARGS, main, ...args], {
    env: { ...process.env, RMQ_LOG_DIR: "none" },
    stdio: ["ignore", "pipe", "pipe"],
  });
  const ended = new Promise<number | null>((resolve) => child.on("close", resolve));
  return new Promise((resolve, reject) => {
    let out = "";
    const see = (chunk: unknown) => {
      out += chunk;
      if (out.includes("boot success")) resolve({ child, ended });
    };
    child.stdout.on("data", see);
    child.stderr.on("data", see);
    void ended.then((status) => reject(new Error(`ended with ${status}: ${out}`)));
  });
}

describe("rmq shutdown", () => {
  const rmq = new Rmq(DEAD_ADDRESS);
  const children: ChildProcess[] = [];
  let directory: string;

  before(() => {
    directory = mkdtempSync(join(tmpdir(), "rmq-shutdown-"));
  });

  after(() => {
    for (const child of children) child.kill("SIGKILL");
    rmSync(directory, { recursive: true, force: true });
  });

  test("finds a broker by its store lock and waits for it to exit", async () => {
    const store = join(directory, "store");
    const file = join(directory, "broker.conf");
    writeFileSync(file, `storePathRootDir=${store}\nlistenPort=0\nbrokerIP1=127.0.0.1\n`);
    const { child, ended } = await start("broker", "-c", file);
    children.push(child);
    const pidFile = join(store, "rmq", "broker.pid");
    assert.equal(readFileSync(pidFile, "utf8"), `${child.pid}\n`);
    assert.equal(
      await rmq.ok("shutdown", "broker", "-c", file),
      `Stopped the broker (process ${child.pid}).\n`,
    );
    assert.equal(await ended, 0);
    assert.ok(!existsSync(pidFile));
    assert.ok(!existsSync(join(store, "abort")));
    assert.match(
      await rmq.fails("shutdown", "broker", "--store", store),
      /no broker is using the store .*Select one/,
    );
  });

  test("finds a name server by its KV file, and by port if there are several", async () => {
    const fileOf = (name: string) => {
      const path = join(directory, `${name}.conf`);
      writeFileSync(
        path,
        `listenPort=0\nbindAddress=127.0.0.1\nkvConfigPath=${join(directory, "names", "kv.json")}\n`,
      );
      return path;
    };
    const first = await start("namesrv", "-c", fileOf("one"));
    const second = await start("namesrv", "-c", fileOf("two"));
    children.push(first.child, second.child);
    const refused = await rmq.fails("shutdown", "namesrv", "-c", fileOf("one"));
    const [, ...ports] = /name servers are running on ports (\d+), (\d+); select one/.exec(
      refused,
    )!;
    for (const port of ports) {
      assert.match(
        await rmq.ok("shutdown", "namesrv", "-c", fileOf("one"), "--port", port),
        /^Stopped the name server \(process \d+\)\.\n$/,
      );
    }
    assert.deepEqual([await first.ended, await second.ended], [0, 0]);
    assert.match(
      await rmq.fails("shutdown", "namesrv", "-c", fileOf("one")),
      /no name server is using \S+kv\.json/,
    );
  });
});
