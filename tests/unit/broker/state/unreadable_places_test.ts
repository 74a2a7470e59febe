// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import {
  entryPlace,
  type PlaceWatch,
  recordPlace,
  UnreadablePlaces,
} from "../../../../src/broker/state/unreadable_places.ts";
import { logged } from "../../../harness/logged.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";

const FILE = "/store/rmq/unreadable.json";
const BROKEN = Object.assign(new Error("EIO: i/o error, read"), { code: "EIO" });

let clock: ManualClock;
let files: MemoryFiles;
let store: { refusal: unknown };
let watch: PlaceWatch;

beforeEach(() => {
  clock = new ManualClock();
  files = new MemoryFiles();
  files.makeDirectory("/store/rmq");
  files.makeDirectory("/store/commitlog");
  store = { refusal: undefined };
  watch = places().watch();
});

function places(): UnreadablePlaces {
  const directories = { storeDirectory: "/store", commitLogDirectory: "/store/commitlog" };
  return new UnreadablePlaces({ files, clock, store, ...directories });
}

/** Fails a read once a second. @returns the seconds until the record was skipped */
function failFor(seconds: number, at = 4096, error: unknown = BROKEN): number | undefined {
  for (let second = 0; second < seconds; second++, clock.advance(1000)) {
    if (watch.givesUp(recordPlace("a message", at), error)) return second;
  }
  return undefined;
}

test("a record is skipped only after a minute of failures", () => {
  assert.equal(failFor(100), 60);
});

test("a record is skipped only after ten attempts", () => {
  let tries = 0;
  do {
    tries++;
    clock.advance(60_000);
  } while (!watch.givesUp(recordPlace("a message", 4096), BROKEN));
  assert.equal(tries, 10);
});

test("what may pass gives nothing up", () => {
  for (
    const code of [
      "EMFILE",
      "ENFILE",
      "ENOMEM",
      "EAGAIN",
      "EINTR",
      "ENOENT",
      "ETIMEDOUT",
      "ESTALE",
      undefined,
    ]
  ) {
    assert.equal(failFor(200, 4096, Object.assign(new Error(code), { code })), undefined);
  }
  assert.equal(failFor(200, 4096, null), undefined);
  assert.equal(files.stat(FILE), undefined);
});

test("failures far apart don't accumulate", () => {
  for (let i = 0; i < 30; i++) {
    assert.equal(watch.givesUp(recordPlace("a message", 4096), BROKEN), false);
    clock.advance(700_000);
  }
});

test("a record next to a skipped one needs ten attempts but no further minute", () => {
  failFor(100);
  assert.equal(failFor(100, 4096 + 200), 9);
  assert.equal(failFor(100, 4096 + 200 + (64 << 10) + 1), 60, "another place");
  const entry = entryPlace("an entry", "T", 0, 205);
  assert.equal(watch.givesUp(entry, BROKEN), false);
});

test("nothing is skipped while the store is unwritable or the skip can't be recorded", () => {
  store.refusal = { reason: "SYNC_FAILED" };
  assert.equal(failFor(200), undefined);
  store.refusal = undefined;
  for (const [operation, path] of [["write", /unreadable/], ["syncDirectory", /commitlog/]] as const) {
    const fault = files.fail({ operation, code: "EIO", path, times: Infinity });
    assert.equal(failFor(200), undefined);
    assert.ok(fault.hits > 0);
    fault.remove();
  }
  assert.notEqual(failFor(200), undefined);
});

test("a skip is logged with its location and remedy, and reported at the next start", async () => {
  const lines = await logged(() => void failFor(100));
  assert.equal(lines.length, 1);
  for (const part of ["a message", "4096 of the CommitLog", "EIO", "skipping it", "slave"]) {
    assert.ok(lines[0].includes(part), lines[0]);
  }
  failFor(100, 1 << 20);
  const noted = JSON.parse(new TextDecoder().decode(files.read(FILE))).places;
  assert.deepEqual(noted.map(({ at }: { at: number }) => at), [4096, 1 << 20]);
  const next = await logged(() => void places());
  assert.ok(next[0].includes("2 unreadable records") && next[0].includes(FILE), next[0]);
});
