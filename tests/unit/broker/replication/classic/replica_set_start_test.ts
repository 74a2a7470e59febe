// SPDX-License-Identifier: Apache-2.0
/** Whom a starting master asks for the log that it may have lost, and for how long. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type CatchUpOptions,
  catchUpWithSlaves,
} from "../../../../../src/broker/replication/classic/replica_set.ts";
import { encodeJson } from "../../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { makeDurableDirectory } from "../../../../../src/store/files/make_directory.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../../harness/memory_files.ts";
import { turns } from "../../../../harness/until.ts";

interface Start {
  /** What the name server lists, by broker id; null if it does not answer. */
  readonly listed?: Record<number, string> | null;
  /** What it lists from the second question on. */
  readonly listedLater?: Record<number, string>;
  readonly known?: string[];
  /** The slave that had more at the previous start. */
  readonly lackingAt?: string;
  /** The master that this broker has followed since it last was one. */
  readonly followed?: string;
  readonly wasLeftCleanly?: boolean;
  readonly machineWasRestarted?: boolean;
  readonly logEnd?: number;
  /** These answer as masters of the set. All others are silent. */
  readonly masters?: string[];
  readonly formerMaster?: string;
}

/** Starts the master at own:1. @returns the brokers that it has asked, and whether it waited or failed */
async function start(given: Start): Promise<string> {
  const { listed = {}, known = [], wasLeftCleanly = true, machineWasRestarted = false, logEnd = 100 } = given;
  const clock = new ManualClock();
  const files = new MemoryFiles();
  for (const name of ["rmq", "config"]) makeDurableDirectory(files, `/store/${name}`);
  if (given.followed) files.replace("/store/rmq/master.json", encodeJson({ address: given.followed }));
  const asked = new Set<string>();
  const listings = [listed];
  async function request(address: string, { code }: { code: number }) {
    if (address === "names:1" && listed !== null) {
      return {
        code: 0,
        body: encodeJson({
          brokerAddrTable: { a: { brokerAddrs: listings.pop() ?? given.listedLater ?? listed } },
        }),
      };
    }
    if (address !== "names:1") asked.add(address);
    if (!given.masters?.includes(address)) throw new RemotingIoError("no answer");
    if (code === RequestCode.GET_BROKER_CONFIG) {
      return { code: 0, body: new TextEncoder().encode("brokerRole=SYNC_MASTER") };
    }
    return { code: 0, body: encodeJson({ master: true, table: { commitLogMaxOffset: "0" } }) };
  }
  const settings = {
    brokerName: "a",
    clusterName: "C",
    storeDirectory: "/store",
    nameServerAddresses: ["names:1"],
    advertisedHost: "own",
    listenPort: 1,
  };
  let outcome: string | undefined;
  catchUpWithSlaves({
    files,
    clock,
    settings,
    client: { request },
    store: { minPhysicalOffset: 0, maxPhysicalOffset: logEnd, directory: { wasLeftCleanly } },
    knownSlaves: {
      addresses: known,
      machineWasRestarted,
      isFormerMaster: (address: string) => address === given.formerMaster,
    },
    lacking: {
      beyond: () => given.lackingAt && { slave: given.lackingAt, endOffset: 200, asMasterFrom: -1 },
      note() {},
    },
  } as unknown as CatchUpOptions).then(
    () => outcome = clock.monotonicMs() > 0 ? "waited" : "at once",
    () => outcome = "failed",
  );
  for (await turns(1); outcome === undefined; await turns(1)) clock.advance(10_000);
  return [...[...asked].sort(), outcome].join();
}

const CRASHED = { wasLeftCleanly: false, machineWasRestarted: true };

test("a master asks the slaves that it knows, the members that are listed, and the holder of a missing part", async () => {
  assert.equal(await start({ listed: { 0: "own:1" } }), "at once");
  assert.equal(await start({ known: ["k:1"], listed: { 0: "m:1", 1: "s:1" } }), "k:1,m:1,s:1,at once");
  assert.equal(await start({ lackingAt: "h:1" }), "h:1,failed");
  assert.equal(await start({ lackingAt: "own:1" }), "failed", "it has inherited the holder's address");
});

test("a promoted slave asks its former master itself only if no name server answers", async () => {
  assert.deepEqual([await start({ followed: "m:1", listed: null }), await start({ followed: "m:1" })], [
    "m:1,at once",
    "at once",
  ]);
});

test("silent slaves are waited for only after a crash of the machine, or with a new disk", async () => {
  const known = ["k:1"];
  assert.equal(await start({ known, ...CRASHED }), "k:1,waited");
  assert.equal(await start({ listed: { 1: "s:1" }, logEnd: 0 }), "s:1,waited");
  for (const harmless of [{ wasLeftCleanly: false }, { machineWasRestarted: true }, { logEnd: 0 }]) {
    assert.equal(await start({ known, ...harmless }), "k:1,at once");
  }
});

test("an address that is listed as master is waited for only if it was a slave's", async () => {
  assert.equal(await start({ listed: { 0: "m:1" }, ...CRASHED }), "m:1,at once");
  assert.equal(await start({ listed: { 0: "m:1" }, known: ["m:1"], ...CRASHED }), "m:1,waited");
});

test("a slave whose address the master has inherited is looked for at the name servers after a crash", async () => {
  const listedLater = { 0: "m:1", 1: "moved:1" };
  assert.equal(await start({ known: ["own:1"], listedLater }), "at once");
  assert.equal(await start({ known: ["own:1"], listedLater, ...CRASHED }), "m:1,moved:1,own:1,waited");
  assert.equal(await start({ known: ["k:1"], listedLater: { 0: "own:1" }, ...CRASHED }), "k:1,waited");
});

test("a master starts beside the one that it has replaced, unless it has been a slave again since", async () => {
  const beside = { listed: { 0: "m:1" }, masters: ["m:1"] };
  assert.equal(await start({ ...beside, formerMaster: "m:1" }), "m:1,at once");
  assert.deepEqual(
    [await start(beside), await start({ ...beside, formerMaster: "m:1", followed: "m:1" })],
    Array(2).fill("m:1,failed"),
  );
});
