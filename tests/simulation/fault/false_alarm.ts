// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { logged } from "../../harness/logged.ts";

/**
 * Opens an undamaged store, which must not report lost queue entries: a false alarm scans the whole log.
 */
export async function openedWithoutAlarm<T>(open: () => Promise<T>): Promise<T> {
  let opened: T;
  const errors = await logged(async () => {
    opened = await open();
  }, "error");
  const alarm = errors.find((error) => /that were durable/.test(error));
  assert.equal(alarm, undefined);
  return opened!;
}
