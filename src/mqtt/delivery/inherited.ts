// SPDX-License-Identifier: Apache-2.0
/**
 * A session that comes from another master brings its backlog along, as copies in this log. An *inherited*
 * subscription reads them. It is stored like any other, under its filter with a suffix that no client can write and no
 * topic matches. It is served before the subscription that it belongs to, and ends with its last message.
 */

const MARK = "\x03";

/** @param text may be inherited itself */
export function inheritedText(text: string, listId: string): string {
  return text + MARK + listId;
}

export function isInherited(text: string): boolean {
  return text.includes(MARK);
}

/** The filter as the client wrote it. */
export function clientTextOf(text: string): string {
  const end = text.indexOf(MARK);
  return end < 0 ? text : text.slice(0, end);
}

/** How often the messages have moved. Those that have moved more often are older. */
export function moveCountOf(text: string): number {
  return isInherited(text) ? text.split(MARK).length - 1 : 0;
}
