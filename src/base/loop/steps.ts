// SPDX-License-Identifier: Apache-2.0
/** Jobs that yield wherever they may pause. A short one never yields. */
import { nextTurn } from "./slices.ts";

const JOBS_PER_TURN = 16;

export type Steps<T = void> = Generator<void, T>;

/** Runs a job without a pause. */
export function allSteps<T>(steps: Steps<T>): T {
  for (;;) {
    const { done, value } = steps.next();
    if (done) return value;
  }
}

/** Runs one step in each turn, the first at once. */
export async function stepByStep<T>(steps: Steps<T>): Promise<T> {
  for (;; await nextTurn()) {
    const { done, value } = steps.next();
    if (done) return value;
  }
}

/** Runs jobs one after the other, a step in each turn. A job that finds the queue empty begins at once. */
export class StepQueue {
  readonly #jobs: Steps[] = [];
  #isStopped = false;

  /** @param job must not throw */
  add(job: Steps): void {
    if (this.#isStopped) allSteps(job);
    else if (this.#jobs.push(job) === 1) this.#step();
  }

  /** Like `finish`, and later jobs don't pause either. */
  stop(): void {
    this.#isStopped = true;
    this.finish();
  }

  /** Completes all jobs without a pause. */
  finish(): void {
    for (const job of this.#jobs.splice(0)) allSteps(job);
  }

  #step(): void {
    for (let count = 0; count < JOBS_PER_TURN && this.#jobs[0]?.next().done; count++) this.#jobs.shift();
    if (this.#jobs.length > 0) void nextTurn().then(() => this.#step());
  }
}
