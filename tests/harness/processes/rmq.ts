// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq` as a child process: the executable that RMQ_EXECUTABLE names, or else the sources under the runtime that runs
 * the tests.
 */
import { connect } from "node:net";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { Child, PATIENCE_MS } from "./child.ts";
import { RUNTIME } from "../runtime.ts";

const main = fileURLToPath(new URL("../../../src/main.ts", import.meta.url));

/** Starts `rmq` with these arguments, and waits for nothing. */
export function spawnRmq(args: readonly string[], name: string): Child {
  const [command, ...first] = rmqCommand();
  return new Child(command, [...first, ...args], { name });
}

/** Starts `rmq` with these arguments and waits until it accepts connections at `port`. */
export async function startRmq(
  args: readonly string[],
  options: { name: string; port: number },
): Promise<Child> {
  const child = spawnRmq(args, options.name);
  const deadline = Date.now() + PATIENCE_MS;
  while (!await accepts(options.port)) {
    if (!child.isRunning) {
      throw new Error(`${options.name} ended (${await child.ended}) at its start\n${child.tail()}`);
    }
    if (Date.now() > deadline) {
      await child.kill();
      throw new Error(
        `${options.name} does not listen at ${options.port} after ${PATIENCE_MS} ms\n${child.tail()}`,
      );
    }
    await new Promise((resolve) => setTimeout(resolve, 25));
  }
  return child;
}

export function rmqCommand(): string[] {
  const executable = process.env.RMQ_EXECUTABLE;
  if (executable) return [executable];
  return [...RUNTIME, main];
}

function accepts(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1");
    socket.once("connect", () => (socket.destroy(), resolve(true)));
    socket.once("error", () => (socket.destroy(), resolve(false)));
  });
}
