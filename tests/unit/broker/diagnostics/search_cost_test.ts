// SPDX-License-Identifier: Apache-2.0
/** An operator's searches give the whole answer, and read little more than that. */
import assert from "node:assert/strict";
import type { Broker } from "../../../../src/admin/cluster.ts";
import { lettersOf, withPlaces } from "../../../../src/admin/messages/letter_selection.ts";
import type { WhereaboutsList } from "../../../../src/protocol/bodies/whereabouts.ts";
import { encodeJson } from "../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { StoreReads } from "../../../../src/store/store_reads.ts";
import { TimerLog } from "../../../../src/store/timer/timer_log.ts";
import { brokerTest, type ConfiguredBroker } from "../../../harness/configured_broker.ts";
import { bodyBytes, type IncomingRequest } from "../../../harness/memory_connection.ts";
import type { Sending } from "../../../harness/requests.ts";
import { createTopic } from "../dedup/steps.ts";

const DLQ = "%DLQ%G";

function sendMany(broker: ConfiguredBroker, count: number, at: (index: number) => Partial<Sending>) {
  return Promise.all(Array.from({ length: count }, (_, index) => broker.send(at(index))));
}

/** Calls `onCall` before each call of a method, until the result is disposed of. */
function watching<T extends object>(target: T, name: keyof T, onCall: (first: unknown) => void): Disposable {
  const method = target[name] as (...given: unknown[]) => unknown;
  Object.assign(target, {
    [name](...given: unknown[]) {
      onCall(given[0]);
      return method.apply(this, given);
    },
  });
  return { [Symbol.dispose]: () => void Object.assign(target, { [name]: method }) };
}

async function scheduled(broker: ConfiguredBroker, maxCount: number) {
  const fields = { topic: "T", state: "scheduled", maxCount: String(maxCount) };
  const list: WhereaboutsList = JSON.parse(
    await broker.text({ code: RequestCode.LIST_WAITING_MESSAGES, fields }),
  );
  return { ...list, ids: list.messages.map(({ messageId }) => messageId) };
}

const timed = (topic: string, id: string, seconds: number) => ({
  topic,
  properties: { UNIQ_KEY: id, TIMER_DELAY_SEC: String(seconds) },
});

brokerTest("scheduled messages are listed without reading other topics' timers", [], async (broker) => {
  for (const topic of ["T", "U"]) await createTopic(broker.admin, topic, {});
  await broker.send(timed("T", "last", 900));
  await sendMany(broker, 2100, (index) => timed("U", `U${index}`, 300 + index % 301));
  await broker.send(timed("T", "first", 600));
  await broker.send(timed("T", "delivered", 1));
  await broker.pass(3000);
  for (const isRestarted of [false, true]) {
    if (isRestarted) {
      await broker.stop();
      await broker.start();
      assert.deepEqual((await scheduled(broker, 10)).ids, ["first", "last"]);
    }
    let readCount = 0;
    using _units = watching(TimerLog.prototype, "read", () => readCount++);
    using _blocks = watching(TimerLog.prototype, "readBlock", () => readCount++);
    const { ids, isCut } = await scheduled(broker, 10);
    assert.deepEqual([ids, isCut], [["first", "last"], false]);
    assert.ok(readCount <= 2, `${readCount} reads`);
  }
});

brokerTest(
  "the soonest of many rolling messages are listed first",
  ["timerRollWindowSlot=60"],
  async (broker) => {
    await createTopic(broker.admin, "T", {});
    await sendMany(broker, 3 * 1024, (index) => timed("T", `later${index}`, 7200));
    await sendMany(broker, 3, (index) => timed("T", `soon${index}`, 3600 + index));
    await broker.pass(1000);
    let readCount = 0;
    using _ = watching(StoreReads.prototype, "fetchMessage", () => readCount++);
    assert.deepEqual((await scheduled(broker, 2)).ids, ["soon0", "soon1"]);
    assert.equal(readCount, 3);
  },
);

brokerTest("a list says when its search ran out of time", [], async (broker) => {
  for (const topic of ["T", "U"]) await createTopic(broker.admin, topic, {});
  const delayed = (topic: string, id: string) => ({ topic, properties: { UNIQ_KEY: id, DELAY: "18" } });
  await sendMany(broker, 40, (index) => delayed("U", `U${index}`));
  await broker.send(delayed("T", "own"));
  {
    using _ = watching(StoreReads.prototype, "getMessages", () => broker.clock.advance(1500));
    const { ids, isCut, isUnfinished } = await scheduled(broker, 10);
    assert.deepEqual([ids, isCut, isUnfinished], [[], true, true]);
  }
  const { ids, isUnfinished } = await scheduled(broker, 10);
  assert.deepEqual([ids, isUnfinished], [["own"], false]);
});

brokerTest(
  "delayed messages are read once, and leave the list when they are due",
  ["messageDelayLevel=10s"],
  async (broker) => {
    for (const topic of ["T", "U"]) await createTopic(broker.admin, topic, {});
    const delayed = (topic: string, id: string) => ({ topic, properties: { UNIQ_KEY: id, DELAY: "1" } });
    await sendMany(broker, 1100, (index) => delayed("T", `early${index}`));
    await broker.pass(5000);
    for (const [topic, id] of [["U", "other"], ["T", "late"]]) await broker.send(delayed(topic, id));
    assert.equal((await scheduled(broker, 2)).isCut, true);
    await broker.pass(7000);
    {
      let readCount = 0;
      using _ = watching(StoreReads.prototype, "getMessages", () => readCount++);
      assert.deepEqual((await scheduled(broker, 2)).ids, ["late"]);
      assert.equal(readCount, 1, "only the listed message is read again");
    }
    await broker.pass(5000);
    assert.deepEqual((await scheduled(broker, 2)).ids, []);
    await broker.send(delayed("T", "again"));
    assert.deepEqual((await scheduled(broker, 2)).ids, ["again"]);
  },
);

/** As a command selects them. */
async function letterIds(broker: ConfiguredBroker, ...ids: string[]): Promise<string[]> {
  const request = async (question: IncomingRequest) => {
    const response = await broker.ask(question);
    return { ...response, fields: response.fields ?? null, body: bodyBytes(response) };
  };
  const choice = { group: "G", ids };
  const sources = [{ broker: { ...broker.admin, peer: { request } } as unknown as Broker, queueCount: 1 }];
  const [source] = await withPlaces(sources, choice);
  return await Array.fromAsync(lettersOf(source, choice), ({ message }) => message.messageId);
}

const letter = (id: string) => ({
  topic: DLQ,
  properties: { UNIQ_KEY: id, ORIGIN_MESSAGE_ID: `former-${id}` },
});

for (const pairs of [[], ["messageIndexEnable=false"]]) {
  brokerTest(`dead letters are read once for unknown and former ids ${pairs}`, pairs, async (broker) => {
    await createTopic(broker.admin, DLQ, {});
    await sendMany(broker, 1500, (index) => letter(`L${index}`));
    assert.deepEqual(await letterIds(broker, "unknown"), []);
    await broker.send(letter("new"));
    let readCount = 0;
    using _ = watching(StoreReads.prototype, "getMessages", () => readCount++);
    assert.deepEqual(await letterIds(broker, "unknown", "former-L1100", "L3", "former-new"), [
      "L3",
      "L1100",
      "new",
    ]);
    assert.ok(readCount <= 5, `${readCount} reads`);
  });
}

brokerTest(
  "dead letters are found by a slow search, and in a topic that was made again",
  [],
  async (broker) => {
    for (const prefix of ["A", "B"]) {
      await createTopic(broker.admin, DLQ, {});
      await sendMany(broker, 70, (index) => letter(`${prefix}${index}`));
      {
        using _ = watching(StoreReads.prototype, "getMessages", () => broker.clock.advance(1500));
        assert.deepEqual(await letterIds(broker, "former-A69", "former-B69"), [`${prefix}69`]);
      }
      await broker.text({ code: RequestCode.DELETE_TOPIC_IN_BROKER, fields: { topic: DLQ } });
      await broker.pass(1000);
    }
  },
);

/** @returns the messages, and how often a topic was searched */
async function located(broker: ConfiguredBroker, topic: string) {
  let searchCount = 0;
  using _ = watching(
    StoreReads.prototype,
    "queryByKey",
    (searched) => searchCount += Number(searched === topic),
  );
  const fields = { key: "key", maxCount: "64" };
  const list: WhereaboutsList = JSON.parse(await broker.text({ code: RequestCode.LOCATE_MESSAGES, fields }));
  return { messages: list.messages, searchCount };
}

const copy = (topic: string, index: number) => ({
  topic,
  properties: { UNIQ_KEY: `M${index}`, KEYS: "key", RETRY_TOPIC: "T" },
});

brokerTest("a key's hits share the search for their many retries", [], async (broker) => {
  for (const topic of ["T", "%RETRY%G"]) await createTopic(broker.admin, topic, {});
  const fields = { consumerGroup: "G", topic: "T", queueId: "0", commitOffset: "0" };
  await broker.text({
    code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP,
    body: encodeJson({ groupName: "G" }),
  });
  await broker.text({ code: RequestCode.UPDATE_CONSUMER_OFFSET, fields });
  await sendMany(broker, 10, (index) => ({ properties: { UNIQ_KEY: `M${index}`, KEYS: "key" } }));
  const retries = await sendMany(broker, 160, (index) => copy("%RETRY%G", index % 10));
  const { messages, searchCount } = await located(broker, "%RETRY%G");
  assert.deepEqual(
    messages.map(({ groups }) => String(groups[0].place?.queueOffset)).sort(),
    retries.slice(-10).map(({ fields }) => fields!.queueOffset).sort(),
  );
  assert.ok(searchCount <= 3, `${searchCount} searches`);
});

brokerTest("a key's dead letters share the search for originals that are elsewhere", [], async (broker) => {
  for (const topic of ["T", DLQ]) await createTopic(broker.admin, topic, {});
  await broker.send();
  await sendMany(broker, 10, (index) => copy(DLQ, index));
  const { messages, searchCount } = await located(broker, "T");
  assert.deepEqual(messages.map(({ state }) => state), Array(10).fill("copy"));
  assert.ok(searchCount <= 3, `${searchCount} searches`);
});
