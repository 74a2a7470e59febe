// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { afterEach, describe, test } from "node:test";
import { encodeBatch } from "../../../../../src/protocol/batch_body.ts";
import { encodeProperties } from "../../../../../src/protocol/message/properties.ts";
import { PropertyScan } from "../../../../../src/protocol/message/property_scan.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { BrokerParts, type BrokerPartsOptions } from "../../../../harness/broker_parts.ts";
import { propertiesOf, type Sending } from "../../../../harness/requests.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { turns } from "../../../../harness/until.ts";
import fc from "../../../../harness/fast_check.ts";

const brokers: BrokerParts[] = [];

async function open(options: BrokerPartsOptions = {}, isShort = true): Promise<BrokerParts> {
  const broker = await BrokerParts.open(options);
  brokers.push(broker);
  if (!isShort) broker.dispatch.useFastPaths();
  broker.createTopic("T", 4);
  broker.createTopic("%RETRY%g", 1);
  return broker;
}

/** Two identical brokers, one of them without the fast path. */
async function pair(pairs: string[] = []) {
  return { short: await open({ pairs }), long: await open({ pairs }, false) };
}

afterEach(async () => {
  for (const broker of brokers.splice(0)) await broker.close();
});

const KEY = "7F0000010000000000000000000000AB";

/** A message as a stock client sends it. */
function stock(more: Partial<Sending> = {}): Sending {
  const properties = { UNIQ_KEY: KEY, WAIT: "true", ...more.properties };
  return { topic: "T", ...more, properties };
}

/** The response, the bytes in the log and what is found by key. */
async function outcome(broker: BrokerParts, sending: Sending, connection: MemoryConnection) {
  const from = broker.store.maxPhysicalOffset;
  const response = await broker.send(sending, connection);
  await turns(2);
  const log = Buffer.alloc(broker.store.maxPhysicalOffset - from);
  await broker.store.readLog(log, 0, from, log.length);
  const { topic } = sending;
  const queueId = Number(sending.header?.queueId ?? 0);
  const entry = broker.store.queueEntry(topic, queueId, broker.store.maxOffset(topic, queueId) - 1);
  const { records } = broker.store.queryByKey(topic, KEY, 100, 0, Number.MAX_SAFE_INTEGER);
  return { response, log: log.toString("latin1"), entry, found: records.length };
}

/** Sends a message to both brokers. @returns whether it took the fast path */
async function same(
  { short, long }: { short: BrokerParts; long: BrokerParts },
  sending: Sending,
): Promise<boolean> {
  const remote = "127.0.0.1:5555";
  const [shortPeer, longPeer] = [new MemoryConnection({ remote }), new MemoryConnection({ remote })];
  assert.deepEqual(await outcome(short, sending, shortPeer), await outcome(long, sending, longPeer));
  assert.equal(longPeer.shortCount, 0);
  assert.equal(shortPeer.releasedCount, 1);
  return shortPeer.shortCount === 1;
}

describe("takes the fast path, with the result of the ordinary path:", () => {
  const cases: [string, Sending][] = [
    ["a message with no properties but the client's", stock()],
    [
      "with tags, keys and properties of a user",
      stock({
        properties: { TAGS: "a", KEYS: "k1 k2", colour: 'r"e\\d', empty_not: " " },
      }),
    ],
    ["one key", stock({ properties: { KEYS: KEY } })],
    ["of an order", stock({ properties: { __SHARDINGKEY: "17" } })],
    ["with a time to live", stock({ properties: { TTL_MS: "60000" } })],
    [
      "with a time to live before other properties",
      stock({ properties: { a: "1", TTL_MS: "007", KEYS: KEY, b: "2", TAGS: "t", __SHARDINGKEY: "g" } }),
    ],
    ["that doesn't wait", stock({ properties: { WAIT: "false" } })],
    [
      "with numbers of its own",
      stock({
        header: { queueId: "3", flag: "7", sysFlag: "1", bornTimestamp: "1600000000001" },
      }),
    ],
    ["with a body of one byte", stock({ body: "x" })],
    ["with a large body", stock({ body: "x".repeat(100_000) })],
  ];
  for (const [what, sending] of cases) {
    test(what, async () => {
      const both = await pair();
      assert.ok(await same(both, sending));
      assert.ok(await same(both, sending), "again");
    });
  }

  test("a message to a topic with a message type", async () => {
    const both = await pair();
    for (const { topics } of [both.short, both.long]) {
      topics.update({ ...topics.get("T")!, attributes: new Map([["+message.type", "FIFO"]]) });
    }
    assert.ok(await same(both, stock()));
  });

  test("messages that differ in keys and tags from the one before", async () => {
    const both = await pair();
    const keys = ["order-1", "order-2", "order 3", "order-4", "or\\er-5"];
    for (const [index, KEYS] of keys.entries()) {
      assert.ok(await same(both, stock({ properties: { KEYS, TAGS: "ab"[index % 2] } })));
    }
    for (const { store } of [both.short, both.long]) {
      for (const key of keys.flatMap((text) => text.split(" "))) {
        assert.equal(store.queryByKey("T", key, 100, 0, Infinity).records.length, 1, key);
      }
    }
  });

  test("messages that differ in expiry and message group from the one before, without parsing", async () => {
    const both = await pair();
    const { readJson } = PropertyScan.prototype;
    let parsedCount = 0;
    PropertyScan.prototype.readJson = function (...given) {
      parsedCount++;
      return readJson.apply(this, given);
    };
    try {
      for (let index = 0; index < 5; index++) {
        assert.ok(await same(both, stock({ properties: { TTL_MS: "60000", __SHARDINGKEY: `g${index}` } })));
        for (const { clock } of [both.short, both.long]) clock.advance(1237);
      }
    } finally {
      PropertyScan.prototype.readJson = readJson;
    }
    assert.equal(parsedCount, 1);
  });

  test("or leaves it, for a time to live of an unusual form", async () => {
    const both = await pair();
    for (const TTL_MS of ["0", "-5", "1.5", "1e3", "soon", "9".repeat(13), "9".repeat(30)]) {
      assert.equal(await same(both, stock({ properties: { TTL_MS } })), false, TTL_MS);
    }
    const sendText = (text: string) =>
      same(both, stock({ header: { properties: `UNIQ_KEY\x01${KEY}\x02${text}` } }));
    assert.equal(await sendText("TTL_MS\x015"), true);
    assert.equal(await sendText("a\x011\x02TTL_MS\x015\x02a\x012\x02"), false);
    assert.equal(await sendText("TTL_MS\x015\x02TTL_MS\x016\x02"), false);
  });

  test("with a checksum over the whole record", async () => {
    assert.ok(await same(await pair(["enabledAppendPropCRC=true"]), stock()));
  });

  test("with extended queues and filter bitmaps", async () => {
    const pairs = ["enableConsumeQueueExt=true", "enablePropertyFilter=true", "enableCalcFilterBitMap=true"];
    const both = await pair(pairs);
    for (const broker of [both.short, both.long]) {
      await broker.heartbeat("g", "T", { subString: "colour = 'red'", expressionType: "SQL92" });
    }
    assert.ok(await same(both, stock({ properties: { colour: "red" } })));
  });

  test("after the settings change", async () => {
    const both = await pair();
    assert.ok(await same(both, stock()));
    for (const broker of [both.short, both.long]) broker.settings = { ...broker.settings, regionId: "there" };
    assert.ok(await same(both, stock()));
    assert.equal(propertiesOf(await both.short.last("T")).MSG_REGION, "there");
  });
});

test("both paths agree for any region name", async () => {
  const both = await pair();
  for (const regionId of ["\u203b", "a\u203bb", "2147483449", '\u0416 "quoted"\\', "\u{1f40c}"]) {
    for (const broker of [both.short, both.long]) broker.settings = { ...broker.settings, regionId };
    await same(both, stock());
    await same(both, batch({ body: "one" }));
    await same(both, stock());
  }
});

/** A batch as a Java client sends it. */
function batch(...messages: { body: string; properties?: Record<string, string>; flag?: number }[]): Sending {
  const parts = messages.map(({ body, properties = {}, flag = 0 }) => ({
    flag,
    body: Buffer.from(body),
    properties: encodeProperties(Object.entries(properties)),
  }));
  const header = { batch: "true" };
  return {
    topic: "T",
    code: RequestCode.SEND_BATCH_MESSAGE,
    body: encodeBatch(parts),
    properties: { WAIT: "true" },
    header,
  };
}

describe("a batch takes the fast path", () => {
  const key = (index: number) => ({ UNIQ_KEY: `${KEY}${index}`, TAGS: "a", KEYS: KEY });

  test("with as many messages as it has", async () => {
    const both = await pair();
    assert.ok(await same(both, batch({ body: "one", properties: key(0), flag: 3 })));
    const bodies = Array.from({ length: 200 }, (_, index) => ({ body: `${index}`, properties: key(index) }));
    assert.ok(await same(both, batch(...bodies)));
    assert.equal(both.short.store.maxOffset("T", 0), 201);
  });

  test("with a time to live anywhere among the properties of each message", async () => {
    const both = await pair();
    const messages = [0, 1, 2, 3, 4, 4, 4].map((place, index) => {
      const entries = Object.entries({ ...key(index), colour: "red" });
      return {
        body: "x",
        properties: Object.fromEntries(entries.toSpliced(place, 0, ["TTL_MS", `${index + 1}000`])),
      };
    });
    assert.ok(await same(both, batch(...messages, { body: "y", properties: { TTL_MS: "5" } })));
    assert.equal(both.short.store.queryByKey("T", `${KEY}0`, 100, 0, Infinity).records.length, 1);
    const sameBytes = (...texts: string[]) => {
      const parts = texts.map((properties) => ({ flag: 0, body: Buffer.from("x"), properties }));
      return same(both, { ...batch(), body: encodeBatch(parts) });
    };
    assert.ok(await sameBytes("TAGS\x01a\x02TTL_MS\x015", "TTL_MS\x015\x02TAGS\x01b", "TTL_MS\x015"));
    const odd = [
      "",
      "TTL_MS\x010",
      "TTL_MS\x01x",
      `TTL_MS\x01${"9".repeat(13)}`,
      "a\x011\x02TTL_MS\x015\x02a\x012",
    ];
    for (const text of odd) assert.equal(await sameBytes("TTL_MS\x015", text), false, text);
  });

  test("with messages that have no properties", async () => {
    assert.ok(await same(await pair(), batch({ body: "one" }, { body: "two" })));
  });

  test("across chunks and files of the log, with every message in its queue and index", async () => {
    for (const pairs of [[], ["mappedFileSizeCommitLog=65536"], ["enabledAppendPropCRC=true"]]) {
      const [short, long] = Object.values(await pair(pairs));
      const messages = Array.from({ length: 300 }, (_, index) => ({
        body: "x".repeat(index * 37 % 9000),
        flag: index,
        properties: {
          UNIQ_KEY: `u${index}`,
          TAGS: `t${index % 3}`,
          KEYS: index % 2 ? `k${index} both` : "k",
        },
      }));
      const stored = [];
      for (const broker of [short, long]) {
        const connection = new MemoryConnection({ remote: "127.0.0.1:5555" });
        const response = await broker.send(batch(...messages), connection);
        assert.equal(connection.shortCount, broker === short ? 1 : 0);
        const { store } = broker;
        const found = (key: string) => store.queryByKey("T", key, 1000, 0, Infinity).records.length;
        const entries = messages.map((_, index) => store.queueEntry("T", 0, index)!);
        const records = entries.map(({ physicalOffset }) => store.readMessage(physicalOffset));
        stored.push({ response, entries, records, found: ["u299", "k7", "k", "both"].map(found) });
      }
      assert.deepEqual(stored[0], stored[1]);
      assert.deepEqual(stored[0].found.slice(0, 2), [1, 1]);
    }
  });

  test("to a topic that keeps a batch as one record", async () => {
    const both = await pair();
    for (const { topics } of [both.short, both.long]) {
      topics.update({
        ...topics.get("T")!,
        topicName: "B",
        attributes: new Map([["+queue.type", "BatchCQ"]]),
      });
    }
    const split = { ...batch({ body: "one", properties: key(0) }, { body: "two" }), topic: "B" };
    const whole = { ...split, properties: { UNIQ_KEY: KEY, WAIT: "true", TAGS: "a", colour: 'r"ed' } };
    for (const sending of [whole, split, stock({ topic: "B" }), whole]) assert.ok(await same(both, sending));
    assert.equal(both.short.store.maxOffset("B", 0), 7);
    assert.equal((await both.short.send(whole)).fields?.batchUniqId, KEY);
    await both.long.send(whole);
    assert.equal(await same(both, { ...whole, properties: { UNIQ_KEY: 'a"b' } }), false);
  });

  test("but not if a message is not plain, which rejects the whole batch", async () => {
    const both = await pair();
    const sending = batch({ body: "one" }, { body: "two", properties: { DELAY: "1" } });
    assert.equal(await same(both, sending), false);
    assert.equal(both.short.store.maxOffset("T", 0), 0);
  });

  test("but not if one of them is too long for a record", async () => {
    const both = await pair(["maxMessageSize=3000000"]);
    const sending = batch({ body: "one" }, { body: "x".repeat(2_000_000) });
    assert.equal(await same(both, sending), false);
    assert.equal(both.short.store.maxOffset("T", 0), 0);
  });

  test("but not if it has too many messages, and is rejected", async () => {
    const broker = await open();
    const connection = new MemoryConnection();
    const body = Buffer.alloc(22 * 65_537);
    for (let at = 0; at < body.length; at += 22) body.writeInt32BE(22, at);
    const answer = await broker.send({ ...batch({ body: "one" }), body }, connection);
    assert.deepEqual([answer.code, connection.shortCount], [ResponseCode.MESSAGE_ILLEGAL, 0]);
    assert.equal(broker.store.maxOffset("T", 0), 0);
  });

  test("but not if it is malformed", async () => {
    const both = await pair();
    for (const body of [new Uint8Array(5), new Uint8Array(22), new Uint8Array(0)]) {
      assert.equal(await same(both, { ...batch({ body: "one" }), body }), false);
    }
    const whole = batch({ body: "one" }).body as Uint8Array;
    assert.equal(await same(both, { ...batch({ body: "one" }), body: whole.subarray(0, -1) }), false);
  });
});

test("both paths agree on batches with any byte changed", async () => {
  const both = await pair();
  const whole = batch({ body: "one", properties: { TAGS: "a" } }, { body: "two" }).body as Uint8Array;
  await fc.assert(
    fc.asyncProperty(fc.nat(whole.length - 1), fc.nat(255), async (at, byte) => {
      const body = Uint8Array.from(whole);
      body[at] = byte;
      await same(both, { ...batch({ body: "one" }), body });
    }),
    { numRuns: 200 },
  );
});

describe("leaves to the ordinary path:", () => {
  const cases: [string, Sending][] = [
    ["one that asks for a delay", stock({ properties: { DELAY: "3" } })],
    ["one that asks for a moment", stock({ properties: { TIMER_DELAY_SEC: "3" } })],
    ["half a transaction", stock({ properties: { TRAN_MSG: "true", PGROUP: "p" } })],
    ["one that says what the broker says", stock({ properties: { CLUSTER: "mine" } })],
    ["a queue that there is not", stock({ header: { queueId: "4" } })],
    ["a topic that there is not", stock({ topic: "other" })],
    ["a topic of the broker's", stock({ topic: "SCHEDULE_TOPIC_XXXX" })],
    ["a retry", stock({ topic: "%RETRY%g", header: { reconsumeTimes: "1" } })],
    ["a field that is no number", stock({ header: { flag: "x" } })],
    ["a field that is missing", stock({ header: { producerGroup: undefined } })],
    ["a template that is missing", stock({ header: { defaultTopic: undefined } })],
    ["an inner batch", stock({ header: { sysFlag: "128" } })],
    ["no body", stock({ body: null })],
    ["too large a body", stock({ body: "x".repeat(5 << 20) })],
    ["properties in Chinese", stock({ properties: { TAGS: "标签" } })],
    ["version 1", stock({ code: RequestCode.SEND_MESSAGE })],
  ];
  for (const [what, sending] of cases) {
    test(what, async () => {
      assert.equal(await same(await pair(), sending), false);
    });
  }

  // The broker generates values for these, so the results cannot be compared.
  const chosen: [string, Sending][] = [
    ["a message without a key", { topic: "T" }],
    ["no properties", stock({ header: { properties: undefined } })],
    ["any queue", stock({ header: { queueId: "-1" } })],
  ];
  for (const [what, sending] of chosen) {
    test(what, async () => {
      const broker = await open();
      const connection = new MemoryConnection();
      assert.equal((await broker.send(sending, connection)).code, ResponseCode.SUCCESS);
      assert.equal(connection.shortCount, 0);
    });
  }

  test("a one-way send", async () => {
    const broker = await open();
    const connection = new MemoryConnection();
    const sent = broker.send({ ...stock(), oneway: true }, connection);
    await turns(2);
    assert.equal(broker.store.maxOffset("T", 0), 1);
    assert.deepEqual([connection.shortCount, connection.responses.length], [0, 0]);
    void sent;
  });

  test("every send to a read-only broker", async () => {
    const both = await pair(["brokerPermission=4"]);
    assert.equal(await same(both, stock()), false);
  });
});

test("both paths agree on arbitrary sends", async () => {
  const both = await pair();
  const text = fc.oneof(
    fc.constantFrom("true", "false", "1", KEY),
    fc.string({ unit: "binary-ascii", maxLength: 9 }),
  );
  const name = fc.constantFrom("TAGS", "KEYS", "WAIT", "colour", "DELAY", "PGROUP", "__SHARDINGKEY", "a b");
  const letter = fc.constantFrom(
    "queueId",
    "flag",
    "sysFlag",
    "reconsumeTimes",
    "unitMode",
    "batch",
    "maxReconsumeTimes",
  );
  const number = fc.constantFrom("0", "1", "3", "-1", "+1", "2147483648", "x", "", "false", "true");
  let shortCount = 0;
  await fc.assert(
    fc.asyncProperty(
      fc.dictionary(name, text, { maxKeys: 3 }),
      fc.dictionary(letter, number, { maxKeys: 1 }),
      async (properties, header) => {
        fc.pre(header.queueId !== "-1"); // of which the broker makes any
        if (await same(both, stock({ properties, header }))) shortCount++;
      },
    ),
    { numRuns: 200 },
  );
  assert.ok(shortCount > 20, `only ${shortCount} went the fast path`);
});

describe("is acknowledged", () => {
  test("when it is flushed, where that is asked for", async () => {
    const { short, long } = await pair(["flushDiskType=SYNC_FLUSH"]);
    for (const broker of [short, long]) {
      const connection = new MemoryConnection();
      const answer = broker.send(stock(), connection);
      await answer;
      assert.equal(broker.store.flushedOffset, broker.store.maxPhysicalOffset);
    }
  });

  test("with the code of a flush that takes too long, and no sooner", async () => {
    const { short, long } = await pair(["flushDiskType=SYNC_FLUSH"]);
    const answers = [];
    for (const broker of [short, long]) {
      const syncs = broker.files.holdSyncs();
      const connection = new MemoryConnection();
      const answer = broker.send(stock(), connection);
      await turns(2);
      assert.equal(connection.responses.length, 0);
      broker.clock.advance(5000);
      answers.push(await answer);
      syncs.release();
    }
    assert.equal(answers[0].code, ResponseCode.FLUSH_DISK_TIMEOUT);
    assert.deepEqual(answers[0], answers[1]);
  });

  test("not at all where the disk rejects it", async () => {
    const { short, long } = await pair();
    const answers = [];
    for (const broker of [short, long]) {
      broker.files.fail({ operation: "write", code: "ENOSPC", path: /commitlog/ });
      answers.push(await broker.send(stock(), new MemoryConnection()));
    }
    assert.equal(answers[0].code, ResponseCode.SERVICE_NOT_AVAILABLE);
    assert.deepEqual(answers[0], answers[1]);
  });

  test("not at all where the disk rejects the middle of a batch, of which nothing is left", async () => {
    const both = await pair();
    const large = { body: "x".repeat(50_000), properties: { TAGS: "a" } };
    const crossing = batch(...Array.from({ length: 30 }, () => large));
    for (const broker of [both.short, both.long]) {
      broker.files.fail({ operation: "create", code: "ENOSPC", path: /commitlog/, skip: 1 });
    }
    assert.ok(await same(both, stock()));
    const refused = [];
    for (const broker of [both.short, both.long]) {
      const connection = new MemoryConnection();
      refused.push(await broker.send(crossing, connection));
      assert.equal(connection.releasedCount, 1);
    }
    assert.equal(refused[0].code, ResponseCode.SERVICE_NOT_AVAILABLE);
    assert.deepEqual(refused[0], refused[1]);
    for (const broker of [both.short, both.long]) broker.clock.advance(1000);
    assert.ok(await same(both, crossing));
    assert.ok(await same(both, stock()));
    assert.deepEqual([both.short, both.long].map(({ store }) => store.maxOffset("T", 0)), [32, 32]);
  });
});
