// SPDX-License-Identifier: Apache-2.0
/** What changes to topics and to groups have in common. */
import { type Answers, type Broker, type BrokerChoice, brokerNames } from "./cluster.ts";

/** A planned change on one broker. */
export interface ConfigChange<C> {
  readonly broker: Broker;
  /** Undefined if the topic or group is new on this broker. */
  readonly before: C | undefined;
  readonly after: C;
}

export interface CreateChoice extends BrokerChoice {
  /** Overwrite an existing topic or group. */
  readonly replace?: boolean;
}

/** Attribute changes as requests carry them. */
export function attributeChanges(
  set: Iterable<readonly [string, string]> = [],
  deleted: readonly string[] = [],
): Map<string, string> {
  const changes = new Map([...set].map(([name, value]) => [`+${name}`, value]));
  for (const name of deleted) changes.set(`-${name}`, "");
  return changes;
}

/** @throws Error if any broker has a configuration */
export function requireNew(kind: "topic" | "group", name: string, configs: Answers<Broker, unknown>): void {
  const names = brokerNames(configs.filter(([, config]) => config !== undefined));
  if (names.length === 0) return;
  throw new Error(
    `${name} already exists on ${names.join(",")}. Use \`rmq ${kind} update\`, or pass --replace.`,
  );
}

/** The attributes that a broker has once it has accepted such changes. */
export function changedAttributes(
  before: ReadonlyMap<string, string> | undefined,
  changes: ReadonlyMap<string, string>,
): Map<string, string> {
  const attributes = new Map(before);
  for (const [signed, value] of changes) {
    if (signed.startsWith("+")) attributes.set(signed.slice(1), value);
    else attributes.delete(signed.slice(1));
  }
  return attributes;
}
