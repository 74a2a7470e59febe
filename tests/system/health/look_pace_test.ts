// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemClock } from "../../../src/base/loop/system_clock.ts";
import { GroupWatch, type GroupWatchOptions } from "../../../src/broker/health/group_watch.ts";

test("one slow look does not leave the tools with old findings; several make it look less often", async () => {
  let [nowMs, lookMs, lookCount] = [0, 0, 0];
  const watch = new GroupWatch({
    clock: { ...systemClock, monotonicMs: () => nowMs },
    groups: { table: { groups: new Map([["billing", { attributes: new Map() }]]) } },
    clients: { consumerGroup() {}, skipped: { of() {} } },
    topics: new Map(),
    offsets: {
      topicsOf() {
        nowMs += lookMs;
        lookCount++;
        return [];
      },
    },
    diagnostics: { decisions: { update() {} }, stalls: { forgetUnseen() {} }, protocols: new Map() },
    settings: () => ({ groupStallMs: 1000 }),
    retentionMs: () => Infinity,
    isCopy: () => false,
    statistics: { outcomes: { throttlings: new Map() }, deliveriesOf() {} },
    topicWatch: { steps: () => [] },
    keptWatch: { steps: () => [] },
    proxyWatch: { look: () => [] },
  } as unknown as GroupWatchOptions);
  const counts = [];
  for (lookMs of [1, 20_000, 1, 20_000, 20_000, 1]) {
    await watch.refresh();
    counts.push(lookCount);
  }
  await watch.stop();
  assert.deepEqual(counts, [1, 2, 3, 4, 5, 5]);
});
