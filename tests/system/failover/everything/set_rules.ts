// SPDX-License-Identifier: Apache-2.0
/** What is promised about the set: its tables, its users, its backups and its one master. */
import type { Facts, Finding } from "./facts.ts";

/** Changes of rights reach open connections within this time. */
const REVIEW_MS = 2000;

export function* checkSet(facts: Facts): Generator<Finding> {
  yield* checkOrders(facts);
  yield* checkEqualTables(facts);
  yield* checkRevocations(facts);
  yield* checkBackups(facts);
  for (const { what } of facts.all("stalled")) yield { rule: "stalled", text: what };
  for (const { verdict: { lost, outOfTurn, revoked } } of facts.all("verdict")) {
    if (lost > 0) yield { rule: "lost", text: `${lost} messages that were sent to every member` };
    if (outOfTurn > 0) {
      yield { rule: "two masters", text: `${outOfTurn} messages were acknowledged out of turn` };
    }
    if (revoked > 0) yield { rule: "two masters", text: `${revoked} messages were read and then replaced` };
  }
  for (const type of ["tables", "revoked", "restored", "verdict"] as const) {
    if (facts.all(type).length === 0) yield { rule: "untested", text: `the history has no ${type}` };
  }
}

/** A row has the value of its last order that was done, or of a later one whose outcome is unknown. */
function* checkOrders(facts: Facts): Generator<Finding> {
  for (const [row, orders] of Map.groupBy(facts.all("order"), ({ row }) => row)) {
    const reported = new Set<string>();
    for (const { members, atMs } of facts.all("tables")) {
      const earlier = orders.filter((order) => order.atMs <= atMs);
      const done = earlier.findLast(({ isDone }) => isDone);
      if (done === undefined) continue;
      const allowed = earlier.slice(earlier.indexOf(done)).map(({ value }) => value);
      for (const [member, rows] of Object.entries(members)) {
        const text = `${row} is ${rows[row] ?? "absent"} on ${member}, not ${done.value ?? "absent"}`;
        if (allowed.includes(rows[row] ?? null) || reported.has(text)) continue;
        reported.add(text);
        yield { rule: "order undone", text };
      }
    }
  }
}

function* checkEqualTables(facts: Facts): Generator<Finding> {
  for (const { members } of facts.all("tables").filter(({ isSteady }) => isSteady)) {
    const tables = Object.values(members);
    for (const row of new Set(tables.flatMap(Object.keys))) {
      if (tables.every((rows) => rows[row] === tables[0][row])) continue;
      const values = Object.entries(members).map(([member, rows]) => `${rows[row] ?? "absent"} on ${member}`);
      yield { rule: "tables differ", text: `${row} is ${values.join(", ")}` };
    }
  }
}

/** A member that is out of touch may serve until its lease ends, unless it restarts or is back in sync before. */
function* checkRevocations(facts: Facts): Generator<Finding> {
  const revocations = new Map(facts.all("revoked").map(({ user, atMs }) => [user, atMs]));
  for (const [way, probes] of Map.groupBy(facts.all("probe"), ({ way }) => way)) {
    const served = probes.filter(({ isServed }) => isServed);
    if (served.length === 0) yield { rule: "untested", text: `no user was served by ${way}` };
    for (const { user, member, startMs } of served) {
      const revokedMs = revocations.get(user) ?? Infinity;
      const ends = [...facts.all("settled"), ...facts.all("started").filter((one) => one.member === member)];
      const endsMs = ends.map(({ atMs }) => atMs).filter((ms) => ms > revokedMs);
      if (startMs <= Math.min(revokedMs + facts.plan.leaseMs + REVIEW_MS, ...endsMs)) continue;
      yield {
        rule: "revoked user served",
        text: `${member} served ${user} by ${way}, ${startMs - revokedMs} ms after the revocation`,
      };
    }
  }
}

/** The latest backup has what was acknowledged before a master's backup began, unless its log file is gone. */
function* checkBackups(facts: Facts): Generator<Finding> {
  for (const { topic, ids, atMs } of facts.all("restored")) {
    const backup = facts.all("backup").findLast((one) => one.isDone && one.isOfMaster && one.atMs <= atMs);
    if (backup === undefined) {
      yield { rule: "untested", text: "no master was backed up before the restore" };
      continue;
    }
    const restored = new Set(ids);
    const missing = facts.all("stored").filter((one) =>
      one.topic === topic && one.atMs < backup.startMs && one.id > (ids[0] ?? 0) && !restored.has(one.id)
    );
    if (missing.length === 0) continue;
    yield {
      rule: "backup lacks messages",
      text: `${missing.length} of ${topic}, from ${missing[0].id} on`,
    };
  }
}
