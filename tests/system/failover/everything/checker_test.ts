// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { check, report } from "./checker.ts";
import { DEFECTS, rulesBrokenBy } from "./defects.ts";
import type { Event, Fact } from "./history.ts";
import { DEDUP_WINDOW_MS, STREAMS } from "./streams.ts";

const MEMBERS = ["broker-1", "broker-2", "broker-3"];
const IDS = [1, 2, 3, 4, 5, 6, 7, 8];
const LEASE_MS = 30_000;
const PROBE = { type: "probe", user: "guest", member: "broker-2", way: "a pull", isServed: true } as const;

/** A history without a flaw, one event per millisecond. */
function flawless(): Event[] {
  const events: Event[] = [];
  const add = (fact: Fact) => events.push({ ...fact, atMs: events.length });
  add({ type: "plan", streams: STREAMS, leaseMs: LEASE_MS });
  for (const member of MEMBERS) add({ type: "started", member, build: "current" });
  add({ type: "elected", member: "broker-1", epoch: 1, sinceMs: events.length });
  add({ type: "order", row: "user guest status", value: "enable", startMs: events.length, isDone: true });
  add({ ...PROBE, startMs: events.length });
  for (const { topic, source, groups } of STREAMS) {
    add({ type: "window", topic, windowMs: DEDUP_WINDOW_MS });
    const copies = IDS.map((id) => [id, events.length] as const);
    for (const id of IDS) {
      if (source === undefined) add({ type: "send", topic, id }), add({ type: "stored", topic, id });
      for (const { name: group } of groups) {
        add({ type: "got", group, id }), add({ type: "acked", group, id });
      }
    }
    add({ type: "send", topic, id: 9 });
    add({ type: "cancelled", topic, id: 9 });
    for (const member of MEMBERS) add({ type: "log", member, topic, copies });
  }
  add({ type: "retained", topic: "Meters", ids: IDS.slice(4) });
  add({ type: "backup", member: "broker-1", startMs: events.length, isDone: true, isOfMaster: true });
  add({ type: "restored", topic: "Ordered", ids: IDS.slice(2) });
  const members = Object.fromEntries(MEMBERS.map((member) => [member, { "user guest status": "enable" }]));
  add({ type: "tables", members, isSteady: true });
  add({ type: "verdict", verdict: { acknowledged: 10, lost: 0, outOfTurn: 0, revoked: 0 } });
  add({ type: "revoked", user: "guest" });
  return events;
}

const rulesOf = (events: Event[]) => rulesBrokenBy(() => {}, events);

test("a flawless history passes", () => {
  assert.deepEqual(check(flawless()), []);
  assert.equal(report(flawless(), () => {}), true);
});

for (const [name, [rule, plant]] of Object.entries(DEFECTS)) {
  test(`the checker notices when ${name}`, () => assert.deepEqual(rulesBrokenBy(plant, flawless()), [rule]));
}

test("a report names the broken rule and an example", () => {
  const lines: string[] = [];
  const events = flawless().filter((event) =>
    !("group" in event && event.group === "fifo-push" && event.id === 8)
  );
  assert.equal(report(events, (line) => lines.push(line)), false);
  assert.deepEqual(lines.slice(1), ["lost: 1", "  fifo-push never got 8", "1 findings"]);
});

test("a send may be stored again once its window has passed", () => {
  for (const [laterMs, rules] of [[DEDUP_WINDOW_MS - 1, ["duplicate"]], [DEDUP_WINDOW_MS, []]] as const) {
    const events = flawless().map((event): Event =>
      event.type === "log" && event.topic === "Plain"
        ? { ...event, copies: [...event.copies, [1, event.copies[0][1] + laterMs]] }
        : event
    );
    assert.deepEqual(rulesOf(events), rules);
  }
});

test("a member may serve a revoked user during its lease, but not after it or after a restart", () => {
  const events = flawless();
  const { atMs } = events.at(-1)!;
  const served = (afterMs: number): Event => ({ ...PROBE, startMs: atMs + afterMs, atMs: atMs + afterMs });
  const start: Event = { type: "started", member: PROBE.member, build: "current", atMs: atMs + 1 };
  assert.deepEqual(rulesOf([...events, served(LEASE_MS)]), []);
  assert.deepEqual(rulesOf([...events, served(LEASE_MS + 3000)]), ["revoked user served"]);
  assert.deepEqual(rulesOf([...events, start, served(2)]), ["revoked user served"]);
});

test("an order that failed may or may not have had its effect", () => {
  const withOrder = (isDone: boolean): Event[] => [
    ...flawless(),
    { type: "order", row: "user guest status", value: null, startMs: 10, atMs: 10, isDone },
  ];
  assert.deepEqual(rulesOf(withOrder(false)), []);
  assert.deepEqual(rulesOf(withOrder(true)), ["order undone"]);
});
