// SPDX-License-Identifier: Apache-2.0
/** What a broker does to its tables between the recovery of its log and its first request. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { openReplicaNotes, reconcileTables } from "../../../../../src/broker/replication/classic/open.ts";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { makeDurableDirectory } from "../../../../../src/store/files/make_directory.ts";
import { logged } from "../../../../harness/logged.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";

const SETTINGS = {
  storeDirectory: "/store",
  brokerName: "a",
  clusterName: "C",
  nameServerAddresses: [],
  advertisedHost: "own",
  listenPort: 1,
};

async function stepsOf({ isSlave = false, controllerMode = false, cutCount = 0 }, files = new MemoryFiles()) {
  const steps: string[] = [];
  const step = (name: string, result?: unknown) => () => (steps.push(name), result);
  makeDurableDirectory(files, "/store/rmq");
  const context = {
    files,
    clock: new ManualClock(),
    isSlave,
    settings: () => ({ ...SETTINGS, controllerMode }),
  };
  await reconcileTables(context as never, {
    store: { directory: {} },
    offsets: { cutAbove: step("clamp offsets", cutCount), flush: step("save offsets") },
    deletedTopics: { forgetMessages: step("forget deleted messages"), clampToLog: step("clamp deletions") },
    lacking: { beyond: step("look for slaves") },
    knownSlaves: { addresses: [], succeed: (master: string) => steps.push(`succeed ${master}`) },
  } as never, {} as never);
  return steps.join();
}

test("only a classic master looks for slaves, and only a classic slave trusts the deletions that it has copied", async () => {
  assert.equal(await stepsOf({}), "clamp offsets,look for slaves,clamp deletions,clamp offsets");
  assert.equal(await stepsOf({ controllerMode: true }), "clamp offsets,clamp deletions,clamp offsets");
  assert.equal(await stepsOf({ isSlave: true }), "forget deleted messages,clamp offsets");
  assert.equal(
    await stepsOf({ isSlave: true, controllerMode: true, cutCount: 1 }),
    "clamp offsets,save offsets",
  );
});

test("a promoted slave notes whom it replaces, also from a damaged note, and drops its state as a slave", async () => {
  for (
    const [note, master] of [[encodeJson({ address: "m:1" }), "m:1"], [Uint8Array.of(1), undefined]] as const
  ) {
    const files = new MemoryFiles();
    makeDurableDirectory(files, "/store/rmq");
    for (const name of ["master.json", "master.json.bak", "own_positions.json"]) {
      files.replace(`/store/rmq/${name}`, note);
    }
    assert.ok((await stepsOf({ controllerMode: true }, files)).endsWith(`succeed ${master}`));
    assert.deepEqual(files.list("/store/rmq"), []);
  }
});

test("a store of a controlled set is warned of in classic mode alone", async () => {
  const files = new MemoryFiles();
  const warningsWith = async (controllerMode: boolean) =>
    (await logged(() => stepsOf({ isSlave: true, controllerMode }, files))).length;
  assert.equal(await warningsWith(false), 0);
  files.replace("/store/epochFileCheckpoint", Uint8Array.of(1));
  assert.deepEqual([await warningsWith(false), await warningsWith(true)], [1, 0]);
});

test("only a slave has the files of a slave, and it keeps the note of a missing log under any name", () => {
  const files = new MemoryFiles();
  const notesOf = (brokerRole: string, brokerName: string) =>
    openReplicaNotes(
      {
        files,
        clock: new ManualClock(),
        settings: () => ({ ...SETTINGS, brokerRole, brokerName }),
        onStop() {},
      } as never,
      {} as never,
    );
  notesOf("SYNC_MASTER", "a").lacking.note({ slave: "s:1", endOffset: 200, asMasterFrom: -1 });
  const factsOf = (...given: Parameters<typeof notesOf>) => {
    const { lacking, ownPositions, masterNote } = notesOf(...given);
    return [lacking.beyond(100), ownPositions, masterNote].map((one) => one !== undefined);
  };
  assert.deepEqual([factsOf("SYNC_MASTER", "a"), factsOf("SYNC_MASTER", "b"), factsOf("SLAVE", "b")], [
    [true, false, false],
    [false, false, false],
    [true, true, true],
  ]);
});
