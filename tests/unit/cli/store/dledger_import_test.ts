// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { afterEach, beforeEach, test } from "node:test";
import { storeImportCommand } from "../../../../src/cli/store/import/command.ts";
import { SysFlag } from "../../../../src/protocol/message/sys_flag.ts";
import { diskFiles } from "../../../../src/store/files/disk_files.ts";
import { segmentPath } from "../../../../src/store/files/segment_files.ts";
import { QueueWriter } from "../../../../src/store/inspect/queue_writer.ts";
import { bodiesOf, openStore, temporaryDirectory } from "../../../harness/store.ts";
import { flip, placesOf } from "../../store/inspect/planted_store.ts";
import { Rmq } from "../admin/rmq.ts";
import { digestsOf, DLedgerStore, FILE_BYTES, SIZES } from "./dledger_steps.ts";

let home: ReturnType<typeof temporaryDirectory>;
const at = (...path: string[]) => join(home.path, ...path);

beforeEach(() => {
  home = temporaryDirectory();
  const peers = "dLegerPeers=n0-mq1:40911;n1-mq2:40911;n2-mq3:40911";
  writeFileSync(at("broker.conf"), ["enableDLegerCommitLog=true", peers, ...SIZES].join("\n"));
});
afterEach(() => home.remove());

async function runImport(args: string[], files = diskFiles, stopRequested = new Promise<void>(() => {})) {
  let output = "";
  const print = (text: string) => void (output += text);
  const all = [...args, "-c", at("broker.conf"), "--to", at("new"), "--yes"];
  await storeImportCommand(files).run(all, { print, complain: print, stopRequested });
  return output;
}

async function orders(): Promise<string[]> {
  const { status, out } = await new Rmq("").run(["store", "verify", at("new")]);
  assert.equal(status, 0, out);
  const store = await openStore(at("new"));
  const bodies = await bodiesOf(store, "Orders", 0).finally(() => store.close());
  return bodies.map((body) => body.trim());
}

const numbered = (count: number) => Array.from({ length: count }, (_, index) => `order-${index}`);

test("the highest term wins over a longer log, and the tables come from the member that consumers used", async () => {
  const [deposed, behind, best] = ["deposed", "behind", "best"].map((name) => new DLedgerStore(at(name)));
  deposed.addOrders(45);
  for (const [member, count] of [[behind, 1], [best, 3]] as const) {
    member.addOrders(37);
    member.addOrders(count, 2);
  }
  const sources = [deposed.save(), behind.save({ consumed: 7 }), best.save({ committedIndex: 35 })];
  const before = digestsOf(home.path);
  const preview = await runImport([...sources, "--dry-run"]);
  assert.match(preview, /best, the most complete:\n {2}40 messages.*\n {2}4 of them beyond the checkpoint/);
  assert.match(preview, /behind, whose tables/);
  assert.doesNotMatch(preview, /Warning/);
  assert.deepEqual(digestsOf(home.path), before);
  assert.match(await runImport([sources[2], "--dry-run"]), /Compare at least 2 of the 3[^]*--tables-from/);

  const sourcesBefore = sources.map(digestsOf);
  await runImport(sources);
  assert.deepEqual(sources.map(digestsOf), sourcesBefore);
  assert.deepEqual(await orders(), numbered(40));
  assert.match(new TextDecoder().decode(diskFiles.read(at("new/config/consumerOffset.json"))), /"0":7/);
});

test("old offsets name no message, commits point at their halves, and files keep their age", async () => {
  const member = new DLedgerStore(at("old"), 5 * FILE_BYTES + 700);
  member.addOrders(20);
  const half = member.add("RMQ_SYS_TRANS_HALF_TOPIC", "half");
  member.addOrders(20);
  member.add("Orders", "paid", 1, { sysFlag: SysFlag.TRANSACTION_COMMIT, preparedTransactionOffset: half });
  member.save({ committedIndex: 41 });
  utimesSync(member.placeOf(5 * FILE_BYTES)[0], 1000, 1000);
  const idle = new QueueWriter(diskFiles, at("old/consumequeue/Idle/0"), 1000);
  idle.put(76, 48, 200, 0);
  await idle.finish();
  await runImport([at("old")]);

  const places = await placesOf(at("new"));
  assert.ok(places[0].physicalOffset >= member.end);
  assert.equal(statSync(segmentPath(at("new/commitlog"), places[0].physicalOffset)).mtimeMs, 1_000_000);
  assert.equal((await orders()).length, 41);
  const store = await openStore(at("new"));
  const commit = store.readMessage(places.at(-1)!.physicalOffset)!;
  assert.equal(store.readMessage(commit.preparedTransactionOffset)?.topic, "RMQ_SYS_TRANS_HALF_TOPIC");
  assert.equal(store.maxOffset("Idle", 0), 77);
  await store.close();
});

test("a deleted topic stays deleted, and a topic that only the last entries know is kept", async () => {
  const member = new DLedgerStore(at("old"));
  member.add("Deleted", "gone");
  member.add("Fresh", "new");
  assert.match(await runImport([member.save({ committedIndex: 0 })]), /the tables lack Fresh/);
  assert.deepEqual(readdirSync(at("new/consumequeue")), ["Fresh"]);
});

test("a torn last entry ends the log, and damage before others is refused", async () => {
  const member = new DLedgerStore(at("old"));
  const offsets = member.addOrders(40);
  member.save();
  flip(...member.placeOf(offsets[39] + 500));
  await runImport([at("old")]);
  assert.deepEqual(await orders(), numbered(39));
  rmSync(at("new"), { recursive: true });
  flip(...member.placeOf(offsets[3] + 500));
  await assert.rejects(runImport([at("old")]), /is damaged at byte \d+, and goes on with entry 4/);
  assert.ok(!existsSync(at("new")));
});

test("entries of a deposed leader behind the end are left out", async () => {
  const member = new DLedgerStore(at("old"));
  const offsets = member.addOrders(10);
  member.end = offsets[0] - 48;
  member.add("Orders", "shorter", 2);
  assert.match(await runImport([member.save(), "--dry-run"]), /last term 2.*\n.*\n {2}1 message /);
});

test("an import that dies at any change is completed by the next one, and no broker starts between", async () => {
  const member = new DLedgerStore(at("old"));
  member.addOrders(30);
  member.save();
  await assert.rejects(runImport([at("old")], diskFiles, Promise.resolve()), /stopped/);
  for (let limit = 0;; limit++) {
    rmSync(at("new"), { recursive: true, force: true });
    let changeCount = 0;
    const mortal = new Proxy(diskFiles, {
      get: (files, name: string) => (...args: unknown[]) => {
        if (/^(create|replace|rename|remove)/.test(name) && changeCount++ >= limit) throw new Error("killed");
        return name.startsWith("sync") ? Promise.resolve() : Reflect.get(files, name).apply(files, args);
      },
    });
    if (await runImport([at("old")], mortal).then(() => true, ({ message }) => message !== "killed")) break;
    if (existsSync(at("new/commitlog"))) await assert.rejects(openStore(at("new")), /has not finished/);
    await runImport([at("old")]);
    assert.deepEqual(await orders(), numbered(30), `change ${limit}`);
  }
  assert.deepEqual(await orders(), numbered(30));
});

test("what would overwrite or leave out data is refused", async () => {
  const member = new DLedgerStore(at("old"));
  member.addOrders(40);
  member.save({ committedIndex: 39 });
  const fails = async (error: RegExp, ...args: string[]) => {
    assert.match((await new Rmq("").run(["store", ...args])).err, error);
  };
  const config = ["-c", at("broker.conf")];
  await fails(/DLedger.*rmq store import/, "verify", at("old"), "--repair");
  await fails(/--configFile/, "import", at("old"));
  await fails(/name it with --to/, "import", at("old"), ...config);
  await fails(/must lie outside/, "import", at("old"), ...config, "--to", at("old/new"));
  await fails(/pass --yes/, "import", at("old"), ...config, "--to", at("new"));
  mkdirSync(at("new/config"), { recursive: true });
  await assert.rejects(runImport([at("old")]), /is not empty/);
  rmSync(at("new"), { recursive: true });

  renameSync(at("old/dledger-n0/data"), at("elsewhere"));
  await assert.rejects(runImport([at("old")]), /--dledger-log/);
  assert.match(await runImport([at("old"), "--dledger-log", at("elsewhere"), "--dry-run"]), /40 messages/);
  rmSync(segmentPath(at("elsewhere"), FILE_BYTES));
  await assert.rejects(runImport([at("old"), "--dledger-log", at("elsewhere")]), /lacks a file/);
});
