// SPDX-License-Identifier: Apache-2.0

/** Returns a function that starts `pass`. All calls during one pass share the next, so passes never pile up. */
export function coalesced(pass: () => Promise<unknown>): () => void {
  let isDue = false;
  let isRunning = false;
  async function runWhileDue(): Promise<void> {
    isRunning = true;
    try {
      while (isDue) {
        isDue = false;
        await pass();
      }
    } finally {
      isRunning = false;
    }
  }
  return () => {
    isDue = true;
    if (!isRunning) void runWhileDue();
  };
}
