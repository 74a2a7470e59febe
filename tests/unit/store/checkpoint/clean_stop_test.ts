// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { afterEach, beforeEach, describe, test } from "node:test";
import { BLANK_BYTES, MAGIC_BLANK, writeLong } from "../../../../src/protocol/message/record.ts";
import {
  confirmLog,
  forgetSavedQueues,
  readCleanStop,
  savedQueues,
} from "../../../../src/store/checkpoint/clean_stop.ts";
import type { MessageStore, StoreOptions } from "../../../../src/store/message_store.ts";
import { logged } from "../../../harness/logged.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { bodiesOf, draft, openStore, visible } from "../../../harness/store.ts";
import { copyOf, fields, recordBytes, segmentFiles } from "../parts.ts";

const PATH = "/store/rmq/clean_stop.json";
const LOG_BYTES = 64 * 1024;
const LOG_FILE = `/store/commitlog/${"0".repeat(20)}`;

describe("after a clean stop", () => {
  let files: MemoryFiles;
  let store: MessageStore | undefined;

  async function open(given: Partial<StoreOptions> = {}): Promise<MessageStore> {
    return store = await openStore("/store", { files, commitLogFileBytes: LOG_BYTES, ...given });
  }

  async function stop(): Promise<void> {
    await store?.close();
    store = undefined;
  }

  /** Whether opening the store scans the log; a scan finds a damaged body and fails. */
  async function isWalked(): Promise<boolean> {
    const damage = Uint8Array.of(0xff);
    const at = 100;
    const [before] = files.read(LOG_FILE).subarray(at);
    files.damage(LOG_FILE, at, damage);
    const opened = await open().catch(() => undefined);
    await stop();
    files.damage(LOG_FILE, at, Uint8Array.of(before));
    return opened === undefined;
  }

  /** A record as Apache would add it, at the end of the log. */
  function appendBehindOurBack(queueOffset: number, storeTimestampMs: number): void {
    const { logEnd } = readCleanStop(files, PATH)!;
    files.damage(
      LOG_FILE,
      logEnd,
      recordBytes(fields("behind", { queueId: 0 }), {
        queueOffset,
        physicalOffset: logEnd,
        storeTimestampMs,
      }),
    );
  }

  beforeEach(async () => {
    files = new MemoryFiles();
    await open();
    for (let n = 0; n < 20; n++) store!.append(draft("T", `m${n}`.padEnd(200)));
    await visible(store!);
    await stop();
  });

  afterEach(stop);

  test("the next start finds the end of the log without a scan", async () => {
    assert.equal(await isWalked(), false);
    await open();
    assert.equal((await bodiesOf(store!, "T")).length, 20);
    const next = store!.append(draft("T", "next"));
    assert.equal(next.queueOffset, 20);
    await visible(store!);
    await stop();
    assert.equal(await isWalked(), false);
    await open();
    assert.equal((await bodiesOf(store!, "T")).length, 21);
    assert.ok(store!.append(draft("T", "later")).storeTimestampMs >= next.storeTimestampMs);
  });

  test("no scan is needed if the log ends with a filler", async () => {
    const { logEnd } = readCleanStop(files, PATH)!;
    const filler = Buffer.alloc(BLANK_BYTES);
    filler.writeInt32BE(LOG_BYTES - logEnd, 0);
    filler.writeInt32BE(MAGIC_BLANK, 4);
    files.damage(LOG_FILE, logEnd, filler);
    await open();
    await stop();
    assert.equal(readCleanStop(files, PATH)!.logEnd, LOG_BYTES);
    assert.equal(await isWalked(), false);
    await open();
    assert.equal(store!.append(draft("T", "next")).physicalOffset, LOG_BYTES);
  });

  test("the state outlives a power cut that follows", async () => {
    for (let seed = 0; seed < 20; seed++) {
      files = files.crash(new SeededRandom(seed));
      assert.equal(await isWalked(), false);
    }
  });

  test("a message appended by another program is found", async () => {
    appendBehindOurBack(20, Date.now());
    const notes = await logged(async () => {
      await open();
    }, "info");
    assert.match(notes.join(), /another program has used this store/);
    assert.deepEqual((await bodiesOf(store!, "T")).slice(-2).map((body) => body.trim()), ["m19", "behind"]);
    assert.equal(store!.append(draft("T", "next")).queueOffset, 21);
  });

  test("any difference makes the start scan the log", async () => {
    const differences: [string, () => void][] = [
      ["no state", () => files.remove(PATH)],
      ["a state cut short", () => files.replace(PATH, files.read(PATH).subarray(0, 50))],
      ["no state at all", () => files.replace(PATH, new TextEncoder().encode("null"))],
      ["numbers that are none", () => files.replace(PATH, edited({ logEnd: -1 }))],
      ["another end", () => files.replace(PATH, edited({ logEnd: 100 }))],
      ["another last message", () => files.replace(PATH, edited({ lastRecordOffset: 0 }))],
      ["other queues", () => files.replace(PATH, edited({ queueCount: 2 }))],
      ["other ends of queues", () => files.replace(PATH, edited({ queueEnds: 19 }))],
      ["a checkpoint that was written again", () => {
        const bytes = new Uint8Array(8);
        writeLong(Buffer.from(bytes.buffer), Date.now() + 1, 0);
        files.damage("/store/checkpoint", 16, bytes);
      }],
      ["bytes behind the end", () => files.damage(LOG_FILE, readCleanStop(files, PATH)!.logEnd + 4000, ONE)],
    ];
    for (const [what, differ] of differences) {
      const copy = copyOf(files);
      differ();
      assert.equal(await isWalked(), true, what);
      files = copy;
    }
  });

  test("a state that can't be written only costs time", async () => {
    await open();
    files.fail({ operation: "create", code: "ENOSPC", path: /clean_stop/, times: 5 });
    store!.append(draft("T", "last"));
    await visible(store!);
    await stop();
    assert.equal(files.stat("/store/abort"), undefined);
    assert.equal(await isWalked(), true);
    await open();
    assert.equal((await bodiesOf(store!, "T")).length, 21);
  });

  test("a store without messages leaves no state", async () => {
    files = new MemoryFiles();
    await open();
    await stop();
    assert.equal(files.stat(PATH), undefined);
    await open();
  });

  test("a state with a bad number is ignored, and one with a bad fingerprint loses only that", async () => {
    const { queues, ...numbers } = readCleanStop(files, PATH)!;
    const read = (change: Record<string, unknown>) => {
      files.replace(PATH, edited({ ...numbers, queues, ...change }));
      return readCleanStop(files, PATH);
    };
    const lines = await logged(() => {
      for (const name of Object.keys(numbers)) {
        const results = [0, -1, 0.5].map((value) => read({ [name]: value }) !== undefined);
        assert.deepEqual(results, [true, false, false], name);
      }
    });
    assert.deepEqual(lines, Array(14).fill(`${PATH} is corrupt; ignored`));
    const bad = [...Object.keys(queues!), "deletedTopics"].map((name) => ({ ...queues, [name]: "text" }));
    for (const fingerprint of [null, undefined, ...bad]) {
      assert.deepEqual(read({ queues: fingerprint }), { ...numbers, queues: undefined });
    }
  });

  test("saved queues count only while their whole fingerprint fits, and not for deleted topics", () => {
    const left = readCleanStop(files, PATH)!.queues!;
    const places = {
      files,
      queueStates: "/store/rmq/queues.json",
      consumeQueue: "/store/consumequeue",
      checkpoint: "/store/checkpoint",
    };
    const topicsOf = (change: object, hasExtensions = false) => {
      const table = { hasExtensions, fileBytes: left.queueFileBytes } as never;
      const states = savedQueues({ ...left, ...change }, places, table, 0);
      return states && [...states.keys()];
    };
    assert.deepEqual([topicsOf({}), topicsOf({ deletedTopics: ["T"] }), topicsOf({}, true)], [
      ["T"],
      [],
      undefined,
    ]);
    for (const [name, value] of Object.entries(left)) {
      assert.equal(topicsOf({ [name]: value + 1 }), undefined, name);
    }
    files.setModified(places.checkpoint, left.checkpointSecond * 1000 + 999);
    assert.deepEqual(topicsOf({}), ["T"]);
  });

  test("up to 1000 deleted topics are noted once each, and a note that fails is reported", async () => {
    const { queues } = readCleanStop(files, PATH)!;
    const forget = (topic: string) => {
      forgetSavedQueues(files, { cleanStop: PATH } as never, topic);
      return readCleanStop(files, PATH)!.queues?.deletedTopics;
    };
    assert.deepEqual(["A", "B", "A"].map(forget), [["A"], ["A", "B"], ["A", "B"]]);
    files.fail({ operation: "create", code: "ENOSPC", path: /clean_stop/ });
    assert.match((await logged(() => forget("C"))).join(), /the deleted messages of C may reappear/);
    files.replace(PATH, edited({ queues: { ...queues, deletedTopics: Array(999).fill("A") } }));
    const counts = () => ["B", "C", "D"].map((topic) => forget(topic)?.length);
    assert.deepEqual(await logged(() => assert.deepEqual(counts(), [1000, undefined, undefined])), []);
  });

  test("a log fits a state only with all its times, and up to a filler that fills the last file", () => {
    const state = readCleanStop(files, PATH)!;
    const fits = (change: object) => {
      const log = segmentFiles(files, LOG_BYTES, { directory: "/store/commitlog" });
      return confirmLog({ ...state, ...change }, log, { values: state } as never) !== undefined;
    };
    assert.equal(fits({}), true);
    for (
      const name of [
        "physicMsgTimestampMs",
        "logicsMsgTimestampMs",
        "indexMsgTimestampMs",
        "logEnd",
        "lastRecordOffset",
      ] as const
    ) {
      assert.equal(fits({ [name]: state[name] + 1 }), false, name);
    }
    const fitsFiller = (missingBytes: number, magic: number, logEnd = LOG_BYTES) => {
      const filler = Buffer.alloc(BLANK_BYTES);
      filler.writeInt32BE(logEnd - state.logEnd - missingBytes, 0);
      filler.writeInt32BE(magic, 4);
      files.damage(LOG_FILE, state.logEnd, filler);
      return fits({ logEnd });
    };
    assert.deepEqual(
      [
        fitsFiller(1, MAGIC_BLANK),
        fitsFiller(0, 0),
        fitsFiller(0, MAGIC_BLANK, LOG_BYTES - 1),
        fitsFiller(0, MAGIC_BLANK),
      ],
      [false, false, false, true],
    );
    files.create(`/store/commitlog/${String(LOG_BYTES).padStart(20, "0")}`, LOG_BYTES).close();
    assert.equal(fits({ logEnd: LOG_BYTES }), false);
  });

  function edited(change: Record<string, unknown>): Uint8Array {
    const state = JSON.parse(new TextDecoder().decode(files.read(PATH)));
    return new TextEncoder().encode(JSON.stringify({ ...state, ...change }));
  }
});

const ONE = Uint8Array.of(1);
