// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { EpochFile } from "../../../../../src/broker/replication/controlled/epoch_file.ts";
import { Identity } from "../../../../../src/broker/replication/controlled/identity.ts";
import { describeEpochs } from "../../../../../src/broker/replication/log_shipping/controlled/epochs.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { ResponseError } from "../../../../../src/protocol/response_error.ts";
import { logged } from "../../../../harness/logged.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";

const PATH = "/store/file";
const SET = { clusterName: "C", brokerName: "a" };
const log = (maxPhysicalOffset: number, minPhysicalOffset = 0) => ({ minPhysicalOffset, maxPhysicalOffset });
const epochsIn = (files: MemoryFiles, end = 1000) =>
  describeEpochs(new EpochFile(files, PATH, log(end)).entries);

test("epochs cover the log from its start to its end, and no further", () => {
  const files = new MemoryFiles();
  const file = new EpochFile(files, PATH, log(50, 10));
  for (const [epoch, end] of [[1, 50], [2, 50], [4, 50], [5, 90]]) file.begin(epoch, log(end, 10));
  assert.equal(epochsIn(files), "1-10, 2-50, 4-50, 5-90");
  file.begin(6, log(200, 60));
  assert.equal(epochsIn(files), "1-10, 2-50, 4-50, 5-90, 6-200");
  assert.equal(epochsIn(files, 90), "1-10, 2-50, 4-50, 5-90");
  assert.equal(epochsIn(files), "1-10, 2-50, 4-50, 5-90");
});

test("the list stays as short as Apache needs, at the cost of epochs without messages", () => {
  const file = new EpochFile(new MemoryFiles(), PATH, log(0));
  file.replace(Array.from({ length: 1000 }, (_, epoch) => ({ epoch, startOffset: Math.min(epoch, 7) })));
  file.begin(1000, log(9));
  assert.deepEqual([file.entries.length, file.entries[6].epoch, file.entries[7].epoch, file.lastEpoch], [
    1000,
    6,
    8,
    1000,
  ]);
});

test("a damaged epoch file gives way to its backup, but never to an empty list", () => {
  const files = new MemoryFiles();
  const file = new EpochFile(files, PATH, log(0));
  file.begin(1, log(0));
  file.begin(2, log(70));
  files.damage(PATH, files.read(PATH).length - 2, Buffer.from("1"));
  assert.equal(epochsIn(files), "1-0");
  files.damage(`${PATH}.bak`, 0, Buffer.from("2"));
  assert.throws(() => epochsIn(files), /damaged, and so is its \.bak/);
});

test("a broker that dies while it gets an id asks for the same one again", async () => {
  const files = new MemoryFiles();
  const asked: string[] = [];
  const api = (isAnswered: boolean) => ({
    nextBrokerId: () => Promise.resolve(asked.length + 4),
    applyBrokerId(request: { appliedBrokerId: number; registerCheckCode: string }) {
      asked.push(`${request.appliedBrokerId} ${request.registerCheckCode}`);
      return isAnswered ? Promise.resolve() : Promise.reject(new Error("no answer"));
    },
  });
  await assert.rejects(new Identity(files, PATH, SET).obtain(api(false), "h:1;1"));
  assert.equal(await new Identity(files, PATH, SET).obtain(api(true), "h:1;2"), 4);
  assert.deepEqual([asked, files.list("/store")], [["4 h:1;1", "4 h:1;1"], ["file"]]);
  assert.throws(() => new Identity(files, PATH, { ...SET, brokerName: "b" }), /says "C#a#4", not C#b#ID/);
});

function filesWith(text: string): MemoryFiles {
  const files = new MemoryFiles();
  files.makeDirectory("/store");
  files.replace(PATH, Buffer.from(text));
  return files;
}

test("an epoch file without a checksum is read, unless its count, order or form is wrong", async () => {
  assert.deepEqual(
    await logged(() => assert.equal(epochsIn(filesWith("2\r\n0\r\n10-0\r\n21-300\r\n")), "10-0, 21-300")),
    [],
  );
  for (const text of ["1\n0\n1-0\n2-5\n", "2\n0\n2-0\n1-5\n", "x1\n0\n1-0\n", "1\n0\n1-0\nx", ""]) {
    assert.throws(() => epochsIn(filesWith(text)), /damaged/, text);
  }
});

test("an emptied list leaves no backup that Apache would read, and an unchanged one is not written", () => {
  const files = new MemoryFiles();
  const file = new EpochFile(files, PATH, log(0));
  assert.deepEqual([file.lastEpoch, files.stat(PATH)], [-1, undefined]);
  file.begin(1, log(0));
  file.begin(2, log(70));
  file.replace([]);
  assert.deepEqual([files.list("/store"), epochsIn(files)], [["file"], "none"]);
});

test("a full list loses an expired epoch, or else an empty one, or else its second", () => {
  const file = new EpochFile(new MemoryFiles(), PATH, log(0));
  file.replace(Array.from({ length: 1000 }, (_, epoch) => ({ epoch, startOffset: epoch })));
  file.begin(1000, log(5000, 1));
  assert.equal(describeEpochs(file.entries.slice(0, 2)), "1-1, 2-2");
  const firstAfter = (length: number, startOf: (epoch: number) => number) => {
    file.replace(Array.from({ length }, (_, epoch) => ({ epoch, startOffset: startOf(epoch) })));
    file.begin(length, log(5000));
    return file.entries.slice(0, 2).map(({ epoch }) => epoch);
  };
  assert.deepEqual([
    firstAfter(999, (epoch) => epoch),
    firstAfter(1000, (epoch) => epoch),
    firstAfter(1000, (epoch) => Math.max(0, epoch - 1)),
  ], [[0, 1], [0, 2], [1, 2]]);
});

test("an identity is a positive number under the set's name, and an empty file is none", () => {
  const idIn = (text: string) => new Identity(filesWith(text), PATH, SET).id;
  assert.deepEqual([" C#a#12\n", "C#a#7#code", "\n"].map(idIn), [12, 7, undefined]);
  for (const text of ["C#a#0", "C#a#x1", "C#a#1x", "D#a#1", `C#a#${"9".repeat(16)}`]) {
    assert.throws(() => idIn(text), /not C#a#ID/, text);
  }
});

test("a broker asks for another id only if the controller says that its own is taken", async () => {
  const identity = new Identity(new MemoryFiles(), PATH, SET);
  const applied: number[] = [];
  const refusals = [ResponseCode.SYSTEM_ERROR, ResponseCode.CONTROLLER_BROKER_ID_INVALID];
  const api = {
    nextBrokerId: async () => 1 + applied.length,
    async applyBrokerId({ appliedBrokerId }: { appliedBrokerId: number }) {
      applied.push(appliedBrokerId);
      if (refusals.length > 0) throw new ResponseError(refusals.shift()!, "no");
    },
  };
  for (const _ of [1, 2]) await assert.rejects(identity.obtain(api, "code"));
  await identity.obtain(api, "code");
  assert.deepEqual([applied, identity.id], [[1, 1, 3], 3]);
});
