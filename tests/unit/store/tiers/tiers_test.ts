// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import {
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { UnreachableError } from "../../../../src/base/unreachable_error.ts";
import { tagsCodeOf } from "../../../../src/protocol/message/java_string.ts";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import { diskFiles } from "../../../../src/store/files/disk_files.ts";
import type { MessageStore } from "../../../../src/store/message_store.ts";
import { firstLogFile, rotText } from "../../../harness/bad_sector.ts";
import { logged } from "../../../harness/logged.ts";
import { bodiesOf, draft, openStore, recordsOf } from "../../../harness/store.ts";
import { Site } from "./tiered_store.ts";

const HOUR_MS = 3_600_000;

const textOf = ({ body }: { body: Uint8Array }) => Buffer.from(body).toString();
const read = async (store: MessageStore, topic: string, offset: number) =>
  await store.getMessages(topic, 0, offset, { maxCount: 32 });

async function byKey(store: MessageStore, topic: string, key: string, maxCount = 64, endMs = Infinity) {
  return decodeRecords((await store.queryByKey(topic, key, maxCount, 0, endMs)).records).map(textOf);
}

test("messages that left the disk are read by offset, filter, time, key and id, also after a restart", () =>
  Site.with(async (site) => {
    let store = await site.open();
    const startMs = site.clock.nowMs();
    const old = await site.send(store, "T", "old", 300);
    const other = await site.send(store, "T", "other", 50, 1);
    const { physicalOffset } = store.queueEntry("T", 1, 49)!;
    await site.expire(store);
    const recent = await site.send(store, "T", "recent", 3);
    for (const _ of ["first run", "restarted"]) {
      assert.equal(store.queueEntry("T", 0, 299), undefined);
      assert.deepEqual(await bodiesOf(store, "T", 0, 0), [...old, ...recent]);
      assert.deepEqual(await bodiesOf(store, "T", 1), other);
      assert.equal(store.earliestTimestampOf("T", 0), startMs + 10);

      const filter = { matchesEntry: (code: number) => code === tagsCodeOf("odd") };
      const odd = await store.getMessages("T", 0, 10, { maxCount: 2, filter });
      assert.deepEqual([recordsOf(odd).map(textOf), odd.nextBeginOffset], [["old11", "old13"], 14]);

      for (let offset = 0; offset < 300; offset += 13) {
        const timeMs = startMs + 10 + offset * 10;
        assert.equal(await store.offsetInTiers("T", 0, timeMs, "LOWER"), offset);
        assert.equal(await store.offsetInTiers("T", 0, timeMs + 1, "LOWER"), offset + 1);
        assert.equal(await store.offsetInTiers("T", 0, timeMs + 9, "UPPER"), offset);
        assert.ok(store.tiers!.earlyOffsetByTime("T", 0, timeMs) <= offset);
      }
      assert.equal(store.tiers!.earlyOffsetByTime("T", 0, startMs + 3001), 300);
      assert.equal(await store.offsetInTiers("T", 0, site.clock.nowMs() + 1, "LOWER"), 303);

      assert.deepEqual(await byKey(store, "T", "old123"), ["old123"]);
      assert.deepEqual(await byKey(store, "T", "old", 3), old.slice(-3));
      assert.deepEqual(await byKey(store, "T", "old", 64, startMs + 20), old.slice(0, 2));
      assert.deepEqual(await byKey(store, "Filler", "old1"), []);
      assert.ok(await store.tiers!.fetchRecord(physicalOffset));
      assert.equal(await store.tiers!.fetchRecord(physicalOffset + 1), undefined);
      const record = store.readMessage(physicalOffset)!;
      assert.deepEqual([textOf(record), store.isQueued(record)], ["other49", true]);
      await site.close(store);
      store = await site.open();
    }
  }));

test("a consumer that reads while files expire misses nothing", () =>
  Site.with(async (site) => {
    const store = await site.open("store", { deleteBatchMaxFiles: 3 });
    const sent = await site.send(store, "T", "m", 2000);
    const end = await site.roll(store);
    const checks: Promise<void>[] = [];
    await site.until(() => {
      // The first message of the disk, and the last one that has just left it.
      for (const offset of [0, 1999, ...Array.from({ length: 20 }, (_, index) => index * 100 + 1)]) {
        checks.push(
          read(store, "T", offset).then((got) => assert.equal(textOf(recordsOf(got)[0]), sent[offset])),
        );
      }
      return store.minPhysicalOffset >= end;
    });
    await Promise.all(checks);
  }));

test("during an outage the disk is served, files wait, and no reader is moved on", () =>
  Site.with(async (site) => {
    let store = await site.open();
    const old = await site.send(store, "T", "old", 100);
    await site.expire(store);
    await site.close(store);
    site.isAway = true;
    const lines = await logged(async () => {
      store = await site.open();
      const logStart = store.minPhysicalOffset;
      const recent = await site.send(store, "T", "new", 200);
      const endMs = site.clock.nowMs() + 3000;
      await site.until(() => site.clock.nowMs() > endMs && store.tiers!.status().state !== "starting");
      assert.equal(store.minPhysicalOffset, logStart);
      assert.ok(store.tiers!.status().backlogBytes > 0);
      assert.equal(store.minOffset("T", 0), 0);
      await assert.rejects(read(store, "T", 5), UnreachableError);
      await assert.rejects(store.offsetInTiers("T", 0, 0, "LOWER")!, UnreachableError);
      await assert.rejects(byKey(store, "T", "old5"), UnreachableError);
      assert.deepEqual(await byKey(store, "T", "new5"), ["new5"]);
      assert.deepEqual(await bodiesOf(store, "T", 0, 100), recent);
      site.isAway = false;
      await site.expire(store);
      assert.deepEqual(await bodiesOf(store, "T"), [...old, ...recent]);
    });
    assert.equal(lines.length, 2, lines.join("\n"));
  }));

test("a full disk costs no file that is not uploaded, and one that is removed by hand leaves a gap", () =>
  Site.with(async (site) => {
    let freeBytes = 100;
    const files = { ...diskFiles, space: () => ({ totalBytes: 100, freeBytes, usableBytes: freeBytes }) };
    const limits = { files, diskCleanForciblyPercent: 85, cleanForcibly: true };
    const store = await site.open("store", limits);
    await site.send(store, "T", "old", 10);
    await site.expire(store);
    site.isAway = true;
    await site.send(store, "T", "lost", 10);
    const end = await site.roll(store);
    freeBytes = 10;
    const endMs = site.clock.nowMs() + 3000;
    await site.until(() => site.clock.nowMs() > endMs);
    assert.ok(store.minPhysicalOffset < end);
    assert.equal(store.holders.hold?.holder, "messages that are not in tiered storage yet");
    const log = site.path("store/commitlog");
    for (const name of readdirSync(log)) if (Number(name) < end) rmSync(join(log, name));
    await site.until(() => store.minPhysicalOffset >= end);
    freeBytes = 100;
    site.isAway = false;
    await site.send(store, "T", "new", 10);
    await site.expire(store);
    const { status, nextBeginOffset } = await read(store, "T", 10);
    assert.deepEqual([status, nextBeginOffset], ["OFFSET_TOO_SMALL", 20]);
    assert.deepEqual(
      (await bodiesOf(store, "T")).map((body) => body.slice(0, 3)).join(""),
      "old".repeat(10) + "new".repeat(10),
    );
  }));

test("a wrong or missing location never looks like an empty history", () =>
  Site.with(async (site) => {
    let store = await site.open();
    await site.send(store, "T", "old", 10);
    await site.expire(store);
    await site.close(store);
    await assert.rejects(openStore(site.path("store")), /are in tiered storage. Set tieredStoreUrl/);
    site.isAway = true;
    mkdirSync(site.bucket);
    store = await site.open();
    await assert.rejects(read(store, "T", 0), /which was there before/);
    await site.close(store);
    rmSync(join(site.path("store"), "rmq", "tiered"));
    assert.equal((await read(await site.open(), "T", 0)).nextBeginOffset, 10);
  }));

test("a recreated topic does not show the messages of the deleted one", () =>
  Site.with(async (site) => {
    const store = await site.open();
    await site.send(store, "T", "first", 200);
    await site.expire(store);
    await site.send(store, "T", "second", 3);
    store.deleteTopic("T");
    assert.deepEqual([await bodiesOf(store, "T"), await byKey(store, "T", "first1")], [[], []]);
    const third = await site.send(store, "T", "third", 5);
    assert.deepEqual(await bodiesOf(store, "T"), third);
    await site.expire(store);
    assert.deepEqual(await bodiesOf(store, "T"), third);
    assert.deepEqual([await byKey(store, "T", "first1"), await byKey(store, "T", "second")], [[], []]);
  }));

test("logs that diverged share a location, and each reads its own history", () =>
  Site.with(async (site) => {
    const original = await site.open("one");
    const common = await site.send(original, "T", "common", 150);
    await site.close(original);
    site.copy("one", "two");
    const histories = new Map<string, string[]>();
    for (const name of ["one", "two"]) {
      const store = await site.open(name);
      histories.set(name, [...common, ...await site.send(store, "T", name, 200)]);
      await site.expire(store);
      await site.close(store);
    }
    for (const [name, sent] of histories) {
      assert.deepEqual(await bodiesOf(await site.open(name), "T", 0, 0), sent);
    }
  }));

test("a slave keeps a file until it is uploaded, and uploads it if its master does not", () =>
  Site.with(async (site) => {
    const master = await openStore(site.path("slave"), { clock: site.clock });
    const sent = await site.send(master, "T", "m", 100);
    const end = await site.roll(master);
    await master.close();
    const slave = await site.open("slave");
    slave.becomeCopy();
    await site.until(() => slave.tiers!.status().isUp);
    const endMs = site.clock.nowMs() + 3000;
    await site.until(() => site.clock.nowMs() > endMs);
    assert.deepEqual([slave.minPhysicalOffset, readdirSync(site.bucket)], [0, []]);
    site.clock.setBack(-HOUR_MS);
    await site.until(() => slave.minPhysicalOffset === end);
    assert.deepEqual(await bodiesOf(slave, "T"), sent);
  }));

test("segments expire after their retention", () =>
  Site.with(async (site) => {
    const store = await site.open("store", {}, 3 * HOUR_MS);
    await site.send(store, "T", "old", 10);
    await site.expire(store);
    const [first] = site.segments();
    site.clock.setBack(-2 * HOUR_MS);
    const recent = await site.send(store, "T", "new", 10);
    await site.expire(store);
    site.clock.setBack(-1.1 * HOUR_MS);
    await site.until(() => !site.segments().includes(first));
    assert.deepEqual(readdirSync(join(site.bucket, "b", "v1", "data")), site.segments());
    assert.equal((await read(store, "T", 0)).nextBeginOffset, 10);
    assert.deepEqual(await bodiesOf(store, "T"), recent);
  }));

test("damage on the disk costs one message; damage in object storage stops the reader", () =>
  Site.with(async (site) => {
    const plain = await openStore(site.path("store"), { clock: site.clock });
    const sent = await site.send(plain, "T", "m", 20);
    const { physicalOffset } = plain.queueEntry("T", 0, 7)!;
    await site.roll(plain);
    await plain.close();
    const flip = (path: string, at: number) => {
      const bytes = readFileSync(path);
      bytes[at] ^= 1;
      writeFileSync(path, bytes);
    };
    flip(join(site.path("store"), "commitlog", "0".repeat(20)), physicalOffset + 88);
    let store = await site.open();
    const lines = await logged(() => site.expire(store));
    assert.match(lines.join(), new RegExp(`is damaged at offset ${physicalOffset}`));
    assert.deepEqual(await bodiesOf(store, "T"), sent.toSpliced(7, 1));
    await site.close(store);
    const data = join(site.bucket, "b", "v1", "data", site.segments()[0]);
    flip(join(data, readdirSync(data).find((name) => name.startsWith("0-"))!), 100);
    store = await site.open();
    await assert.rejects(read(store, "T", 0), /is damaged/);
  }));

test("an upload waits for the repair of a damaged message", () =>
  Site.with(async (site) => {
    const plain = await openStore(site.path("store"), { clock: site.clock });
    const sent = await site.send(plain, "T", "rotting", 20);
    await site.roll(plain);
    await plain.close();
    const intact = readFileSync(firstLogFile(site.path("store")));
    rotText(site.path("store"), sent[7]);
    const other = {
      address: "other",
      read: (offset: number, bytes: number) => Promise.resolve(intact.subarray(offset, offset + bytes)),
    };
    const store = await site.open("store", {
      replicas: { areExpected: true, list: () => Promise.resolve([other]) },
    });
    store.repairs.start();
    await site.expire(store);
    assert.deepEqual(await bodiesOf(store, "T"), sent);
  }));

test("a batch is returned whole for any offset in it", () =>
  Site.with(async (site) => {
    const store = await site.open("store", { queueKinds: () => (topic) => topic === "B" });
    for (const body of ["a", "b", "c"]) store.appendInnerBatch(draft("B", body, { sysFlag: 0x80 }), 10);
    await site.expire(store);
    const got = await store.getMessages("B", 0, 15, { maxCount: 10 });
    assert.deepEqual([recordsOf(got).map(textOf), got.messageCount, got.nextBeginOffset], [["b"], 10, 20]);
  }));

test("a file of several parts, with a record larger than a part, is read back whole", () =>
  Site.with(async (site) => {
    const store = await site.open("store", { commitLogFileBytes: 40 << 20, maxMessageBytes: 20 << 20 });
    const sizes = [...Array(60).fill(300_000), 17 << 20, 5, 5];
    for (const [index, bytes] of sizes.entries()) {
      store.append(draft("T", String(index % 10).repeat(bytes), { queueId: index % 2, keys: `k${index}` }));
    }
    await site.expire(store);
    for (const queueId of [0, 1]) {
      const expected = sizes.map((bytes, index) => `${index % 10} ${bytes}`).filter((_, index) =>
        index % 2 === queueId
      );
      assert.deepEqual(
        (await bodiesOf(store, "T", queueId)).map((body) => `${body[0]} ${body.length}`),
        expected,
      );
    }
    assert.deepEqual(await byKey(store, "T", "k62"), ["22222"]);
  }));

test("an upload that was cut off before its end keeps the file, and resumes", () =>
  Site.with(async (site) => {
    const blocked = join(site.bucket, "b", "v1", "segments");
    let store = await site.open();
    await site.until(() => store.tiers!.status().isUp);
    // A dangling link can be listed as missing, but not written to.
    mkdirSync(dirname(blocked), { recursive: true });
    symlinkSync("nowhere", blocked);
    const sent = await site.send(store, "T", "m", 20);
    await site.roll(store);
    await site.until(() => !store.tiers!.status().isUp);
    await site.close(store);
    assert.equal(store.minPhysicalOffset, 0);
    const data = join(site.bucket, "b", "v1", "data");
    const folder = join(data, readdirSync(data)[0]);
    const inodes = () => readdirSync(folder).sort().map((name) => statSync(join(folder, name)).ino);
    const before = inodes();
    unlinkSync(blocked);
    store = await site.open();
    await site.expire(store);
    assert.deepEqual([before.length, inodes(), await bodiesOf(store, "T")], [2, before, sent]);
  }));
