// SPDX-License-Identifier: Apache-2.0
/** Where an answer to another master's read ends. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MAX_RECORD_BYTES } from "../../../../src/mqtt/cluster/questions.ts";
import { ReadBatch } from "../../../../src/mqtt/cluster/read_batch.ts";
import { requireFrame } from "../../../../src/protocol/message/records.ts";
import { logged } from "../../../harness/logged.ts";
import { ListedLog, MAPPING, recordAt, type Stored } from "./parts.ts";

const RETAINED = { properties: { mqttRetain: "true" } };

function newBatch() {
  const broker = { store: new ListedLog(), deletedTopics: { ends: new Map() } };
  const batch = new ReadBatch(broker as never, MAPPING, { ignored: [], unreadable: [] } as never, undefined);
  /** @param totalBytes the size that the record claims @returns whether the answer is complete */
  const visit = (stored: Stored, totalBytes?: number) => {
    const bytes = recordAt(0, stored);
    batch.visit(bytes, { ...requireFrame(bytes, 0), totalBytes: totalBytes ?? bytes.length }, 0);
    return batch.isComplete;
  };
  return { batch, visit };
}

test("an answer may end with any wanted record but a retained message, whose row follows", () => {
  const { visit } = newBatch();
  const unwanted = { topic: "expired" };
  assert.deepEqual([unwanted, {}, RETAINED, unwanted, RETAINED, {}].map((stored) => visit(stored)), [
    false,
    true,
    false,
    true,
    false,
    true,
  ]);
});

test("retained messages end an answer once they fill a third of a frame", () => {
  const { visit } = newBatch();
  assert.deepEqual([visit(RETAINED, Math.ceil(MAX_RECORD_BYTES / 3) - 1), visit(RETAINED, 1)], [false, true]);
});

test("a record that would not fit the frame is left out with a warning", async () => {
  const { batch, visit } = newBatch();
  const warnings = await logged(async () => {
    for (const totalBytes of [MAX_RECORD_BYTES - 200, 201, 200]) visit({}, totalBytes);
  });
  assert.deepEqual([batch.records.length, warnings.length], [2, 1]);
});
