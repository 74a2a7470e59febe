// SPDX-License-Identifier: Apache-2.0

/** What people put between the items of a list. */
export const ITEM_SEPARATOR = /[;,；，、\s]/;

export function splitList(value: string, separator: string | RegExp): string[] {
  return value.split(separator).map((item) => item.trim()).filter((item) => item !== "");
}
