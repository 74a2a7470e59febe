// SPDX-License-Identifier: Apache-2.0
/** Brokers on real sockets and disks, whose files rot. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { existsSync, readFileSync, statSync, utimesSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { messagesOf } from "../../../../src/requests/received_message.ts";
import { firstLogFile, rotText } from "../../../harness/bad_sector.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../../harness/broker_set.ts";
import { eventually, until } from "../../../harness/until.ts";

const PATIENT = { timeout: 120_000 };
const BODIES = ["first body", "second body", "third body"];

async function withPair(run: (set: BrokerSet) => Promise<void>): Promise<void> {
  const set = await newBrokerSet("slaveReadEnable=true", "messageDelayLevel=1h");
  try {
    await set.master.start();
    await set.master.makeGroup("g");
    for (const body of BODIES) await set.send(set.master, "T", { body: Buffer.from(body) });
    await set.slave.start();
    await set.caughtUp();
    await run(set);
  } finally {
    await set.stop();
  }
}

/** A restart empties the part of the log that a broker keeps in memory. */
async function restartRotten(member: Member, text: string, ...more: string[]): Promise<void> {
  await member.stop();
  rotText(member.store, text);
  await member.start({}, ...more);
}

async function pulled(set: BrokerSet, member: Member, offset: number): Promise<string[]> {
  const { body } = await set.pull(member, "g", "T", offset);
  return messagesOf(body ?? new Uint8Array()).map(({ body }) => Buffer.from(body).toString());
}

const logOf = ({ store }: Member) => readFileSync(firstLogFile(store));

test(
  "a pull gets a damaged message from the other member, on a master and on a slave",
  PATIENT,
  () =>
    withPair(async (set) => {
      for (const member of [set.master, set.slave]) {
        await eventually(async () => (await pulled(set, member, 0)).length > 0);
        await restartRotten(member, BODIES[1]);
        await eventually(async () => (await pulled(set, member, 1)).length > 0);
        assert.deepEqual(await pulled(set, member, 0), BODIES);
      }
    }),
);

test(
  "a consumer does not skip a damaged message while the slave that has it is down",
  PATIENT,
  () =>
    withPair(async (set) => {
      await restartRotten(set.master, BODIES[1]);
      await until(() => existsSync(join(set.master.store, "rmq", "slaves.json")));
      await set.slave.stop();
      const { code, remark } = await set.pull(set.master, "g", "T", 1);
      assert.equal(code, ResponseCode.SYSTEM_ERROR);
      assert.match(remark!, /waits for its repair/);
      await set.slave.start();
      await eventually(async () => (await pulled(set, set.master, 1)).length > 0);
      assert.deepEqual(await pulled(set, set.master, 0), BODIES);
    }),
);

test("a damaged delayed message is delivered", PATIENT, () =>
  withPair(async (set) => {
    await set.send(set.master, "T", { body: Buffer.from("delayed body"), properties: { DELAY: "1" } });
    await set.send(set.master, "U");
    await set.caughtUp();
    await restartRotten(set.master, "delayed body", "messageDelayLevel=1s");
    await eventually(async () => (await pulled(set, set.master, 3)).includes("delayed body"));
  }));

test("a new slave gets past a record that has rotted on its master", PATIENT, () =>
  withPair(async (set) => {
    await restartRotten(set.master, BODIES[1]);
    const added = await set.member("added", "brokerRole=SLAVE", "brokerId=2");
    await added.start();
    await eventually(async () => await added.logEnd() === await set.master.logEnd());
    assert.ok(logOf(added).equals(logOf(set.slave)));
  }));

test(
  "the scrub repairs what nobody reads, and the file keeps its age",
  PATIENT,
  () =>
    withPair(async ({ master, slave }) => {
      await restartRotten(slave, BODIES[1], "scrubIntervalMs=20", "scrubBytesPerSecond=0");
      const path = firstLogFile(slave.store);
      utimesSync(path, 1_700_000_000, 1_700_000_000);
      await master.stop();
      await master.start({}, "scrubIntervalMs=500");
      await until(() => existsSync(join(master.store, "rmq", "scrub.json")));
      assert.ok(!logOf(slave).equals(logOf(master)));
      await slave.stop();
      await slave.start({}, "scrubIntervalMs=20");
      await until(() => logOf(slave).equals(logOf(master)));
      assert.equal(statSync(path).mtimeMs, 1_700_000_000_000);
    }),
);

test(
  "a read of the log is bounded, and ends where the log does",
  PATIENT,
  () =>
    withPair(async ({ master }) => {
      const read = (offset: number, bytes: number) =>
        master.api.body(RequestCode.GET_LOG_BYTES, { offset: String(offset), bytes: String(bytes) });
      assert.equal((await read(0, 1 << 20))?.length, await master.logEnd());
      assert.equal((await read(1 << 30, 10))?.length ?? 0, 0);
      for (const [offset, bytes] of [[-1, 1], [0, 0], [0, 1 << 30]]) {
        await assert.rejects(read(offset, bytes), /bytes must be from 1/);
      }
    }),
);
