// SPDX-License-Identifier: Apache-2.0
/** Defects to plant in a flawless history, each with the one rule that must catch it. */
import assert from "node:assert/strict";
import { check } from "./checker.ts";
import type { Event, EventOf, Fact } from "./history.ts";
import { KEY_COUNT } from "./streams.ts";

type Plant = (events: Event[]) => void;

function find<T extends Fact["type"]>(
  events: Event[],
  type: T,
  fields: Partial<EventOf<T>> = {},
): EventOf<T> {
  const found = events.findLast((event) => event.type === type && matches(event, fields));
  assert.ok(found, `the history has no ${type} with ${JSON.stringify(fields)}`);
  return found as EventOf<T>;
}

function matches(event: Event, fields: object): boolean {
  return Object.entries(fields).every(([key, value]) => Reflect.get(event, key) === value);
}

function remove(events: Event[], fields: Partial<Event>): Event[] {
  const removed = events.filter((event) => matches(event, fields));
  for (const event of removed) events.splice(events.indexOf(event), 1);
  return removed;
}

function append(events: Event[], fact: Fact): void {
  events.push({ ...fact, atMs: events.at(-1)!.atMs + 1 });
}

type Copies = EventOf<"log">["copies"];

function editLogs(events: Event[], fields: Partial<EventOf<"log">>, edit: (copies: Copies) => Copies): void {
  for (const event of events) {
    if (event.type === "log" && matches(event, fields)) event.copies = edit(event.copies);
  }
}

const storeTwice = (topic: string): Plant => (events) =>
  editLogs(events, { topic }, (copies) => [...copies, [copies.at(-1)![0], copies.at(-1)![1] + 1]]);

/** Acknowledges every copy of a message, and then delivers it. */
const deliverAgain = (topic: string, group: string): Plant => (events) => {
  const { id } = find(events, "acked", { group });
  for (const _copy of find(events, "log", { topic }).copies.filter(([one]) => one === id)) {
    append(events, { type: "acked", group, id });
  }
  append(events, { type: "got", group, id });
};

export const DEFECTS: Record<string, [rule: string, plant: Plant]> = {
  "no member has an acknowledged message": ["lost", (events) => {
    const { id } = find(events, "stored", { topic: "Fifo" });
    editLogs(events, { topic: "Fifo" }, (copies) => copies.filter(([one]) => one !== id));
  }],
  "a group skips a message": ["lost", (events) => {
    remove(events, { group: "delayed-push", id: find(events, "stored", { topic: "Delayed" }).id });
  }],
  "a dead letter is dropped": ["lost", (events) => {
    remove(events, { group: "poison-dead", id: find(events, "stored", { topic: "Poison" }).id });
  }],
  "a retained message is an old one": ["lost", (events) => {
    const retained = find(events, "retained");
    retained.ids = retained.ids.map((id) => id - KEY_COUNT);
  }],
  "one member has another log": ["logs differ", (events) => {
    editLogs(events, { topic: "Timed", member: "broker-3" }, (copies) => [...copies, copies[0]]);
  }],
  "a rolled back message is delivered": ["cancelled", (events) => {
    append(events, {
      type: "got",
      group: "halves-push",
      id: find(events, "cancelled", { topic: "Halves" }).id,
    });
  }],
  "a timed message comes early": ["early", (events) => {
    const { id, atMs } = find(events, "got", { group: "timed-simple" });
    find(events, "send", { topic: "Timed", id }).dueMs = atMs + 1;
  }],
  "a message comes from nowhere": ["never sent", (events) => {
    append(events, { type: "got", group: "plain-push", id: 1e9 });
  }],
  "gRPC repeats an acknowledged message": ["repeated after its ack", deliverAgain("Plain", "plain-simple")],
  "JMS repeats a committed message": ["repeated after its ack", deliverAgain("Jobs", "JMS_Jobs")],
  "a repeated send is stored": ["duplicate", storeTwice("Plain")],
  "a QoS 2 message is stored twice": ["duplicate", storeTwice("Meters")],
  "a JMS transaction moves a message twice": ["duplicate", (events) => {
    const { copies } = find(events, "log", { topic: "Jobs" });
    editLogs(events, { topic: "JobsDone" }, (moved) => [...moved, copies[0]]);
  }],
  "a message overtakes one of its key": ["out of order", (events) => {
    events.push(...remove(events, { group: "ordered-orderly", id: 1 }));
  }],
  "a revoked user is served": ["revoked user served", (events) => {
    const { user } = find(events, "revoked");
    append(events, { type: "settled" });
    append(events, { ...find(events, "probe"), user, isServed: true, startMs: events.at(-1)!.atMs + 1 });
  }],
  "a disabled user is back on all members": ["order undone", (events) => {
    const { row } = find(events, "order", { value: "enable", isDone: true });
    remove(events, { row });
    events.push({ type: "order", row, value: "disable", startMs: 0, atMs: 0, isDone: true });
    const tables = find(events, "tables");
    tables.members = Object.fromEntries(
      Object.entries(tables.members).map(([member, rows]) => [member, { ...rows, [row]: "enable" }]),
    );
  }],
  "one member has a group of its own": ["tables differ", (events) => {
    const tables = find(events, "tables");
    tables.members = {
      ...tables.members,
      "broker-2": { ...tables.members["broker-2"], "group extra": "{}" },
    };
  }],
  "a shorter log becomes the latest backup": ["backup lacks messages", (events) => {
    const restored = find(events, "restored");
    restored.ids = restored.ids.slice(0, 1);
  }],
  "a deposed master acknowledges": ["two masters", (events) => {
    const event = find(events, "verdict");
    event.verdict = { ...event.verdict, outOfTurn: 1 };
  }],
  "a sender never succeeds": [
    "untested",
    (events) => void remove(events, { type: "stored", topic: "Urgent" }),
  ],
};

/** The rules that `events` break once the defect is in them. */
export function rulesBrokenBy(plant: Plant, events: readonly Event[]): string[] {
  const planted = structuredClone(events) as Event[];
  plant(planted);
  return [...new Set(check(planted).map(({ rule }) => rule))];
}
