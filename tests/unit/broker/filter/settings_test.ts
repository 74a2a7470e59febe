// SPDX-License-Identifier: Apache-2.0
/** What the keys for SQL92 filters do. */
import assert from "node:assert/strict";
import { brokerTest, type ConfiguredBroker } from "../../../harness/configured_broker.ts";
import { STORE } from "../../../harness/memory_broker.ts";
import { bodyOf, pullCommand, recordsIn } from "../../../harness/requests.ts";

const FILTERS = ["enablePropertyFilter=true", "enableCalcFilterBitMap=true"];
const SQL = { expressionType: "SQL92", subString: "a = 1" };

/** The filter of `G`, as a restart saves it. */
async function savedFilter(broker: ConfiguredBroker) {
  await broker.stop();
  await broker.start();
  const text = new TextDecoder().decode(broker.files.read(`${STORE}/config/consumerFilter.json`));
  return JSON.parse(text).filterDataByTopic.T?.groupFilterData.G;
}

brokerTest("the Bloom filter is sized for the expected groups and the error rate", [
  ...FILTERS,
  "expectConsumerNumUseFilter=100",
  "maxErrorRateOfBloomFilter=1",
], async (broker) => {
  await broker.join("c", SQL);
  const { bitNum, bitPos } = (await savedFilter(broker)).bloomFilterData;
  // 1% takes 7 hash functions and 9.6 bits for each group.
  assert.deepEqual([bitNum, bitPos.length], [960, 7]);
});

brokerTest(
  "the filter of an offline group expires",
  [...FILTERS, "filterDataCleanTimeSpan=60000"],
  async (broker) => {
    await broker.join("c", SQL);
    assert.equal((await savedFilter(broker)).expression, SQL.subString);
    await broker.pass(180_000, 10_000);
    assert.equal(await savedFilter(broker), undefined);
  },
);

brokerTest(
  "a group's filter can apply to its retries",
  [...FILTERS, "filterSupportRetry=true"],
  async (broker) => {
    await broker.join("c", SQL);
    const topic = "%RETRY%G";
    for (const a of ["1", "2"]) {
      await broker.send({
        topic,
        body: `a=${a}`,
        properties: { a, RETRY_TOPIC: "T" },
      });
    }
    assert.deepEqual(recordsIn(await broker.ask(pullCommand({ group: "G", topic }))).map(bodyOf), ["a=1"]);
  },
);
