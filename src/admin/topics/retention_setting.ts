// SPDX-License-Identifier: Apache-2.0
/** How commands and the console set and show the retention of a topic, or of a group's dead letters. */
import { UsageError } from "../../base/usage_error.ts";
import { reserveTimeOf, RETENTION_FORMS, retentionText } from "../../protocol/retention.ts";

export const DEFAULT_RETENTION = "default";

/** The attribute's value for what was typed. @throws UsageError */
export function requireRetention(option: string, text: string): string {
  const value = text === DEFAULT_RETENTION ? "-1" : reserveTimeOf(text);
  if (value !== undefined) return value;
  throw new UsageError(`${option} takes ${DEFAULT_RETENTION} or ${RETENTION_FORMS}, not ${text}.`);
}

/** Each different value of the brokers. */
export function retentionsText(
  configs: readonly (readonly [unknown, { readonly attributes: ReadonlyMap<string, string> }])[],
  attribute: string,
): string {
  const texts = configs.map(([, { attributes }]) =>
    retentionText(attributes.get(attribute)) ?? DEFAULT_RETENTION
  );
  return [...new Set(texts)].join(", ");
}
