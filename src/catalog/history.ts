// SPDX-License-Identifier: Apache-2.0
/**
 * The stamps that a catalog has had. A copy may only be replaced by a catalog whose history includes the copy's
 * stamp. A home that was restored, emptied or uncleanly elected fails that test, however high its counter is.
 * The one exception is a catalog that an operator has recovered since: it `supersedes` the copy.
 */
import { randomBytes } from "node:crypto";
import type { Stamp } from "../protocol/bodies/catalog.ts";

const MAX_TERMS = 200;

export interface History {
  /** The term in which the catalog was founded. */
  readonly id: string;
  /** The set that may make the next change. */
  readonly home: string;
  /** The set that has handed the catalog over, until `home` begins a term. */
  readonly formerHome?: string;
  /** The last stamp of each term. The current one comes last. */
  readonly terms: readonly Stamp[];
  /** The highest counter of the terms that were dropped for lack of room. */
  readonly forgottenCounter: number;
  /** When the catalog was last recovered. Later than every recovery that a server knew of then, whatever the clocks say. */
  readonly recoveredAtMs?: number | undefined;
}

/** The catalog that a copy belongs to, and the last recovery that it has seen. */
export type Lineage = Pick<History, "id" | "recoveredAtMs">;

export function stampOf({ terms }: History): Stamp {
  return terms.at(-1)!;
}

export function isSameStamp(a: Stamp, b: Stamp | undefined): boolean {
  return a.term === b?.term && a.counter === b.counter;
}

export function includes(history: History | undefined, { term, counter }: Stamp): boolean {
  if (history === undefined) return false;
  return counter <= history.forgottenCounter ||
    history.terms.some((last) => last.term === term && last.counter >= counter);
}

/** Whether `history` comes from a recovery that the copy has missed. */
export function supersedes(history: Lineage | undefined, copy: Lineage | undefined): boolean {
  if (history === undefined || history.id !== copy?.id) return false;
  return (history.recoveredAtMs ?? 0) > (copy.recoveredAtMs ?? 0);
}

/** Like `includes`, but ignores the terms in which `copy` did not change, such as that of a restarted home. */
export function includesChanges(history: History | undefined, copy: History): boolean {
  let highest = copy.forgottenCounter;
  for (const last of copy.terms) {
    const isUnchanged = last.counter === highest + 1;
    if (!isUnchanged && !includes(history, last)) return false;
    highest = Math.max(highest, last.counter);
  }
  return true;
}

/** The history after one more change. */
export function advanced(history: History): History {
  const { term, counter } = stampOf(history);
  return { ...history, terms: history.terms.with(-1, { term, counter: counter + 1 }) };
}

/** @param superseded stamps from other histories, whose copies the new term may replace */
export function withNewTerm(
  history: History | undefined,
  home: string,
  superseded: readonly Stamp[] = [],
): History {
  const past = [...history?.terms ?? [], ...superseded.filter((stamp) => !includes(history, stamp))];
  const counter = Math.max(0, ...past.map((stamp) => stamp.counter)) + 1;
  const term = randomBytes(8).toString("hex");
  const terms = [...past, { term, counter }];
  const forgotten = terms.splice(0, Math.max(0, terms.length - MAX_TERMS));
  const forgottenCounter = Math.max(history?.forgottenCounter ?? 0, ...forgotten.map((one) => one.counter));
  return { id: history?.id ?? term, home, terms, forgottenCounter, recoveredAtMs: history?.recoveredAtMs };
}
