// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { basename } from "node:path";
import { test } from "node:test";
import { Topics } from "../../../../src/broker/topics/topics.ts";
import { readLiveTables, readTables } from "../../../../src/cli/store/tables.ts";
import { topicConfig } from "../../../../src/protocol/bodies/topic_config.ts";
import { Findings } from "../../../../src/store/inspect/findings.ts";
import type { StoreReader } from "../../../../src/store/inspect/reader.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { SYSTEM_TOPICS } from "../../../harness/system_topics.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { turns } from "../../../harness/until.ts";

const WHOLE = '{"dataVersion":{"counter":1},"topicConfigTable":{"T":{"topicName":"T"}}}';

/** A store whose table of topics is as `contents` says, one after the other. */
function readerOf(contents: readonly string[]): StoreReader {
  let reads = 0;
  const reader: Pick<StoreReader, "list" | "read"> = {
    list: () => ["topics.json"],
    read(path) {
      if (basename(path) !== "topics.json") throw Object.assign(new Error("none"), { code: "ENOENT" });
      return Buffer.from(contents[Math.min(reads++, contents.length - 1)]);
    },
  };
  return reader as StoreReader;
}

test("a table that is being written is read again until it is complete", async () => {
  const findings = new Findings();
  let pauses = 0;
  const reader = readerOf(["", "", WHOLE.slice(0, 30), WHOLE.slice(0, 30), WHOLE]);
  const { topics } = await readLiveTables(reader, "/store", findings, () => Promise.resolve(pauses++));
  assert.deepEqual([...topics!], ["T"]);
  assert.deepEqual(findings.list, []);
  assert.ok(pauses > 0);
});

test("a table that stays broken is reported", async () => {
  const findings = new Findings();
  await readLiveTables(readerOf([WHOLE.slice(0, 30)]), "/store", findings, () => Promise.resolve());
  assert.deepEqual(findings.list.map(({ kind }) => kind), ["CONFIG_UNREADABLE"]);
});

/** The topics of a broker whose table is so large that it keeps a journal. */
function openTopics(files: MemoryFiles, clock: ManualClock): Topics {
  return Topics.open({
    files,
    clock,
    directory: "/store/config",
    settings: () => ({ autoCreateTopic: true }),
    ...SYSTEM_TOPICS,
    maxPlainTopics: 0,
  });
}

function tablesOf(files: MemoryFiles, findings?: Findings) {
  const reader: Pick<StoreReader, "list" | "read"> = files;
  return readTables(reader as StoreReader, "/store", findings);
}

function newDisk(): MemoryFiles {
  const files = new MemoryFiles();
  files.makeDirectory("/store/config");
  for (const directory of ["/", "/store", "/store/config"]) files.syncDirectory(directory);
  return files;
}

test("topics that exist only in the journal are found", async () => {
  for (const isWrittenBetween of [false, true]) {
    for (let seed = 0; seed < 10; seed++) {
      let files = newDisk();
      const clock = new ManualClock();
      let topics = openTopics(files, clock);
      for (const name of ["a", "b"]) topics.update(topicConfig(name, {}));
      if (isWrittenBetween) {
        clock.advance(1000);
        await turns(30);
      }
      topics.update(topicConfig("batches", { attributes: new Map([["+queue.type", "BatchCQ"]]) }));
      topics.delete("b");
      files = seed === 0 ? files.kill() : files.crash(new SeededRandom(seed));
      const findings = new Findings();
      const tables = tablesOf(files, findings);
      assert.deepEqual(findings.list, []);
      assert.ok(tables.topics!.has("a") && tables.topics!.has("batches") && !tables.topics!.has("b"));
      assert.deepEqual([...tables.batchTopics!], ["batches"]);
      topics = openTopics(files, clock);
      for (const name of tables.topics!) assert.ok(topics.has(name), name);
      await topics.close();
    }
  }
});

test("topics just moved from the journal to the table are found", () => {
  const files = newDisk();
  const topics = openTopics(files, new ManualClock());
  topics.update(topicConfig("a", {}));
  const reader: Pick<StoreReader, "list" | "read"> = {
    list(directory) {
      const names = files.list(directory);
      if (directory.endsWith("rmq")) topics.flush();
      return names;
    },
    read: (path) => files.read(path),
  };
  const findings = new Findings();
  assert.ok(readTables(reader as StoreReader, "/store", findings).topics!.has("a"));
  assert.deepEqual(findings.list, []);
});

test("where the log ended when topics were deleted is known", () => {
  const files = newDisk();
  files.makeDirectory("/store/rmq");
  files.replace("/store/rmq/deleted_topics.json", new TextEncoder().encode('{"ends":{"a":100}}'));
  const findings = new Findings();
  assert.deepEqual(tablesOf(files, findings).deletedUpTo, new Map([["a", 100]]));
  assert.deepEqual(findings.list, []);
});

test("an unreadable journal or table is reported, and topics count as unknown", () => {
  for (
    const [path, kind] of [[/journal/, "TOPICS_JOURNAL_UNREADABLE"], [/json/, "CONFIG_UNREADABLE"]] as const
  ) {
    const files = newDisk();
    const topics = openTopics(files, new ManualClock());
    topics.update(topicConfig("b", {}));
    topics.flush();
    topics.update(topicConfig("a", {}));
    files.fail({ operation: "read", code: "EIO", path, times: 10 });
    const findings = new Findings();
    assert.equal(tablesOf(files, findings).topics, undefined);
    assert.equal(findings.list[0].kind, kind);
  }
});
