// SPDX-License-Identifier: Apache-2.0
/** Delays and invisible times keep their length when the clock is set back. */
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { bodiesOf, PopParts } from "../pop/parts.ts";

const STEP_MS = 90_000;
let broker: PopParts;

beforeEach(async () => {
  broker = await PopParts.open();
  broker.parts.createTopic("T");
});
afterEach(() => broker.close());

async function restart(whileStopped = () => {}): Promise<void> {
  const { files, clock } = broker.parts;
  await broker.close();
  whileStopped();
  broker = await PopParts.open({ files, clock });
}

const setBack = () => broker.parts.clock.setBack(STEP_MS);
const STEPS = {
  "while the broker runs": setBack,
  "while the broker is stopped": () => restart(setBack),
  "before a restart": async () => {
    setBack();
    await broker.pass(500);
    await restart();
  },
};

for (const [when, step] of Object.entries(STEPS)) {
  test(`a delay keeps its length and a delivery time its time if the clock is set back ${when}`, async () => {
    const dueMs = String(broker.parts.clock.nowMs() + 12_000);
    await broker.send("T", ["seconds"], { TIMER_DELAY_SEC: "12", UNIQ_KEY: "reused" });
    await broker.send("T", ["time"], { TIMER_DELIVER_MS: dueMs, UNIQ_KEY: "reused" });
    await broker.send("T", ["ms"], { TIMER_DELAY_MS: "12000" });
    await broker.send("T", ["recalled"], { TIMER_DELAY_SEC: "12", UNIQ_KEY: "recalled" });
    await broker.pass(1000);
    await step();
    await broker.send("T", ["recall"], { TIMER_DELIVER_MS: dueMs, TIMER_DEL_UNIQKEY: "recalled" });
    await broker.send("T", ["later"], { TIMER_DELAY_MS: String(Number(dueMs) - broker.parts.clock.nowMs()) });
    await broker.pass(10_000);
    assert.deepEqual(await broker.parts.bodies("T"), []);
    await broker.pass(3000);
    assert.deepEqual(await broker.parts.bodies("T"), ["seconds", "ms"]);
    await restart();
    await broker.pass(STEP_MS);
    assert.deepEqual(await broker.parts.bodies("T"), ["seconds", "ms", "time", "later"]);
    assert.equal(broker.parts.timers.status().pendingCount, 0);
  });

  test(`an invisible time keeps its length if the clock is set back ${when}`, async () => {
    await broker.send("T", ["before", "after", "changed", "open"]);
    const [before, after, changed] = await broker.popWithCheckPoints({ header: { invisibleTime: "12000" } });
    const popAgain = async () =>
      bodiesOf(await broker.popWithCheckPoints({ header: { invisibleTime: "300000" } }));
    await broker.ack(before);
    await broker.pass(1000);
    await step();
    await broker.pass(10_000);
    assert.deepEqual(await popAgain(), []);
    await broker.ack(after);
    await broker.changeInvisibleTime(changed, 9000);
    await broker.pass(7000);
    assert.deepEqual(await popAgain(), ["open"]);
    await broker.pass(7000);
    assert.deepEqual(await popAgain(), ["changed"]);
    await broker.pass(STEP_MS);
    assert.deepEqual(await popAgain(), []);
  });
}
