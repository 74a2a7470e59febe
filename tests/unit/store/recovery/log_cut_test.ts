// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { run } from "../../../../src/cli/run.ts";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import type { MessageStore, StoreOptions } from "../../../../src/store/message_store.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { bodyOf } from "../../../harness/requests.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { bodiesOf, draft, openStore, temporaryDirectory } from "../../../harness/store.ts";
import { until } from "../../../harness/until.ts";

const STORE = "/store";
const BODIES = Array.from({ length: 30 }, (_, index) => `${index} `.padEnd(1500, "x"));

/** A store over four log files. With `isReopened`, its queues and checkpoint cover the whole log. */
async function filled(
  directory: string,
  given: Partial<StoreOptions>,
  keptCount: number,
  isReopened: boolean,
) {
  const clock = new ManualClock();
  const options = { ...given, clock, controllerMode: true };
  let store = await openStore(directory, options);
  const ends = BODIES.map((body, index) => {
    clock.holdUp(10_000);
    return store.append(draft("T", body, { keys: `key${index}` })).endOffset;
  });
  await store.flush();
  const offset = ends[keptCount - 1] ?? 0;
  store.confirm(offset);
  assert.equal(store.maxOffset("T", 0), keptCount);
  if (isReopened) {
    store.dispatchUnconfirmed();
    await store.close();
    store = await openStore(directory, options);
  }
  store.cutOnClose({ offset, epoch: 7 });
  return { store, offset, clock };
}

function cutBodies(files: MemoryFiles): string[] {
  const directory = `${STORE}/rmq/cut`;
  return files.list(directory).flatMap((name) =>
    decodeRecords([files.read(join(directory, name))]).map(bodyOf)
  );
}

async function keyCount(store: MessageStore, key: string): Promise<number> {
  return (await store.queryByKey("T", key, 10, 0, Number.MAX_SAFE_INTEGER)).records.length;
}

for (const isReopened of [false, true]) {
  const which = isReopened ? "dispatched" : "undispatched";

  test(`cutting ${which} messages keeps them in a file, and frees their offsets and keys`, async () => {
    for (const keptCount of [0, 1, 10, 19, 29]) {
      const files = new MemoryFiles();
      const errors = await logged(async () => {
        const { store, offset, clock } = await filled(STORE, { files }, keptCount, isReopened);
        await store.close();
        assert.deepEqual(files.list(`${STORE}/rmq/cut`), [`7-${offset}`]);
        assert.deepEqual(cutBodies(files), BODIES.slice(keptCount));
        const next = await openStore(STORE, { files, clock });
        assert.equal(next.append(draft("T", "new", { keys: "new" })).queueOffset, keptCount);
        await next.flush();
        assert.deepEqual(await bodiesOf(next, "T"), [...BODIES.slice(0, keptCount), "new"]);
        assert.deepEqual([await keyCount(next, "new"), await keyCount(next, `key${keptCount}`)], [1, 0]);
        await next.close();
      }, "error");
      assert.deepEqual(errors, []);
    }
  });

  test(`a power cut at any write while ${which} messages are cut loses none of them`, async () => {
    for (let step = 0, isDone = false; !isDone; step++) {
      const files = new MemoryFiles();
      const { store, clock } = await filled(STORE, { files }, 12, isReopened);
      files.dieAt(files.changeCount + step);
      void store.close().catch(() => {}).then(() => isDone = !files.isDead);
      await until(() => isDone || files.isDead);
      const left = files.crash(new SeededRandom(step));
      const next = await openStore(STORE, { files: left, clock });
      const inLog = await bodiesOf(next, "T");
      assert.ok(inLog.length >= 12);
      assert.deepEqual([...new Set([...inLog, ...cutBodies(left)])], BODIES, `step ${step}`);
      await next.close();
    }
  });
}

test("rmq store dump prints and filters a cut file, and names a file that is none", async () => {
  const directory = temporaryDirectory();
  const dump = async (...args: string[]) => {
    let text = "";
    const write = (piece: string) => void (text += piece);
    const surroundings = { print: write, complain: write, stopRequested: new Promise<void>(() => {}) };
    return { status: await run(["store", "dump", ...args], surroundings), lines: text.trim().split("\n") };
  };
  try {
    const { store, offset } = await filled(directory.path, {}, 5, false);
    await store.close();
    const path = join(directory.path, "rmq", "cut", `7-${offset}`);
    const { status, lines } = await dump(path, "--json", "--body");
    assert.deepEqual([status, lines.map((line) => JSON.parse(line).body)], [0, BODIES.slice(5)]);
    assert.equal((await dump(path, "--key", "key9")).lines.length, 1);
    writeFileSync(path, Buffer.alloc(200, 1));
    const refused = await dump(path);
    assert.equal(refused.status, 1);
    assert.match(refused.lines[0], /no message at byte 0/);
  } finally {
    directory.remove();
  }
});
