// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { LogWalker } from "../../../../src/mqtt/delivery/log_walker.ts";
import type { StoreOptions } from "../../../../src/store/message_store.ts";
import { RepairPendingError } from "../../../../src/store/read/damage_guard.ts";
import { badPage, badRecord } from "../../../harness/bad_sector.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { bodiesOf } from "../../../harness/store.ts";
import { turns, until } from "../../../harness/until.ts";
import { FILE_BYTES, Member } from "./scene.ts";

async function pair(options: Partial<StoreOptions> = {}, count = 120, bodyBytes = 200) {
  const a = await new Member("a", options).open();
  const sent = await a.send(count, bodyBytes);
  const b = await a.replica("b");
  await a.open();
  return { a, b, sent };
}

const SECTORS: Record<string, (member: Member, offset: number) => unknown> = {
  "an unreadable": (member, offset) => badPage(member.files, ...member.placeOf(offset)),
  "a zeroed": (member, offset) => member.rot(offset, 512, 0),
  "an overwritten": (member, offset) =>
    member.rot(offset, Math.min(512, member.store.writtenOffset - offset)),
};

for (const [kind, damage] of Object.entries(SECTORS)) {
  test(`${kind} sector anywhere in the log costs no message if another member has it`, async () => {
    const { a, b, sent } = await pair();
    for (let offset = 0; offset < a.offsetOf(119) + 200; offset += 512) {
      await a.open();
      damage(a, offset);
      assert.deepEqual(await bodiesOf(a.store, "T"), sent, `at ${offset}`);
      await a.scrub();
      assert.ok(a.log.equals(b.log), `at ${offset}`);
      assert.deepEqual(a.store.repairs.damage, []);
    }
  });
}

test("damage over several files and blocks is repaired, and the files expire when they would have", async () => {
  const fileBytes = 1 << 20;
  const { a, b, sent } = await pair(
    { commitLogFileBytes: fileBytes, maxMessageBytes: fileBytes },
    8,
    300_000,
  );
  const [path] = a.placeOf(0);
  const { modifiedMs } = a.files.stat(path)!;
  a.clock.holdUp(3_600_000);
  for (let offset = 0; offset < fileBytes; offset += 4096) badPage(a.files, path, offset);
  a.rot(fileBytes, fileBytes, 0);
  assert.deepEqual(await bodiesOf(a.store, "T"), sent);
  assert.ok(a.log.equals(b.log));
  assert.equal(a.files.stat(path)!.modifiedMs, modifiedMs);
});

test("nothing is taken from a member whose log has diverged, although its records have the same offsets", async () => {
  for (const damaged of [10, 15, 19]) {
    const { a, b, sent } = await pair({}, 10);
    sent.push(...await a.send(10));
    await b.send(10);
    assert.equal(a.offsetOf(19), b.offsetOf(19));
    const c = await a.replica("c");
    c.isDown = true;
    await a.open();
    a.rot(a.offsetOf(damaged), 150, 0);
    const before = a.log;
    await assert.rejects(bodiesOf(a.store, "T"), /waits for its repair: c: no answer/);
    assert.ok(a.log.equals(before));
    c.isDown = false;
    await a.until(() => a.store.repairs.damage.length === 0);
    assert.deepEqual(await bodiesOf(a.store, "T"), sent);
  }
});

test("nothing is taken from a member that replaces its log during the repair", async () => {
  const { a, b } = await pair({}, 10);
  await Promise.all([a.send(10), b.send(10)]);
  let source = await a.replica("c");
  const offset = a.offsetOf(15);
  const from = a.offsetOf(14);
  a.others.splice(0, 2, {
    address: "c",
    read(at, bytes) {
      if (at === from && at + bytes > offset) source = b;
      return source.read(at, bytes);
    },
  });
  a.rot(offset + 100);
  const before = a.log;
  await a.scrub();
  assert.equal(source, b);
  assert.ok(a.log.equals(before));
});

test("members with different damage in one range complete each other", async () => {
  const { a, b, sent } = await pair();
  const c = await a.replica("c");
  a.rot(a.offsetOf(10), a.offsetOf(14) - a.offsetOf(10));
  for (const number of [9, 12]) b.rot(b.offsetOf(number) + 100);
  for (const number of [10, 14]) c.rot(c.offsetOf(number), 20);
  assert.deepEqual(await bodiesOf(a.store, "T"), sent);
});

test("consumers wait for as long as a member is down, and skip only what no member has", async () => {
  const { a, b, sent } = await pair();
  for (const member of [a, b]) member.rot(member.offsetOf(5) + 100);
  b.isDown = true;
  const read = await a.store.getMessages("T", 0, 0, { maxCount: 32 });
  assert.deepEqual([read.messageCount, read.nextBeginOffset], [5, 5]);
  await a.scrub();
  a.clock.holdUp(3_600_000);
  await a.scrub();
  await assert.rejects(bodiesOf(a.store, "T"), RepairPendingError);
  b.isDown = false;
  await a.until(() => a.store.repairs.damage[0].isLost);
  assert.deepEqual(await bodiesOf(a.store, "T"), sent.toSpliced(5, 1));
});

test("a store without replicas skips a damaged message at once, and reports it", async () => {
  const { a, sent } = await pair();
  a.others.length = 0;
  a.rot(a.offsetOf(5) + 100);
  assert.equal(a.store.readMessage(a.offsetOf(5)), undefined);
  a.rot(a.offsetOf(60), 50, 0);
  assert.deepEqual(await bodiesOf(a.store, "T"), sent.filter((_, number) => number !== 5 && number !== 60));
  assert.deepEqual(a.store.repairs.damage.map(({ isLost }) => isLost), [true, true]);
});

test("a service that reads an entry and its record waits, but a made-up offset is no damage", async () => {
  const { a } = await pair();
  assert.equal(a.store.readMessage(a.offsetOf(5) + 1), undefined);
  assert.equal(await a.store.fetchMessage(a.offsetOf(5) + 1, 300), undefined);
  assert.deepEqual(a.store.repairs.damage, []);
  a.rot(a.offsetOf(5), 100, 0);
  assert.throws(() => a.store.readMessage(a.offsetOf(5)), RepairPendingError);
  await until(() => a.store.repairs.counts.log === 1);
  assert.equal(a.store.readMessage(a.offsetOf(5))?.queueOffset, 5);
});

test("a disk that does not keep the copy holds its readers, and says so", async () => {
  const { a } = await pair();
  badRecord(a, "T", 0, 5);
  await assert.rejects(bodiesOf(a.store, "T"), /this disk does not keep the fetched copy/);
});

test("a whole-record checksum reveals a changed property", async () => {
  const { a, b } = await pair({ appendRecordCrc: true });
  a.rot(a.offsetOf(6) - 23);
  await a.scrub();
  assert.ok(a.log.equals(b.log));
});

test("a power cut at any moment of a repair loses nothing, and a finished repair is durable", async () => {
  const { a, b, sent } = await pair();
  for (let count = 0, isDurable = false; !isDurable; count++) {
    a.rot(FILE_BYTES + 1000, 9000);
    void a.scrub().catch(() => {});
    await turns(count);
    a.files = a.files.crash(new SeededRandom(count));
    isDurable = a.log.equals(b.log);
    await a.open();
    assert.deepEqual(await bodiesOf(a.store, "T"), sent);
    assert.ok(count < 100);
  }
});

for (const [kind, damage] of Object.entries(SECTORS)) {
  test(`${kind} sector that stops recovery is repaired before the start`, async () => {
    const { a, b, sent } = await pair();
    a.files.remove("/store/rmq/settled");
    a.files = a.files.kill();
    damage(a, 2 * FILE_BYTES + 1024);
    b.isDown = true;
    await assert.rejects(a.open(), /EIO|no whole message/);
    b.isDown = false;
    await a.open();
    assert.equal(a.store.repairs.counts.log, 1);
    assert.deepEqual(await bodiesOf(a.store, "T"), sent);
  });
}

test("an unreadable end of the log is left to replication, if another member has it", async () => {
  const { a, b, sent } = await pair();
  await a.store.close();
  badPage(a.files, ...a.placeOf(a.store.writtenOffset - 1));
  b.isDown = true;
  await assert.rejects(a.open(), { code: "EIO" });
  b.isDown = false;
  await a.open();
  assert.ok(a.store.hasLostEnd);
  a.store.appendReplicated(a.store.replicatedOffset, await b.read(a.store.replicatedOffset, FILE_BYTES));
  a.store.writeReplicated();
  assert.deepEqual(await bodiesOf(a.store, "T"), sent);
});

test("MQTT's walk through the log waits for a repair, and gets on from an offset within a record", async () => {
  const { a } = await pair();
  a.rot(a.offsetOf(70), 512);
  const walker = new LogWalker(a.store);
  walker.offset = 1;
  let count = 0;
  for (let steps = 0; walker.offset < a.store.dispatchedOffset; steps++) {
    assert.ok(steps < 20);
    await walker.step(() => count++)?.catch((error: RepairPendingError) => error.attempt);
  }
  assert.equal(count, 119);
});

test("a bad sector in the page that is being appended to costs nothing, even without another member", async () => {
  const { a, sent } = await pair();
  a.others.length = 0;
  for (let count = 0; count < 60; count++) {
    badPage(a.files, ...a.placeOf(a.store.writtenOffset));
    sent.push(...await a.send(1));
  }
  await a.open();
  assert.deepEqual(await bodiesOf(a.store, "T"), sent);
});

test("a sector that can be read again is not reported any more", async () => {
  const { a } = await pair();
  a.others.length = 0;
  const fault = badRecord(a, "T", 0, 5);
  await a.scrub();
  assert.ok(a.store.repairs.damage[0].isLost);
  fault.remove();
  await a.until(() => a.store.repairs.damage.length === 0);
});
