// SPDX-License-Identifier: Apache-2.0
/** The processor time that the cluster of `rmq cluster up --local` uses without clients. */
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { Child, runToEnd } from "../../harness/processes/child.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { rmqCommand } from "../../harness/processes/rmq.ts";
import { processCpuSeconds } from "../machine.ts";

const MINUTE_MS = 60_000;
const PORT_COUNT = 54;

/**
 * @param settleMs the runtime keeps compiling for minutes after the start
 * @returns seconds in a minute, by kind of server
 */
export async function idleSeconds(directory: string, settleMs: number): Promise<Map<string, number>> {
  const [program, ...first] = rmqCommand();
  const folder = join(directory, "idle");
  const options = { name: "cluster", env: { XDG_CONFIG_HOME: directory } };
  await runToEnd(
    program,
    [...first, "cluster", "init", folder, "--hosts", "10.0.0.1,10.0.0.2,10.0.0.3"],
    options,
  );
  const port = await freePort(Array.from({ length: PORT_COUNT }, (_, offset) => offset));
  const up = new Child(program, [...first, "cluster", "up", folder, "--local", "--port", `${port}`], options);
  const servers = [{ kind: "cluster up", pid: up.pid }];
  up.onLine((line) => {
    const [, kind, pid] = /^([a-z]+)\S* +\S+ +(\d+) /.exec(line) ?? [];
    if (pid !== undefined) servers.push({ kind, pid: Number(pid) });
  });
  try {
    await up.waitForLine(/The cluster is ready/);
    await delay(settleMs);
    const before = servers.map(({ pid }) => processCpuSeconds(pid));
    await delay(MINUTE_MS);
    const seconds = new Map<string, number>();
    for (const [index, { kind, pid }] of servers.entries()) {
      seconds.set(kind, (seconds.get(kind) ?? 0) + processCpuSeconds(pid) - before[index]);
    }
    return seconds;
  } finally {
    await up.stop();
  }
}
