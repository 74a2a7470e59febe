// SPDX-License-Identifier: Apache-2.0
/** A mirror's waiting records outlast their log file, whenever the target dies. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { TIMER_TOPIC } from "../../../../src/broker/schedule/timer_request.ts";
import { SeededRandom } from "../../../harness/seeded_random.ts";
import { DAY_MS, OldLog } from "../copies/old_log.ts";

const LINK = { source: "east", sourceBroker: "east-a", owner: "mirror" };
const CLAIM = { action: "claim", topics: ["T"], generation: 1 };

const update = (log: OldLog, change: object) =>
  log.ask(RequestCode.UPDATE_MIRROR, LINK, JSON.stringify(change));

/** The timer topic of a source: three messages, and the recall of one. */
async function sourceRecords(): Promise<Uint8Array> {
  await using source = await OldLog.open();
  const send = (body: string) => source.send(body, { TIMER_DELAY_MS: `${DAY_MS}` });
  await send("first");
  await source.recall(await send("recalled"));
  await send("second");
  let records = Buffer.alloc(0);
  for (let count = 0; count < 4; count++) {
    const { body } = await source.ask(RequestCode.VIEW_MESSAGE_BY_ID, { offset: `${records.length}` });
    records = Buffer.concat([records, body!]);
  }
  return records;
}

async function targetWith(records: Uint8Array): Promise<OldLog> {
  const log = await OldLog.open();
  await log.ask(RequestCode.UPDATE_AND_CREATE_TOPIC, {
    topic: "T",
    defaultTopic: "TBW102",
    readQueueNums: "1",
    writeQueueNums: "1",
    perm: "6",
    topicFilterType: "SINGLE_TAG",
    order: "false",
  });
  await log.drain();
  await update(log, CLAIM);
  await update(log, {
    action: "open",
    streams: ["T", TIMER_TOPIC].map((topic) => ({ topic, queueId: 0, from: 0, end: 0 })),
    timeMs: log.clock.nowMs(),
    progress: { delayOffsets: [], timerOffset: 0, timerReadMs: 0 },
  });
  const batch = { topic: TIMER_TOPIC, queueId: "0", from: "0", next: "4", delayMs: "1000" };
  const rest = { missedCount: "0", isRewind: "false", lastBornMs: "0", lastBodyCrc: "0", lastStoreMs: "0" };
  await log.ask(RequestCode.APPEND_MIRRORED, { ...LINK, ...batch, ...rest }, records);
  await log.fill();
  return log;
}

for (const end of ["kill", "power cut"]) {
  test(
    `after a ${end} at any step of the carrying, a cutover takes each over once`,
    { timeout: 600_000 },
    async () => {
      const records = await sourceRecords();
      let step = 0;
      for (let hasDied = true; hasDied; step++) {
        await using log = await targetWith(records);
        log.files.dieAt(log.files.changeCount + step);
        await log.deleteAt(88);
        hasDied = log.files.isDead;
        await log.restart(end === "kill" ? log.files.kill() : log.files.crash(new SeededRandom(step)));
        if (step % 2 === 0) await log.deleteAt(88);
        await update(log, CLAIM);
        const { body } = await log.ask(RequestCode.CUT_OVER_MIRROR, { ...LINK, isDrained: "false" });
        await log.skip(DAY_MS);
        assert.deepEqual(
          [JSON.parse(new TextDecoder().decode(body!)), await log.drain()],
          [{ scheduledCount: 2, expiredCount: 0 }, ["first", "second"]],
          `step ${step}`,
        );
      }
      assert.ok(step > 5);
    },
  );
}
