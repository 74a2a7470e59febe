// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageReader } from "../../../../src/broker/schedule/message_reader.ts";
import { PlaceWatch } from "../../../../src/broker/state/unreadable_places.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";

const PLACE = { physicalOffset: 4096, messageBytes: 200 };

let clock: ManualClock;

function readerThatFails(code: string): MessageReader {
  clock = new ManualClock();
  return new MessageReader({
    fetchMessage() {
      throw Object.assign(new Error(code), { code });
    },
  }, new PlaceWatch(clock, () => {}));
}

test("a message that stays unreadable for a minute is skipped", () => {
  const reader = readerThatFails("EIO");
  for (let i = 0; i < 60; i++, clock.advance(1000)) assert.throws(() => reader.read(PLACE), { code: "EIO" });
  assert.equal(reader.read(PLACE), undefined);
});

test("a message is never skipped because too many files are open", () => {
  const reader = readerThatFails("EMFILE");
  for (let i = 0; i < 600; i++, clock.advance(1000)) {
    assert.throws(() => reader.read(PLACE), { code: "EMFILE" });
  }
});
