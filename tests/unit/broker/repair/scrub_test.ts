// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Scrub } from "../../../../src/broker/repair/scrub.ts";
import { turns, until } from "../../../harness/until.ts";
import { FILE_BYTES, Member } from "../../store/repair/scene.ts";

test("the scrub keeps to its rate, continues after a restart, and then rests", async () => {
  const member = await new Member("a").open();
  await member.send(200);
  const { clock, files } = member;
  const settings = () => ({
    storeDirectory: "/store",
    scrubBytesPerSecond: FILE_BYTES,
    scrubIntervalMs: 3_600_000,
  });
  const start = () => new Scrub({ store: member.store, clock, settings, files });

  const first = start();
  clock.advance(300_000);
  await until(() => first.checkedBytes > 0);
  clock.advance(999);
  await turns(20);
  assert.equal(first.checkedBytes, FILE_BYTES);
  clock.advance(1);
  await until(() => first.checkedBytes === 2 * FILE_BYTES);
  first.stop();

  await member.open();
  const second = start();
  await member.until(() => second.finishedMs > 0);
  const restBytes = member.store.writtenOffset - 2 * FILE_BYTES;
  clock.advance(3_000_000);
  await turns(20);
  assert.equal(second.checkedBytes, restBytes);
  clock.advance(900_000);
  await until(() => second.checkedBytes > restBytes);
});
