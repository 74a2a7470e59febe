// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { withTimer } from "../../../../src/broker/schedule/timer_request.ts";
import { draft } from "../../../harness/store.ts";

const RULES = {
  timersEnabled: true,
  timerPrecisionMs: 1000,
  timerMaxDelayMs: 9000,
  timerSlotMaxMessages: 100,
};

test("the fuller a slot, the more messages are rejected", () => {
  const message = draft("T", "a", { propertyMap: new Map([["TIMER_DELAY_SEC", "5"]]) });
  const [none, few, many, all] = [100, 110, 190, 200].map((count) => {
    let rejected = 0;
    for (let i = 0; i < 200; i++) {
      try {
        withTimer(message, 0, RULES, () => count);
      } catch {
        rejected++;
      }
    }
    return rejected;
  });
  assert.deepEqual([none, all], [0, 200]);
  assert.ok(few < 100 && many > 100, `${few}, ${many}`);
});
