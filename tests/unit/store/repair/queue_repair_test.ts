// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { Property } from "../../../../src/protocol/message/properties.ts";
import { segmentPath } from "../../../../src/store/files/segment_files.ts";
import type { StoreOptions } from "../../../../src/store/message_store.ts";
import { RepairPendingError } from "../../../../src/store/read/damage_guard.ts";
import { badEntry, badPage } from "../../../harness/bad_sector.ts";
import { bodiesOf, draft, visible } from "../../../harness/store.ts";
import { eventually, turns, until } from "../../../harness/until.ts";
import { Member } from "./scene.ts";

const QUEUE = "/store/consumequeue/T/0";
const FIRST_FILE = segmentPath(QUEUE, 0);

async function filled(options: Partial<StoreOptions> = {}, count = 700) {
  const a = await new Member("a", options).open();
  const sent = await a.send(count, 10);
  await a.open();
  // Opens the queue, so that the damage happens while it serves.
  a.offsetOf(0);
  return { a, sent };
}

const KINDS = {
  "a queue": { directory: QUEUE, fileBytes: 10_000, entryBytes: 20, options: {} },
  "a batch queue": {
    directory: "/store/batchconsumequeue/T/0",
    fileBytes: 23_000,
    entryBytes: 46,
    options: { queueKinds: () => () => true, batchConsumeQueueFileBytes: 23_000 },
  },
};

for (const [name, { directory, fileBytes, entryBytes, options }] of Object.entries(KINDS)) {
  test(`${name} whose first page is unreadable at the start loses nothing`, async () => {
    const { a, sent } = await filled(options);
    a.files = a.files.kill();
    badPage(a.files, segmentPath(directory, 0), 0);
    await a.open();
    assert.deepEqual(await bodiesOf(a.store, "T"), sent);
  });

  test(`${name} with a bad sector anywhere is rebuilt while it serves, without another member`, async () => {
    const { a, sent } = await filled(options);
    for (let offset = 0; offset < 700 * entryBytes; offset += 1536) {
      const position = offset % fileBytes;
      const path = segmentPath(directory, offset - position);
      const before = Buffer.from(a.files.read(path));
      for (const value of [0, 0x55, "EIO"] as const) {
        await a.open();
        a.offsetOf(0);
        if (value === "EIO") badPage(a.files, path, position);
        else {a.files.damage(
            path,
            position,
            Buffer.alloc(Math.min(512, fileBytes - position, 700 * entryBytes - offset), value),
          );}
        assert.deepEqual(await bodiesOf(a.store, "T"), sent, `${value} at ${offset}`);
        assert.ok(before.equals(a.files.read(path)), `${value} at ${offset}`);
      }
    }
  });
}

test("each flipped bit of an entry's offset and size is repaired, while messages arrive", async () => {
  const { a, sent } = await filled({}, 20);
  for (let bit = 0; bit < 96; bit++) {
    await a.open();
    const position = 7 * 20 + (bit >> 3);
    a.files.damage(FIRST_FILE, position, Uint8Array.of(a.files.read(FIRST_FILE)[position] ^ 1 << bit % 8));
    const reading = bodiesOf(a.store, "T");
    sent.push(...await a.send(1, 10));
    assert.deepEqual(await reading, sent, `bit ${bit}`);
  }
});

test("a service that reads a damaged entry waits for it", async () => {
  const { a } = await filled();
  const entry = a.store.queueEntry("T", 0, 7);
  a.files.damage(FIRST_FILE, 7 * 20, Buffer.alloc(20));
  assert.throws(() => a.store.queueEntry("T", 0, 7), RepairPendingError);
  await until(() => a.store.repairs.counts.queue === 1);
  assert.deepEqual(a.store.queueEntry("T", 0, 7), entry);
});

test("a rebuilt queue has no message of a deleted topic of the same name", async () => {
  const { a } = await filled({}, 30);
  a.store.deleteTopic("T");
  const sent = await a.send(20, 15);
  await a.open();
  a.files.damage(FIRST_FILE, 0, Buffer.alloc(200));
  assert.deepEqual(await bodiesOf(a.store, "T"), sent);
});

test("a light queue is rebuilt", async () => {
  const a = await new Member("a", { multiDispatch: true }).open();
  const propertyMap = new Map([[Property.INNER_MULTI_DISPATCH, "%LMQ%x"]]);
  await a.send(2);
  for (const body of "123") a.store.append(draft("T", body, { propertyMap }));
  await visible(a.store);
  await a.open();
  a.files.damage(segmentPath("/store/consumequeue/%LMQ%x/0", 0), 20, Buffer.alloc(20));
  assert.deepEqual(await bodiesOf(a.store, "%LMQ%x"), [..."123"]);
});

test("damaged entries at the start of the log do not count as expired", async () => {
  const { a, sent } = await filled();
  const first = sent.findIndex((_, number) => a.offsetOf(number) >= a.store.logFileBytes);
  await a.store.close();
  a.files.remove(a.placeOf(0)[0]);
  a.files.damage(FIRST_FILE, (first - 5) * 20, Buffer.alloc(200));
  await a.open();
  assert.deepEqual(await bodiesOf(a.store, "T"), sent.slice(first));
});

test("an entry whose record is damaged too waits for another member", async () => {
  const { a, sent } = await filled({}, 30);
  const b = await a.replica("b");
  b.isDown = true;
  a.rot(a.offsetOf(7), 100);
  a.files.damage(FIRST_FILE, 6 * 20, Buffer.alloc(60));
  await assert.rejects(bodiesOf(a.store, "T"), RepairPendingError);
  b.isDown = false;
  await eventually(() => {
    a.clock.advance(2000);
    return bodiesOf(a.store, "T").then((bodies) => bodies.length > 0, () => false);
  });
  assert.deepEqual(await bodiesOf(a.store, "T"), sent);
});

test("a repair that can't be written is reported and tried again", async () => {
  const { a, sent } = await filled();
  a.files.damage(FIRST_FILE, 7 * 20, Buffer.alloc(20));
  const fault = a.files.fail({ operation: "write", code: "EROFS", path: /consumequeue/, times: Infinity });
  await assert.rejects(bodiesOf(a.store, "T"), /message 7 of T, queue 0.*EROFS/);
  assert.equal(a.store.repairs.damage.length, 1);
  fault.remove();
  await a.until(() => a.store.repairs.damage.length === 0);
  assert.deepEqual(await bodiesOf(a.store, "T"), sent);
});

test("a sector that stays unreadable holds its readers, and is reported", async () => {
  const { a } = await filled();
  badEntry(a, "T", 0, 7);
  await assert.rejects(bodiesOf(a.store, "T"), RepairPendingError);
  assert.match(a.store.repairs.damage[0].reason, /EIO/);
});

for (const stop of ["no", "a clean", "an unclean"]) {
  test(`an unreadable last page of a queue costs nothing, with ${stop} stop before its next write`, async () => {
    const { a, sent } = await filled({}, 300);
    if (stop === "an unclean") a.files = a.files.kill();
    badPage(a.files, FIRST_FILE, 299 * 20);
    if (stop !== "no") await a.open();
    sent.push(...await a.send(5, 10));
    await a.open();
    assert.ok(a.store.directory.wasStoppedCleanly);
    assert.deepEqual(await bodiesOf(a.store, "T"), sent);
  });
}

test("a disk that returns nothing for a while costs no message, whenever it recovers", async () => {
  for (const consumeQueueFileBytes of [2000, 10_000]) {
    for (let times = 1; times < 60; times++) {
      const { a, sent } = await filled({ consumeQueueFileBytes }, 10);
      const fault = a.files.fail({ operation: "read", code: "EIO", times });
      let bodies: string[] | undefined;
      while (bodies === undefined) {
        bodies = await bodiesOf(a.store, "T").catch(() => undefined);
        a.clock.advance(2000);
        await turns(1);
      }
      assert.deepEqual(bodies, sent, `after ${times} failed reads`);
      fault.remove();
      await a.until(() => a.store.repairs.damage.length === 0);
    }
  }
});

test("damaged entries are not skipped while the log can't be read", async () => {
  const { a, sent } = await filled({}, 10);
  a.files.damage(FIRST_FILE, 0, Buffer.alloc(100));
  const fault = a.files.fail({ operation: "read", code: "EIO", path: /commitlog/, times: Infinity });
  await assert.rejects(bodiesOf(a.store, "T"));
  fault.remove();
  a.clock.advance(4000);
  assert.deepEqual(await bodiesOf(a.store, "T"), sent);
});
