// SPDX-License-Identifier: Apache-2.0
/**
 * JMS commits under torn writes, kills, power cuts and full disks: each message that is consumed from one queue
 * arrives exactly once in two others. `SEEDS=300` sets the number of random runs; `SEED=7` repeats one.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { Bank, GROUP, INVISIBLE_MS, textOf } from "../../unit/broker/jms/bank.ts";
import { SeededRandom } from "../../harness/seeded_random.ts";
import { eachSeed } from "./campaign.ts";

/** Less than the smallest record, so that a write is torn in each one. */
const STEP_BYTES = 150;

test("a commit that is torn in any record, and again in its recovery, has all its effects or none", async () => {
  const bank = await Bank.open();
  const moved: string[] = [];
  const seen = new Set<string>();
  for (let bytes = 0; !seen.has("whole"); bytes += STEP_BYTES) {
    const bodies = [`a${bytes}`, `b${bytes}`];
    for (const body of bodies) await bank.send(body);
    const received = await bank.due([...await bank.pop(), ...await bank.pop()]);
    assert.deepEqual(received.map(textOf), bodies);
    bank.tearNextWrite(bytes);
    assert.notEqual((await bank.transfer(received))?.code, ResponseCode.SUCCESS);
    // The first start stores nothing more, or a decision and some of the missing messages.
    bank.die(1);
    // Recovery itself writes the end of the log once.
    const tear = bank.tearNextWrite(bytes % 450, 1);
    await bank.start();
    bank.die(1);
    await bank.start();
    const isCommitted = (await bank.due(received)).length === 0;
    seen.add(!isCommitted ? "none" : tear.hits > 0 ? "completed" : "whole");
    if (!isCommitted) {
      assert.deepEqual([await bank.bodies("out"), await bank.bodies("audit")], [moved, moved]);
      assert.equal((await bank.transfer(received))?.code, ResponseCode.SUCCESS);
    }
    moved.push(...bodies);
    assert.deepEqual(
      [await bank.bodies("out"), await bank.bodies("audit")],
      [moved, moved],
      `${bytes} bytes`,
    );
  }
  assert.deepEqual([...seen], ["none", "completed", "whole"]);
  await bank.broker!.stop();
});

test("a commit that a full disk interrupts is completed once there is space, behind other messages", async () => {
  // The messages fill several files, so the decision and a part of them are written before the failure.
  const bank = await Bank.open("mappedFileSizeCommitLog=65536");
  const bodies = [..."abcdefgh"].map((letter) => letter.repeat(20_000));
  const fault = bank.files.fail({
    operation: "write",
    path: /commitlog\/0+196608$/,
    code: "ENOSPC",
    times: Infinity,
  });
  const response = await bank.commit([], bodies.map((body) => ["out", body]));
  assert.equal(response?.code, ResponseCode.FLUSH_DISK_TIMEOUT);
  assert.deepEqual(await bank.bodies("out"), bodies.slice(0, 1));
  await bank.pass(3000);
  assert.equal((await bank.commit([], [["out", "refused"]]))?.code, ResponseCode.SERVICE_NOT_AVAILABLE);
  fault.remove();
  while (!await bank.send("other", "audit")) await bank.pass(100);
  await bank.pass(2000);
  assert.deepEqual(await bank.bodies("out"), bodies);
  bank.die(1);
  await bank.start();
  assert.deepEqual(await bank.bodies("out"), bodies);
  await bank.broker!.stop();
});

/** Cuts the power after `prepare`, with several choices of what the disk keeps. */
async function afterPowerCuts(
  pairs: string[],
  prepare: (bank: Bank) => Promise<void>,
  check: (bank: Bank) => Promise<void>,
): Promise<void> {
  for (let seed = 1; seed <= 4; seed++) {
    const bank = await Bank.open(...pairs);
    await bank.send("a");
    await bank.broker!.stop();
    await bank.start();
    await prepare(bank);
    bank.die(1, new SeededRandom(seed));
    await bank.start();
    await check(bank);
    await bank.broker!.stop();
  }
}

test("a power cut that undoes a commit also undoes its acknowledgement", () =>
  afterPowerCuts(["flushConsumerOffsetInterval=100"], async (bank) => {
    const [message] = await bank.pop(1, 3000);
    await bank.transfer([message]);
    await bank.acknowledge(message, 3000);
    await bank.pass(200);
  }, async (bank) => {
    await bank.pass(4000);
    await bank.transfer(await bank.due(await bank.pop()));
    assert.deepEqual(await bank.bodies("out"), ["a"]);
  }));

test("a reset that was confirmed before a power cut delivers consumed messages again", () =>
  afterPowerCuts([], async (bank) => {
    await bank.transfer(await bank.pop());
    await bank.broker!.stop();
    await bank.start();
    const fields = { group: GROUP, topic: "in", timestamp: "0", isForce: "true" };
    const response = await bank.ask({ code: RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, fields });
    assert.equal(response?.code, ResponseCode.SUCCESS);
  }, async (bank) => assert.deepEqual((await bank.due(await bank.pop())).map(textOf), ["a"])));

test("a reset is not confirmed while the disk is too full to record it", async () => {
  const bank = await Bank.open();
  await bank.send("a");
  const received = await bank.pop();
  await bank.transfer(received);
  const fault = bank.files.fail({ operation: "write", path: /commitlog/, code: "ENOSPC", times: Infinity });
  const fields = { group: GROUP, topic: "in", timestamp: "0", isForce: "true" };
  const reset = async () =>
    (await bank.ask({ code: RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, fields }))?.code;
  // The first fails in its write, and the second is refused at once.
  for (const _ of [1, 2]) assert.equal(await reset(), ResponseCode.SERVICE_NOT_AVAILABLE);
  fault.remove();
  await bank.pass(2000);
  assert.equal(await reset(), ResponseCode.SUCCESS);
  assert.deepEqual(await bank.due(received), received);
  await bank.broker!.stop();
});

test("a queue that can't be opened fails its own commits, and no others", async () => {
  const bank = await Bank.open();
  await bank.send("first", "audit");
  await bank.broker!.stop();
  await bank.start();
  const fault = bank.files.fail({ operation: "open", path: /queue\/audit/, code: "EIO", times: Infinity });
  const response = await bank.commit([], [["out", "torn"], ["audit", "torn"]]);
  assert.equal(response?.code, ResponseCode.SERVICE_NOT_AVAILABLE);
  assert.equal((await bank.commit([], [["out", "other"]]))?.code, ResponseCode.SUCCESS);
  fault.remove();
  await bank.pass(2000);
  assert.deepEqual([await bank.bodies("out"), await bank.bodies("audit")], [["other"], ["first"]]);
  await bank.broker!.stop();
});

async function live(random: SeededRandom, flushDiskType: string) {
  const bank = await Bank.open(
    `flushDiskType=${flushDiskType}`,
    "mappedFileSizeCommitLog=16384",
    `enabledAppendPropCRC=${random.next() < 0.3}`,
  );
  const counts = { commits: 0, rejected: 0, dropped: 0, kills: 0, powerCuts: 0 };
  const confirmed = new Set<string>();
  let sentCount = 0;
  const work = async (isAsking: boolean) => {
    const popped = await bank.pop(random.between(1, 6));
    const received = isAsking ? await bank.due(popped) : popped;
    counts.dropped += popped.length - received.length;
    if (received.length === 0) return;
    if (random.next() < 0.1) await bank.pass(INVISIBLE_MS + 4000);
    const response = await bank.transfer(received);
    if (response?.code === ResponseCode.MESSAGE_ILLEGAL) counts.rejected++;
    if (response?.code !== ResponseCode.SUCCESS) return;
    counts.commits++;
    for (const message of received) confirmed.add(textOf(message));
  };
  for (let life = 0; life < 5; life++) {
    const { files } = bank;
    files.dieAt(files.changeCount + random.between(5, 80));
    for (let step = 0; step < 15 && !files.isDead; step++) {
      const dice = random.next();
      if (dice < 0.4) await bank.send(`m${sentCount++}`.padEnd(random.between(1, 900)));
      else if (dice < 0.8) await work(random.next() < 0.7);
      else if (dice < 0.95) await bank.pass(random.between(100, 3000));
      else files.fail({ operation: "write", path: /commitlog/, code: "ENOSPC", skip: random.between(0, 3) });
    }
    do {
      const isPowerCut = random.next() < 0.6;
      counts[isPowerCut ? "powerCuts" : "kills"]++;
      if (isPowerCut && flushDiskType === "ASYNC_FLUSH") confirmed.clear();
      bank.die(random.between(1, 20_000), isPowerCut ? random : undefined);
      if (random.next() < 0.3) bank.files.dieAt(random.between(0, 30));
      await bank.start();
      bank.files.dieAt(Infinity);
    } while (bank.files.isDead);
    const out = await bank.bodies("out");
    assert.deepEqual(await bank.bodies("audit"), out);
    assert.deepEqual([...confirmed].filter((body) => !out.includes(body)), []);
  }
  const sent = (await bank.bodies("in")).sort();
  for (let round = 0; round < 100 && (await bank.bodies("out")).length < sent.length; round++) {
    for (let popped; (popped = await bank.pop()).length > 0;) {
      for (const message of await bank.due(popped)) await bank.transfer([message]);
    }
    await bank.pass(1000);
  }
  assert.deepEqual((await bank.bodies("out")).sort(), sent);
  assert.deepEqual((await bank.bodies("audit")).sort(), sent);
  await bank.broker!.stop();
  return counts;
}

for (const flushDiskType of ["SYNC_FLUSH", "ASYNC_FLUSH"]) {
  test(`${flushDiskType}: each message is moved exactly once through kills, power cuts and full disks`, async () => {
    await eachSeed(
      { file: "tests/simulation/fault/jms_commit_test.ts", filter: flushDiskType, seeds: 3 },
      (random) => {
        const run = {
          story: [],
          counts: {},
          run: async () => void Object.assign(run.counts, await live(random, flushDiskType)),
        };
        return run;
      },
    );
  });
}
