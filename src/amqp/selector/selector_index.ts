// SPDX-License-Identifier: Apache-2.0
/** Finds the few selectors that can match a message, so that its cost does not grow with a topic's subscribers. */
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { type Token, tokensOf } from "./lexer.ts";
import { asNumber, asText } from "./operators.ts";
import { valueOf } from "./selector.ts";

/** Numbers of all types are compared as doubles, which can only find too many. */
type Key = string | number;

/** A selector matches only if the header or property has one of these values. */
export interface Requirement {
  readonly name: string;
  readonly keys: readonly Key[];
}

/** The first `name = value` or `name IN (…)` that the rest is joined to with AND. @param selector must be valid */
export function requirementOf(selector: string): Requirement | undefined {
  const terms: Token[][] = [[]];
  let depth = 0;
  for (const token of tokensOf(selector).slice(0, -1)) {
    depth += Number(token.kind === "(") - Number(token.kind === ")");
    if (depth === 0 && token.kind === "OR") return undefined;
    if (depth === 0 && token.kind === "AND") terms.push([]);
    else terms.at(-1)!.push(token);
  }
  return terms.map(requirementOfTerm).find((one) => one !== undefined);
}

function requirementOfTerm(term: readonly Token[]): Requirement | undefined {
  const shape = term.map(({ kind }) => kind).join(" ");
  if (shape !== "name = literal" && !shape.startsWith("name IN (")) return undefined;
  const values = term.filter(({ kind }) => kind === "literal").map(({ value }) => value);
  if (values.some((value) => typeof value === "boolean")) return undefined;
  return {
    name: term[0].value as string,
    keys: [...new Set(values.map((value) => typeof value === "string" ? value : Number(value)))],
  };
}

export class SelectorIndex<Owner> {
  readonly #others = new Set<Owner>();
  readonly #byName = new Map<string, Map<Key, Set<Owner>>>();

  add(owner: Owner, requirement: Requirement | undefined): void {
    if (requirement === undefined) return void this.#others.add(owner);
    const byKey = this.#byName.get(requirement.name) ?? new Map<Key, Set<Owner>>();
    this.#byName.set(requirement.name, byKey);
    for (const key of requirement.keys) byKey.set(key, (byKey.get(key) ?? new Set<Owner>()).add(owner));
  }

  remove(owner: Owner, requirement: Requirement | undefined): void {
    if (requirement === undefined) return void this.#others.delete(owner);
    const byKey = this.#byName.get(requirement.name);
    for (const key of requirement.keys) {
      const owners = byKey?.get(key);
      if (owners?.delete(owner) && owners.size === 0) byKey!.delete(key);
    }
    if (byKey?.size === 0) this.#byName.delete(requirement.name);
  }

  /** Includes every owner whose selector matches any of the messages. */
  candidatesFor(messages: readonly ReceivedMessage[]): Set<Owner> {
    const found = new Set(messages.length === 0 ? [] : this.#others);
    for (const message of messages) {
      for (const [name, byKey] of this.#byName) {
        const value = valueOf(message, message.reconsumeTimes, name);
        const [text, number] = [asText(value), asNumber(value)];
        if (typeof text === "string") byKey.get(text)?.forEach((owner) => found.add(owner));
        if (number !== null) byKey.get(Number(number))?.forEach((owner) => found.add(owner));
      }
    }
    return found;
  }
}
