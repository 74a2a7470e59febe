// SPDX-License-Identifier: Apache-2.0
/**
 * What servers without clients do in a minute of simulated time. Wake-ups and requests are most of what an idle
 * cluster costs, so a new periodic task shares the existing wake-ups (`Clock.every`), and a new poll needs a reason.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { simulateIdleMinute } from "./cluster/child.ts";
import type { IdleCounts } from "./cluster/idle.ts";

const PATIENT = { timeout: 600_000 };

function assertAtMost(counts: IdleCounts, limits: { wakeUps: number; requests: number; rewrites: number }) {
  const requests = Object.values(counts.requests).reduce((sum, count) => sum + count, 0);
  const isWithin = counts.wakeUps <= limits.wakeUps && requests <= limits.requests &&
    counts.rewrites <= limits.rewrites;
  assert.ok(counts.wakeUps > 0 && isWithin, `${JSON.stringify(counts)} exceeds ${JSON.stringify(limits)}`);
}

test("an idle name server and an idle broker mostly sleep", PATIENT, async () => {
  const { namesrv, a1 } = await simulateIdleMinute();
  assertAtMost(namesrv, { wakeUps: 20, requests: 15, rewrites: 0 });
  assertAtMost(a1, { wakeUps: 170, requests: 0, rewrites: 0 });
});

test("an idle controlled set wakes only to detect failures and to copy", PATIENT, async () => {
  const { controller1, a1, a2 } = await simulateIdleMinute("controlled sets", "access control", "catalog");
  const [slave, master] = [a1, a2].sort((a, b) =>
    Object.keys(a.requests).length - Object.keys(b.requests).length
  );
  // Two ticks a second, and two heartbeats a second from each member.
  assertAtMost(controller1, { wakeUps: 130, requests: 270, rewrites: 0 });
  // A member renews `standing.json` six times a minute.
  assertAtMost(slave, { wakeUps: 160, requests: 0, rewrites: 6 });
  assertAtMost(master, { wakeUps: 350, requests: 120, rewrites: 6 });
});
