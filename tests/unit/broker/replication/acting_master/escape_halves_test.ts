// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { afterEach, beforeEach, test } from "node:test";
import { EscapeHalves } from "../../../../../src/broker/replication/acting_master/escape_halves.ts";
import { Transactions } from "../../../../../src/broker/transactions/transactions.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { hostAddress } from "../../../../../src/remoting/host_address.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { BrokerParts } from "../../../../harness/broker_parts.ts";
import { turns } from "../../../../harness/until.ts";
import { corruptBody } from "../../transactions/corrupt_body.ts";

const HALF = "RMQ_SYS_TRANS_HALF_TOPIC";
const GROUP = "CID_RMQ_SYS_TRANS";
const COMMIT = "8";

let broker: BrokerParts;

beforeEach(async () => {
  broker = await BrokerParts.open({});
  broker.createTopic("T", 1);
});
afterEach(() => broker.close());

async function sendHalf(body: string, topic = "T") {
  const { fields } = await broker.send({
    topic,
    body,
    properties: { TRAN_MSG: "true", PGROUP: "pg", UNIQ_KEY: body },
    header: { sysFlag: "4", bornTimestamp: String(broker.clock.nowMs()) },
  });
  return fields!;
}

function escaping() {
  const sent: string[] = [];
  const world = { refused: new Set<string>() };
  const { store, offsets, clock, statistics, durability, settings, unreadable } = broker;
  const halves = new EscapeHalves({
    store,
    clock,
    send({ body, topic }) {
      const text = new TextDecoder().decode(body);
      assert.equal(topic, HALF);
      if (world.refused.has(text)) return Promise.reject(new Error("no master accepts it"));
      sent.push(text);
      return Promise.resolve({ address: `at ${text}`, fields: null });
    },
    open: () =>
      new Transactions({
        unreadable,
        store,
        offsets,
        clock,
        statistics,
        storeHost: hostAddress("10.1.2.3", 1),
        settings: () => settings,
        whenStored: (endOffset, settle) => durability.when(endOffset, true, settle),
      }),
  });
  const settledUpTo = () => offsets.query(GROUP, HALF, 0);
  const pass = async (ms: number) => {
    for (let passed = 0; passed < ms; passed += 500) {
      await turns(30);
      clock.advance(500);
    }
    await turns(30);
  };
  return { halves, sent, world, settledUpTo, pass };
}

test("a corrupt half message stays open, and later ones are handed over", async () => {
  for (const body of ["a", "b", "c"]) await sendHalf(body);
  corruptBody(broker, HALF, 1);
  const { halves, sent, settledUpTo, pass } = escaping();
  halves.start();
  await pass(10_000);
  await halves.stop();
  assert.deepEqual(sent, ["a", "c"]);
  assert.equal(settledUpTo(), 1);
});

test("open half messages are forwarded once, finished ones never", async () => {
  await sendHalf("a");
  const b = await sendHalf("b");
  await sendHalf("c");
  const answer = await broker.connection.ask(broker.dispatch, {
    code: RequestCode.END_TRANSACTION,
    fields: {
      producerGroup: "pg",
      tranStateTableOffset: b.queueOffset,
      commitOrRollback: COMMIT,
      msgId: "ID",
      commitLogOffset: String(parseInt(b.msgId.slice(16), 16)),
    },
  });
  assert.equal(answer.code, ResponseCode.SUCCESS);
  await broker.store.flush();
  const { halves, sent, settledUpTo, pass } = escaping();
  halves.start();
  await pass(10_000);
  assert.deepEqual(sent, ["a", "c"]);
  assert.deepEqual([0, 1, 2].map((offset) => halves.placeOf(offset)?.address), ["at a", undefined, "at c"]);
  await halves.stop();
  assert.equal(settledUpTo(), 3, "its master does not ask about them any more");
});

test("a rejected half message is retried without blocking later ones", async () => {
  for (const body of ["a", "b", "c"]) await sendHalf(body);
  await broker.store.flush();
  const { halves, sent, world, settledUpTo, pass } = escaping();
  world.refused.add("b");
  halves.start();
  await pass(5000);
  assert.deepEqual(sent, ["a", "c"]);
  assert.equal(settledUpTo(), 1);
  world.refused.clear();
  await pass(5000);
  assert.deepEqual(sent, ["a", "c", "b"]);
  await halves.stop();
  assert.equal(settledUpTo(), 3);
});

test("a rejected topic does not block half messages of other topics", async () => {
  broker.createTopic("only-here", 1);
  const bodies = Array.from({ length: 100 }, (_, index) => `${index}`);
  for (const body of bodies) await sendHalf(body, "only-here");
  await sendHalf("a");
  await broker.store.flush();
  const { halves, sent, world, pass } = escaping();
  for (const body of bodies) world.refused.add(body);
  halves.start();
  await pass(5000);
  assert.deepEqual(sent, ["a"]);
  await halves.stop();
});

test("forwarding resumes after a restart", async () => {
  for (const body of ["a", "b"]) await sendHalf(body);
  const { halves, sent, world, pass } = escaping();
  world.refused.add("b");
  halves.start();
  await pass(1000);
  await halves.stop();
  world.refused.clear();
  await pass(5000);
  assert.deepEqual(sent, ["a"]);
  halves.start();
  await pass(1000);
  assert.deepEqual(sent, ["a", "b"]);
  await halves.stop();
});

test("a restart does not forward a half message again, even if an earlier one is open", async () => {
  for (const body of ["a", "b"]) await sendHalf(body);
  await broker.store.flush();
  const { halves, sent, world, pass } = escaping();
  world.refused.add("a");
  for (let time = 0; time < 2; time++) {
    halves.start();
    await pass(1000);
    await halves.stop();
    assert.deepEqual(sent, ["b"]);
  }
  assert.equal(halves.placeOf(1)?.address, "at b");
});
