// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { getLogger, reset } from "@logtape/logtape";
import { UsageError } from "../../../../src/base/usage_error.ts";
import { logAs } from "../../../../src/cli/process/log_format.ts";
import { configureLogging, type LogOptions } from "../../../../src/cli/process/logging.ts";

describe("logging", () => {
  let directory: string;
  let complaints: string;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "rmq-logs-"));
    complaints = "";
  });

  afterEach(async () => {
    await reset();
    rmSync(directory, { recursive: true, force: true });
  });

  const start = (given: LogOptions, logDirectory?: string) =>
    configureLogging(given, "broker", { complain: (text) => void (complaints += text), logDirectory });
  const store = getLogger(["rmq", "store"]);
  const broker = getLogger(["rmq", "broker"]);
  const read = (name: string) => readFileSync(join(directory, name), "utf8");

  for (const format of ["text", "json"]) {
    test(`a client's text controls no terminal and forges no line in ${format} logs`, async () => {
      await start({ "log-format": format }, directory);
      const text = "a\x1b[2J\u009b\u202e\r\nforged";
      broker.warn("{text} {list} {error}", { text, list: [text], error: new Error(text) });
      for (const written of [read("broker.log"), complaints]) {
        assert.doesNotMatch(written, /(?!\n)[\p{Cc}\p{Bidi_Control}]|^forged/mu);
        assert.match(written, /\\u009b\\u202e/);
      }
      if (format === "json") assert.equal(JSON.parse(read("broker.log")).properties.text, text);
    });
  }

  test("what the rooms say goes to files named as Apache's; warnings to standard error too", async () => {
    await start({}, directory);
    store.info("opened {path}", { path: "/store" });
    broker.warn("the disk is nearly full");
    broker.debug("nobody wants to know");
    assert.match(read("store.log"), /^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d.*\[INF\] rmq·store: opened \/store\n$/);
    assert.match(read("broker.log"), /\[WRN\] rmq·broker: the disk is nearly full\n$/);
    assert.doesNotMatch(read("broker.log"), /nobody|opened/);
    assert.match(complaints, /nearly full/);
    assert.doesNotMatch(complaints, /opened/);
    assert.deepEqual(readdirSync(directory).sort(), ["broker.log", "store.log"]);
  });

  test("what the system says of a file is a sentence", async () => {
    await start({}, directory);
    try {
      writeFileSync(join(directory, "missing", "file"), "");
    } catch (error) {
      store.warn("no file: {error}", { error });
    }
    assert.match(complaints, /rmq·store: no file: .*(ENOENT|os error 2).*\n$/);
    assert.equal(complaints.split("\n").length, 2);
    assert.equal(read("store.log"), complaints);
  });

  test("an event is one line without object dumps, and an error tells where it was thrown", async () => {
    await start({}, directory);
    const error = new TypeError("no\nway", { cause: new Error("deeper") });
    broker.info("{config}", { config: { perm: 6, attributes: new Map([["a", "b"]]), ids: [1, 2] } });
    broker.warn("{error}", { error });
    broker.error("{error}", { error });
    const lines = read("broker.log").trimEnd().split("\n").map((line) => line.split("rmq·broker: ")[1]);
    assert.deepEqual(lines.slice(0, 2), [
      "perm=6, attributes=(a=b), ids=(1, 2)",
      "TypeError: no\\nway (caused by Error: deeper)",
    ]);
    assert.match(lines[2], /^TypeError: no\\nway \(caused by Error: deeper\) \[at .*logging_test\.ts.*\]$/);
    assert.equal(lines.length, 3);
  });

  test("each line names its broker", async () => {
    await start({ "log-format": "json" }, directory);
    logAs("broker-a:10921");
    store.warn("slow");
    assert.match(complaints, /\[WRN\] broker-a:10921 rmq·store: slow\n$/);
    assert.equal(JSON.parse(read("store.log")).properties.server, "broker-a:10921");
  });

  test("--log-dir wins, and none writes none", async () => {
    const other = join(directory, "a", "b");
    await start({ "log-dir": other }, directory);
    broker.info("here");
    assert.ok(existsSync(join(other, "broker.log")));
    await start({ "log-dir": "none" }, directory);
    broker.info("nowhere");
    assert.deepEqual(readdirSync(directory), ["a"]);
    await start({});
    broker.warn("only said");
    assert.match(complaints, /only said/);
  });

  test("lines of JSON, one for each record", async () => {
    await start({ "log-format": "json" }, directory);
    broker.info("two\nlines {n}", { n: 5 });
    const record = JSON.parse(read("broker.log"));
    assert.equal(record.level, "INFO");
    assert.match(record.message, /two\nlines 5/);
  });

  test("files are rolled by size, and so many are kept", async () => {
    await start({ "log-size": "1", "log-files": "2" }, directory);
    for (let n = 0; n < 50; n++) broker.info("{text}", { text: "x".repeat(100_000) });
    const files = readdirSync(directory).sort();
    assert.deepEqual(files, ["broker.log", "broker.log.1", "broker.log.2"]);
    for (const name of files) assert.ok(statSync(join(directory, name)).size <= 1.2e6, name);
  });

  test("a file that somebody has taken away is written again when it would be rolled", async () => {
    await start({ "log-size": "1" }, directory);
    const text = "x".repeat(600_000);
    broker.info("first {text}", { text });
    rmSync(join(directory, "broker.log"));
    broker.info("second {text}", { text });
    broker.info("third");
    assert.match(read("broker.log"), /second x+\n.*third\n$/);
    assert.equal(complaints, "");
  });

  test("lines are written again as soon as they can be, and once it is said that they can't", async () => {
    const logs = join(directory, "logs");
    await start({}, logs);
    rmSync(logs, { recursive: true });
    broker.info("lost");
    broker.info("lost, too");
    assert.equal(complaints.match(/lines are missing in .*broker\.log/g)?.length, 1);
    mkdirSync(logs);
    broker.info("here again");
    assert.match(read("logs/broker.log"), /^.*here again\n$/);
  });

  test("--log-level holds for both; a directory that can't be used is said, and no reason to stop", async () => {
    await start({ "log-level": "error" }, directory);
    broker.warn("not wanted");
    assert.equal(complaints, "");
    const file = join(directory, "file");
    writeFileSync(file, "");
    await start({ "log-dir": join(file, "logs") });
    assert.match(complaints, /no log files are written: .*--log-dir none/);
    broker.warn("goes on");
    assert.match(complaints, /goes on/);
  });

  test("values that can't be are refused", async () => {
    const refused: LogOptions[] = [
      { "log-level": "loud" },
      { "log-format": "xml" },
      { "log-size": "0" },
      { "log-files": "-1" },
    ];
    for (const given of refused) await assert.rejects(start(given, directory), UsageError);
  });
});
