// SPDX-License-Identifier: Apache-2.0
/** Decides how many jobs run at a time. */
import { cpus } from "node:os";
import { setTimeout } from "node:timers/promises";
import { CORES, type Job } from "./plan.ts";

const SAMPLE_MS = 500;
/** With this much idle, one more job runs. */
const SPARE_CORES = 0.5;

/**
 * Starts the jobs in order, each as soon as its estimate fits on the cores. While they leave the machine idle,
 * because they wait for timeouts or downloads, one job that only computes runs ahead of its turn.
 */
export async function schedule(
  jobs: readonly Job[],
  cores: number,
  run: (job: Job) => Promise<void>,
  idleCores?: () => Promise<number>,
): Promise<void> {
  const waiting = new Set(jobs);
  const running = new Map<Job, Promise<unknown>>();
  const load = (next: Job) => [...running.keys(), next].reduce((sum, job) => sum + CORES[job.kind], 0);

  async function runInOrder(): Promise<void> {
    for (const job of waiting) {
      waiting.delete(job);
      while (running.size > 0 && load(job) > cores) await Promise.race(running.values());
      running.set(job, run(job).finally(() => running.delete(job)));
    }
    await Promise.all(running.values());
  }

  async function fillGaps(): Promise<void> {
    while (idleCores !== undefined && waiting.size > 0) {
      if (await idleCores() < SPARE_CORES) continue;
      // A simulation keeps its core for minutes, which a whole cluster can't spare.
      const hasCluster = [...running.keys()].some(({ kind }) => kind === "cluster");
      const job = [...waiting].find(({ kind }) => kind === "unit" || kind === "simulation" && !hasCluster);
      if (job === undefined) continue;
      waiting.delete(job);
      await run(job);
    }
  }

  await Promise.all([runInOrder(), fillGaps()]);
}

export async function measureIdleCores(): Promise<number> {
  const idleMs = () => cpus().reduce((sum, { times }) => sum + times.idle, 0);
  const beforeMs = idleMs();
  await setTimeout(SAMPLE_MS);
  return (idleMs() - beforeMs) / SAMPLE_MS;
}
