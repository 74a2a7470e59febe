// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { MirrorRows } from "../../../../src/broker/mirror/rows.ts";
import { hostAddress } from "../../../../src/remoting/host_address.ts";
import { BrokerParts } from "../../../harness/broker_parts.ts";
import { logged } from "../../../harness/logged.ts";
import { until } from "../../../harness/until.ts";

const LINK = {
  source: "east",
  sourceBroker: "east-a",
  number: 1,
  generation: 1,
  startedMs: 1,
  topics: ["T"],
};

function rowsOf({ store, durability, clock }: BrokerParts): MirrorRows {
  return new MirrorRows({ store, durability, clock, storeHost: hostAddress("10.1.2.3", 10911) });
}

test("a journal that can't be read is reported once, and read again only by `reopen`", async () => {
  const before = await BrokerParts.open();
  const written = rowsOf(before);
  written.all();
  written.putLink(LINK);
  await until(() => before.store.writtenOffset > 0);
  await before.store.flush();

  const parts = await BrokerParts.open({ files: before.files.kill() });
  const rows = rowsOf(parts);
  const fault = parts.files.fail({ operation: "read", code: "EIO", path: /commitlog/, times: Infinity });
  const lines = await logged(() => assert.deepEqual([rows.openIfUsed(), rows.reopen()], [false, false]));
  assert.equal(lines.filter((line) => /positions of mirrors can't be read/.test(line)).length, 1);
  fault.remove();
  assert.deepEqual([rows.openIfUsed(), rows.reopen(), rows.openIfUsed()], [false, true, true]);
  assert.deepEqual(rows.all().map(({ link }) => link), [LINK]);
  await parts.close();
});
