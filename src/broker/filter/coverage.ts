// SPDX-License-Identifier: Apache-2.0
/** Relates the filters that several members of a group have for one topic. */
import { isTagExpression } from "../../protocol/bodies/subscription_data.ts";
import { Property } from "../../protocol/message/properties.ts";
import type { MessageFilter } from "../../store/types.ts";
import { implies } from "./sql/implication.ts";
import { type Parsed, parseExpression } from "./sql/parser.ts";
import type { Subscription } from "./subscription.ts";

const conditions = new WeakMap<Subscription, Parsed>();

/** Whether `wide` selects every message that `narrow` does, as far as their forms show it. */
export function covers(wide: Subscription, narrow: Subscription): boolean {
  if (!narrow.isValid || wide.text === narrow.text) return true;
  if (!wide.isValid) return false;
  if (wide.filter === undefined) return true;
  return narrow.filter !== undefined && implies(conditionOf(narrow), conditionOf(wide));
}

function conditionOf(subscription: Subscription): Parsed {
  const { expressionType, tagsSet, subString } = subscription;
  const parsed = conditions.get(subscription) ??
    (isTagExpression(expressionType) ? conditionOfTags(tagsSet) : parseExpression(subString));
  conditions.set(subscription, parsed);
  return parsed;
}

function conditionOfTags(tags: readonly string[]): Parsed {
  return {
    names: [Property.TAGS],
    condition: { kind: "in", slot: 0, words: new Set(tags), isNot: false, depth: 1 },
  };
}

/** A filter that passes at least what any of these valid subscriptions selects; undefined if it passes all. */
export function unionOf(subscriptions: readonly Subscription[]): MessageFilter | undefined {
  const filters = subscriptions.flatMap(({ filter }) => filter ?? []);
  if (filters.length < subscriptions.length) return undefined;
  const matchesEntry = (tagsCode: number) => filters.some((filter) => filter.matchesEntry(tagsCode));
  const conditions = filters.flatMap(({ properties }) => properties ?? []);
  if (conditions.length < filters.length) return { matchesEntry };
  return {
    matchesEntry,
    properties: {
      matches: (properties) => conditions.some((one) => one.matches(properties)),
      matchesBytes: (bytes, from, end) => conditions.some((one) => one.matchesBytes(bytes, from, end)),
    },
  };
}
