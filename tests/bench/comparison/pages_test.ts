// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { pagesOf } from "./pages.ts";
import { formatResults, type Part, type Results, RESULTS_FILE } from "./results.ts";
import { tablesOf } from "./tables.ts";

const read = (path: string) => readFileSync(new URL(`../../../${path}`, import.meta.url), "utf8");

test("the pages and the chart show the saved data; `deno task bench compare --pages` writes them", () => {
  for (const [path, text] of pagesOf(JSON.parse(read(RESULTS_FILE)), read)) {
    assert.equal(read(path), text, path);
  }
});

const cell = (cpuMicrosPerMessage: number, isSteady = true) => ({
  cpuMicrosPerMessage,
  messagesPerSecond: 20_000,
  warmUp: { seconds: 9, isSteady, rates: [19_000, 20_000], compilerShare: 0 },
  rounds: [{ cpuMicrosPerMessage }],
});
const grpc: Part = {
  date: "2026-01-02",
  machine: "2 cores",
  versions: { rmq: "abc", Apache: "5.5.0", Kafka: "4.4.0" },
  rows: { send: { rmq: cell(4), Apache: cell(50) }, receive: { rmq: cell(6), Apache: cell(30, false) } },
  notes: ["Apache failed some requests."],
};

test("a message's whole life is the sum of its steps, with the ratio to rmq", () => {
  assert.match(tablesOf({ grpc }).grpc, /\| whole life +\| +10\.0 µs \| +80\.0 µs \(8\.0×\) \|/);
});

test("a caption names the measured servers, the notes, and a server that was not steady", () => {
  assert.equal(
    tablesOf({ grpc }).grpc.split("\n").at(-1),
    "<sub>2026-01-02, 2 cores; rmq abc, Apache 5.5.0. Apache failed some requests. " +
      "Not yet steady when measured: Apache (receive).</sub>",
  );
});

test("a part without data says how to measure it", () => {
  assert.match(tablesOf({ grpc }).latency, /bench compare --only latency/);
});

test("saved results read back as they were", () => {
  const results: Results = { grpc };
  assert.deepEqual(JSON.parse(formatResults(results)), results);
});
