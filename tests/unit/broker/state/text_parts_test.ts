// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { slicedJson } from "../../../../src/broker/state/text_parts.ts";
import { stringifyJson } from "../../../../src/protocol/java_json.ts";
import { endlessWorks } from "../../../harness/endless_works.ts";
import { SlowClock } from "../../../harness/slow_clock.ts";

const table = new Map(
  Array.from({ length: 2000 }, (_, i) => [`tópic ${i}`, { perm: 6, queues: "x".repeat(50) }]),
);

/** Encodes the table. @returns its bytes and the number of yields */
async function encode(): Promise<{ bytes: Buffer; turnCount: number }> {
  let turnCount = 0;
  let isEncoding = true;
  const turn = () => {
    turnCount++;
    if (isEncoding) setImmediate(turn);
  };
  setImmediate(turn);
  const body = await slicedJson(new SlowClock(), { table });
  isEncoding = false;
  assert.ok(body.length > 1);
  return { bytes: Buffer.concat(body), turnCount };
}

test("a large table is encoded in parts without blocking the event loop", async () => {
  const { bytes, turnCount } = await encode();
  assert.ok(turnCount > 100);
  assert.equal(`${bytes}`.replaceAll("\n", ""), stringifyJson({ table }));
});

test("encoding does not queue behind background work", async () => {
  const alone = await encode();
  const end = endlessWorks(10);
  const beside = await encode();
  end();
  assert.ok(beside.turnCount < 2 * alone.turnCount, `${beside.turnCount} turns, alone ${alone.turnCount}`);
});
