// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { LoggedProperties } from "../../../../src/store/log/plain_entry.ts";
import { fields, recordBytes } from "../parts.ts";

const PLACE = { queueOffset: 3, physicalOffset: 1000, storeTimestampMs: 5 };
const RECORD = recordBytes(
  { ...fields("body"), properties: "TAGS\u0001a\u0002colour\u0001red\u0002" },
  PLACE,
);

/** A log that holds one record, as long as it is there. */
function logOf(record: Uint8Array) {
  return {
    copies: 0,
    isThere: true,
    copy(target: Buffer, at: number, offset: number, bytes: number): boolean {
      this.copies++;
      assert.deepEqual([offset, bytes], [PLACE.physicalOffset, RECORD.length]);
      if (this.isThere) target.set(record, at);
      return this.isThere;
    },
  };
}

test("properties are read lazily, once", () => {
  const log = logOf(RECORD);
  const properties = new LoggedProperties(log, PLACE.physicalOffset, RECORD.length);
  assert.equal(log.copies, 0);
  assert.deepEqual([properties.get("colour"), properties.get("TAGS"), properties.size], ["red", "a", 2]);
  assert.equal(log.copies, 1);
});

test("looking up INNER_NUM needs no read", () => {
  const log = logOf(RECORD);
  const properties = new LoggedProperties(log, PLACE.physicalOffset, RECORD.length);
  assert.equal(properties.has("INNER_NUM"), false);
  assert.equal(log.copies, 0);
});

test("an unreadable record is not mistaken for one without properties", () => {
  const log = logOf(RECORD);
  log.isThere = false;
  const properties = new LoggedProperties(log, PLACE.physicalOffset, RECORD.length);
  assert.throws(() => properties.get("colour"), /offset 1000/);
  log.isThere = true;
  assert.equal(properties.get("colour"), "red", "later it may be there again");
  const damaged = new LoggedProperties(logOf(new Uint8Array(RECORD.length)), 1000, RECORD.length);
  assert.throws(() => damaged.has("colour"), /offset 1000/);
});
