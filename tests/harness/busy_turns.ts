// SPDX-License-Identifier: Apache-2.0
/** Makes the servers in this process defer all bulk input, as they do while other clients keep them busy. */
import { clearImmediate, setImmediate } from "node:timers";
import { mustDeferInput } from "../../src/base/loop/bulk_input.ts";
import { systemClock } from "../../src/base/loop/system_clock.ts";

const BULK = new Uint8Array(1 << 20);
const LONG_AGO = { ...systemClock, monotonicMs: () => -Infinity };

export function busyTurns(): Disposable {
  let next: NodeJS.Immediate;
  const useUpTurn = () => {
    mustDeferInput(BULK, LONG_AGO);
    next = setImmediate(useUpTurn);
  };
  useUpTurn();
  return { [Symbol.dispose]: () => clearImmediate(next) };
}
