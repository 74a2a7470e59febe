// SPDX-License-Identifier: Apache-2.0
/** Reads a history and says which promises were broken. */
import { Facts, type Finding } from "./facts.ts";
import type { Event } from "./history.ts";
import { checkStream } from "./message_rules.ts";
import { checkSet } from "./set_rules.ts";

const EXAMPLE_COUNT = 8;

export function check(events: readonly Event[]): Finding[] {
  const facts = new Facts(events);
  return [...facts.plan.streams.flatMap((stream) => [...checkStream(facts, stream)]), ...checkSet(facts)];
}

/** Prints what happened and what the checker finds. @returns whether every promise was kept */
export function report(events: readonly Event[], print: (line: string) => void): boolean {
  const facts = new Facts(events);
  const findings = check(events);
  const counts = {
    "minutes": Math.round((events.at(-1)!.atMs - facts.plan.atMs) / 60_000),
    "faults": facts.all("fault").length,
    "epochs": facts.all("elected").at(-1)?.epoch ?? 0,
    "acknowledged sends": facts.all("stored").length,
    "cancelled sends": facts.all("cancelled").length,
    "deliveries": facts.all("got").length,
    "confirmed acks": facts.all("acked").length,
    "orders done": facts.all("order").filter(({ isDone }) => isDone).length,
    "revoked users": facts.all("revoked").length,
    "probes": facts.all("probe").length,
    "backups": facts.all("backup").filter(({ isDone }) => isDone).length,
    "restores": facts.all("restored").length,
  };
  print(Object.entries(counts).map(([name, count]) => `${count} ${name}`).join(", "));
  for (const [rule, list] of Map.groupBy(findings, ({ rule }) => rule)) {
    print(`${rule}: ${list.length}`);
    for (const { text } of list.slice(0, EXAMPLE_COUNT)) print(`  ${text}`);
  }
  print(findings.length === 0 ? "every promise was kept" : `${findings.length} findings`);
  return findings.length === 0;
}
