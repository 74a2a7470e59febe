// SPDX-License-Identifier: Apache-2.0
/** What the keys for recovery, flushing, cleaning and compaction do. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { createTopic } from "../grpc/world.ts";
import { brokerTest, type ConfiguredBroker } from "../../harness/configured_broker.ts";
import { logged } from "../../harness/logged.ts";
import { STORE } from "../../harness/memory_broker.ts";
import { bodyOf, pullCommand, recordsIn } from "../../harness/requests.ts";

const LOG = `${STORE}/commitlog`;

async function pulledBodies(broker: ConfiguredBroker): Promise<string[]> {
  return recordsIn(await broker.ask(pullCommand({ group: "G", topic: "T" }))).map(bodyOf);
}

for (const checks of [true, false]) {
  brokerTest(`a damaged body at recovery, with checkCRCOnRecover=${checks}`, [
    `checkCRCOnRecover=${checks}`,
  ], async (broker) => {
    for (const body of ["first", "second"]) await broker.send({ body });
    await broker.stop();
    // Without this file, the next start reads the last log file.
    broker.files.remove(`${STORE}/rmq/clean_stop.json`);
    const path = `${LOG}/${"0".repeat(20)}`;
    const log = Buffer.from(broker.files.read(path));
    log.write("S", log.indexOf("second"));
    broker.files.replace(path, log);
    await broker.start();
    const { fields } = await broker.ask({
      code: RequestCode.GET_MAX_OFFSET,
      fields: { topic: "T", queueId: "0" },
    });
    assert.equal(fields!.offset, checks ? "1" : "2");
  });
}

brokerTest("a few bytes are flushed after the thorough interval", [
  "flushCommitLogThoroughInterval=3000",
], async (broker) => {
  const isFlushed = async () => {
    const { table } = JSON.parse(await broker.text({ code: RequestCode.GET_BROKER_RUNTIME_INFO }));
    return table.remainHowManyDataToFlush === "0 B";
  };
  await broker.send();
  await broker.pass(1000);
  assert.equal(await isFlushed(), false);
  await broker.pass(2500);
  assert.equal(await isFlushed(), true);
});

brokerTest("a round of cleaning deletes a limited number of files", [
  "mappedFileSizeCommitLog=4096",
  "fileReservedTime=0",
  `deleteWhen=${Array.from({ length: 24 }, (_, hour) => hour).join(";")}`,
  "cleanResourceInterval=20000",
  "flushConsumeQueueThoroughInterval=1000",
  "deleteFileBatchMax=2",
], async (broker) => {
  for (let count = 0; count < 6; count++) await broker.send({ body: "x".repeat(3000) });
  const before = broker.files.list(LOG).sort();
  await broker.pass(25_000);
  assert.deepEqual(broker.files.list(LOG).sort(), before.slice(2));
});

/** Nine messages to a segment. */
const COMPACTION = [
  "compactionScheduleInternal=1000",
  "compactionCqMappedFileSize=460",
  "compactionMappedFileSize=4600",
];

/** Sends the keys a, b and c ten times, and lets compaction run. @returns the number of its passes */
async function compactionPasses(broker: ConfiguredBroker): Promise<number> {
  await createTopic(broker.admin, "T", "NORMAL", 1, { "+cleanup.policy": "COMPACTION" });
  for (const key of "abc".repeat(10)) await broker.send({ body: key, properties: { KEYS: key } });
  const lines = await logged(() => broker.pass(20_000, 100), "info");
  return lines.filter((line) => line.includes("compacted up to")).length;
}

for (const isEnabled of [true, false]) {
  brokerTest(`a compacted topic, with enableCompaction=${isEnabled}`, [
    ...COMPACTION,
    `enableCompaction=${isEnabled}`,
  ], async (broker) => {
    assert.equal(await compactionPasses(broker), isEnabled ? 1 : 0);
    assert.equal((await pulledBodies(broker)).length === 30, !isEnabled);
  });
}

brokerTest("with little memory for keys, compaction takes several passes", [
  ...COMPACTION,
  "maxOffsetMapSize=170",
], async (broker) => assert.ok(await compactionPasses(broker) > 1));
