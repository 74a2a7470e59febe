// SPDX-License-Identifier: Apache-2.0
import { nextTurn } from "../../src/base/loop/slices.ts";

/** Starts background jobs that take turns and never finish. @returns a function that stops them */
export function endlessWorks(count: number): () => void {
  let isOver = false;
  const work = async () => {
    while (!isOver) await nextTurn();
  };
  for (let i = 0; i < count; i++) void work();
  return () => isOver = true;
}
