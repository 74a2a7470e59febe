// SPDX-License-Identifier: Apache-2.0
/** The text in which servers report their configuration and accept changes. */

/** `key=value` lines. Values are taken as they are: brokers do not escape them. */
export function parseSettings(text: string): Map<string, string> {
  const settings = new Map<string, string>();
  for (const line of text.split("\n")) {
    const equals = line.indexOf("=");
    if (equals > 0) settings.set(line.slice(0, equals), line.slice(equals + 1));
  }
  return settings;
}

/** Java properties text. */
export function settingsText(changes: ReadonlyMap<string, string>): string {
  return [...changes].map(([key, value]) => `${key}=${escapeValue(value)}\n`).join("");
}

/** Escapes a value for `java.util.Properties`. */
function escapeValue(value: string): string {
  return value.replaceAll("\\", "\\\\").replace(/^ /, "\\ ").replace(/[^\x20-\x7e]/g, (char) => {
    return `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}
