// SPDX-License-Identifier: Apache-2.0
/** What is promised about the messages of one stream. */
import { isDeepStrictEqual } from "node:util";
import type { Facts, Finding } from "./facts.ts";
import { type Group, KEY_COUNT, type Stream } from "./streams.ts";

export function* checkStream(facts: Facts, stream: Stream): Generator<Finding> {
  yield* checkLogs(facts, stream);
  yield* checkDuplicates(facts, stream);
  yield* checkMoves(facts, stream);
  yield* checkRetained(facts, stream);
  for (const group of stream.groups.filter(({ failsAlways }) => !failsAlways)) {
    yield* checkDeliveries(facts, stream, group);
    yield* checkAcks(facts, stream, group);
    if (group.isOrdered) yield* checkOrder(facts, group);
  }
}

function* checkLogs(facts: Facts, { topic, source }: Stream): Generator<Finding> {
  const stored = facts.idsOf("stored", source ?? topic);
  const logs = facts.logsOf(topic);
  if (stored.length === 0) yield { rule: "untested", text: `no message of ${topic} was acknowledged` };
  if (logs.length === 0) yield { rule: "untested", text: `${topic} was not read in the end` };
  for (const { member, copies } of logs) {
    const ids = new Set(copies.map(([id]) => id));
    for (const id of stored.filter((id) => !ids.has(id))) {
      yield { rule: "lost", text: `${member} lacks ${topic} ${id}` };
    }
    for (const id of facts.idsOf("cancelled", topic).filter((id) => ids.has(id))) {
      yield { rule: "cancelled", text: `${member} has ${topic} ${id}` };
    }
    if (!isDeepStrictEqual(copies, logs[0].copies)) {
      yield { rule: "logs differ", text: `${topic} on ${member} and ${logs[0].member}` };
    }
  }
}

function* checkDuplicates(facts: Facts, { topic, storedOnceBy }: Stream): Generator<Finding> {
  const window = storedOnceBy === "session"
    ? { atMs: 0, windowMs: Infinity }
    : facts.all("window").find((window) => window.topic === topic);
  if (storedOnceBy === undefined) return;
  if (window === undefined) return yield { rule: "untested", text: `${topic} never got its dedup.window` };
  for (const [id, times] of facts.copiesOf(topic)) {
    times.sort((a, b) => a - b);
    for (const [index, againMs] of times.slice(1).entries()) {
      const firstMs = times[index];
      if (firstMs < window.atMs || againMs - firstMs >= window.windowMs) continue;
      yield {
        rule: "duplicate",
        text: `${topic} ${id} was stored again after ${againMs - firstMs} ms`,
      };
    }
  }
}

function* checkMoves(facts: Facts, { topic, source }: Stream): Generator<Finding> {
  if (source === undefined) return;
  const sources = facts.copiesOf(source);
  for (const [id, { length }] of facts.copiesOf(topic)) {
    if (length <= (sources.get(id)?.length ?? 0)) continue;
    yield { rule: "duplicate", text: `${source} ${id} was moved ${length} times` };
  }
}

function* checkRetained(facts: Facts, { topic }: Stream): Generator<Finding> {
  const latest = new Map(facts.idsOf("stored", topic).map((id) => [id % KEY_COUNT, id]));
  for (const { ids } of facts.all("retained").filter((retained) => retained.topic === topic)) {
    for (const id of latest.values().filter((id) => !ids.includes(id))) {
      yield { rule: "lost", text: `${topic} ${id} is not retained` };
    }
  }
}

function* checkDeliveries(facts: Facts, stream: Stream, group: Group): Generator<Finding> {
  const missing = new Set(facts.idsOf("stored", stream.source ?? stream.topic));
  const cancelled = new Set(facts.idsOf("cancelled", stream.topic));
  for (const { type, id, atMs } of facts.deliveriesTo(group)) {
    if (type !== "got") continue;
    missing.delete(id);
    const send = facts.sendOf(stream, id);
    const text = `${group.name} got ${id}`;
    if (send === undefined) yield { rule: "never sent", text };
    if (cancelled.has(id)) yield { rule: "cancelled", text };
    const earlyMs = (send?.dueMs ?? 0) - atMs;
    if (earlyMs > 0) yield { rule: "early", text: `${text} ${earlyMs} ms before its time` };
  }
  for (const id of missing) yield { rule: "lost", text: `${group.name} never got ${id}` };
}

/** A message that is stored several times may come until each copy is acknowledged. */
function* checkAcks(facts: Facts, stream: Stream, group: Group): Generator<Finding> {
  const copies = facts.copiesOf(stream.topic);
  const ackCounts = new Map<number, number>();
  for (const { type, id, atMs } of facts.deliveriesTo(group)) {
    const ackCount = ackCounts.get(id) ?? 0;
    if (type === "acked") ackCounts.set(id, ackCount + 1);
    else if (ackCount >= (copies.get(id)?.length ?? Infinity)) {
      yield {
        rule: "repeated after its ack",
        text: `${group.name} got ${id} again at ${new Date(atMs).toISOString()}`,
      };
    }
  }
}

/** Repeats may come late, so only the first delivery of a message counts. */
function* checkOrder(facts: Facts, group: Group): Generator<Finding> {
  const latest = new Map<number, number>();
  for (const id of new Set(facts.deliveriesTo(group).map(({ id }) => id))) {
    const laterId = latest.get(id % KEY_COUNT) ?? 0;
    if (id < laterId) yield { rule: "out of order", text: `${group.name} got ${id} after ${laterId}` };
    else latest.set(id % KEY_COUNT, id);
  }
}
