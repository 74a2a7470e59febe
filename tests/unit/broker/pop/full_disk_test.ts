// SPDX-License-Identifier: Apache-2.0
/** Consumers drain a disk on which sends have stopped. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { until } from "../../../harness/until.ts";
import { bodiesOf, PopParts } from "./parts.ts";

const SECOND = 1000;
const pairs = ["cleanFileForciblyEnable=false"];
const BY_KEY = { order: "true", orderByKey: "true" };

async function fill(parts: PopParts, percent: number, totalBytes = 1e9): Promise<void> {
  const freeBytes = totalBytes * (100 - percent) / 100;
  parts.parts.files.space = () => ({ totalBytes, freeBytes, usableBytes: freeBytes });
  const { store, clock } = parts.parts;
  const expected = percent > 90 ? ` ${Math.ceil(percent)} % full` : "none";
  await until(() => {
    clock.advance(SECOND);
    return (store.trouble ?? "none").includes(expected);
  });
}

async function broker(): Promise<PopParts> {
  const parts = await PopParts.open({ pairs });
  parts.parts.createTopic("T");
  await parts.send("T", ["a", "b"]);
  return parts;
}

for (const [percent, totalBytes] of [[93, 1e9], [98, 1e9], [99.9, 1e12]]) {
  test(`at ${percent} % of ${totalBytes} bytes sends stop, and pops and acks are stored`, async () => {
    let parts = await broker();
    await fill(parts, percent, totalBytes);
    assert.equal(
      (await parts.parts.send({ topic: "T", body: "c" })).code,
      ResponseCode.SERVICE_NOT_AVAILABLE,
    );
    const messages = await parts.popNow({ header: BY_KEY });
    assert.deepEqual(bodiesOf(messages), ["a", "b"]);
    assert.equal((await parts.ack(messages[0])).code, ResponseCode.SUCCESS);
    const clock = new ManualClock(parts.parts.clock.nowMs() + 61 * SECOND);
    parts = await PopParts.open({ pairs, files: parts.parts.files.kill(), clock });
    assert.deepEqual(bodiesOf(await parts.popNow({ header: BY_KEY })), ["b"]);
    await parts.close();
  });
}

test("retries are stored until half the room above the watermark is used, and then wait", async () => {
  const parts = await broker();
  const header = { invisibleTime: "1000" };
  await fill(parts, 93);
  await parts.popNow({ header });
  await parts.pass(2 * SECOND);
  await fill(parts, 97);
  assert.deepEqual(bodiesOf(await parts.popNow({ header })), ["a", "b"]);
  await parts.pass(3 * SECOND);
  assert.deepEqual(await parts.popNow({ header }), []);
  await fill(parts, 93);
  await parts.pass(2 * SECOND);
  assert.deepEqual(bodiesOf(await parts.popNow()), ["a", "b"]);
  await parts.close();
});

test("delayed messages, such as the retries of groups that pull, arrive although sends have stopped", async () => {
  const parts = await broker();
  parts.parts.delay.start();
  await parts.send("T", ["delayed"], { DELAY: "5" });
  await fill(parts, 93);
  parts.parts.clock.advance(60 * SECOND);
  await parts.pass(SECOND);
  assert.deepEqual(await parts.parts.bodies("T"), ["a", "b", "delayed"]);
  await parts.close();
});

test("without room for its lease, a pop fails with the reason", async () => {
  const parts = await broker();
  await fill(parts, 99.9);
  const { code, remark } = await parts.popRaw({ header: { ...BY_KEY, pollTime: "15000" } });
  assert.equal(code, ResponseCode.SERVICE_NOT_AVAILABLE);
  assert.match(remark!, /disk .* is 100 % full/);
  await fill(parts, 50);
  assert.deepEqual(bodiesOf(await parts.popNow({ header: BY_KEY })), ["a", "b"]);
  await parts.close();
});
