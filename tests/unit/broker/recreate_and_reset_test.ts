// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseJsonObject } from "../../../src/protocol/java_json.ts";
import { Perm } from "../../../src/protocol/bodies/topic_config.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { sendRequest } from "../../harness/requests.ts";
import { ManualClock } from "../../harness/manual_clock.ts";
import { MemoryBroker, memoryBrokerConfig, STORE } from "../../harness/memory_broker.ts";
import { bodyBytes, MemoryConnection } from "../../harness/memory_connection.ts";
import { MemoryFiles } from "../../harness/memory_files.ts";
import { turns, until } from "../../harness/until.ts";

const TOPIC = {
  topic: "T",
  defaultTopic: "TBW102",
  readQueueNums: "1",
  writeQueueNums: "1",
  perm: String(Perm.READ | Perm.WRITE),
};
const POSITION = { consumerGroup: "g", topic: "T", queueId: "0" };
const TABLE = `${STORE}/config/consumerOffset.json`;
const config = memoryBrokerConfig(["autoCreateSubscriptionGroup=true"]);

const CREATE = {
  code: RequestCode.UPDATE_AND_CREATE_TOPIC,
  fields: { ...TOPIC, topicFilterType: "SINGLE_TAG" },
};
const QUERY = {
  code: RequestCode.QUERY_CONSUMER_OFFSET,
  fields: { ...POSITION, setZeroIfNotFound: "false" },
};

/** A broker with one message in T, consumed by g, and the consumer offset saved. */
async function started() {
  const clock = new ManualClock();
  const files = new MemoryFiles();
  const broker = (await MemoryBroker.start(config, files, clock))!;
  const ask = async (code: number, fields: Record<string, string>) => {
    const response = await broker.ask({ code, fields });
    assert.equal(response?.code, ResponseCode.SUCCESS, response?.remark);
  };
  const makeAndSend = async () => {
    await ask(CREATE.code, CREATE.fields);
    await ask(RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG, { group: "g" });
    await broker.ask(sendRequest({ topic: "T" }));
  };
  await makeAndSend();
  await ask(RequestCode.UPDATE_CONSUMER_OFFSET, { ...POSITION, commitOffset: "1" });
  clock.advance(5000);
  await until(() =>
    files.stat(TABLE) !== undefined && /T@g/.test(new TextDecoder().decode(files.read(TABLE)))
  );
  return {
    broker,
    clock,
    ask,
    makeAndSend,
    restartAfterKill: (left = files.kill()) => MemoryBroker.start(config, left, clock),
    files,
  };
}

for (
  const [what, code, fields] of [
    ["topic", RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" }],
    ["group", RequestCode.DELETE_SUBSCRIPTIONGROUP, { groupName: "g", cleanOffset: "true" }],
  ] as const
) {
  test(`a recreated ${what} has no consumer offsets, even after a crash`, async () => {
    const { ask, makeAndSend, restartAfterKill } = await started();
    await ask(code, fields);
    await makeAndSend();
    const again = (await restartAfterKill())!;
    const answer = await again.ask(QUERY);
    assert.equal(answer?.code, ResponseCode.QUERY_NOT_FOUND, JSON.stringify(answer?.fields));
    await again.stop();
  });
}

test("a group that is offline while queues are added starts at their first message", async () => {
  const { broker, ask } = await started();
  await ask(CREATE.code, { ...CREATE.fields, readQueueNums: "3", writeQueueNums: "3" });
  await broker.ask(sendRequest({ topic: "T", header: { queueId: "2" } }));
  const positionOf = async (more: Record<string, string>) => {
    const answer = await broker.ask({ code: QUERY.code, fields: { ...QUERY.fields, ...more } });
    return answer?.fields?.offset;
  };
  assert.equal(await positionOf({ queueId: "2" }), "0");
  assert.equal(await positionOf({ queueId: "0" }), "1", "where it has consumed it stays");
  assert.equal(await positionOf({ queueId: "2", consumerGroup: "new" }), undefined);
  await broker.stop();
});

test("deleting a topic fails waiting pops and leaves no consumer offset", async () => {
  const { broker, ask, files } = await started();
  const fields = {
    consumerGroup: "g",
    topic: "T",
    queueId: "-1",
    maxMsgNums: "1",
    invisibleTime: "60000",
    pollTime: "15000",
    bornTime: "0",
    initMode: "0",
    order: "false",
  };
  const popped = broker.ask({ code: RequestCode.POP_MESSAGE, fields }, new MemoryConnection());
  await ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
  assert.equal((await popped)?.code, ResponseCode.TOPIC_NOT_EXIST);
  await broker.stop();
  assert.doesNotMatch(new TextDecoder().decode(files.read(TABLE)), /T@g/);
});

test("old pops don't revive the messages of a recreated topic", async () => {
  const { broker, clock, ask, makeAndSend } = await started();
  const pop = async () => {
    const fields = {
      consumerGroup: "h",
      topic: "T",
      queueId: "-1",
      maxMsgNums: "1",
      invisibleTime: "10000",
      pollTime: "0",
      bornTime: String(clock.nowMs()),
      initMode: "0",
      order: "false",
    };
    return (await broker.ask({ code: RequestCode.POP_MESSAGE, fields }))!;
  };
  assert.equal((await pop()).code, ResponseCode.SUCCESS);
  await ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
  clock.advance(100);
  await makeAndSend();
  const { fields } = await pop();
  const receipt = ["0", fields!.popTime, "10000", fields!.reviveQid, "0", "broker-a", "0", "0"].join(" ");
  await ask(RequestCode.ACK_MESSAGE, {
    consumerGroup: "h",
    topic: "T",
    queueId: "0",
    offset: "0",
    extraInfo: receipt,
  });
  for (let passedMs = 0; passedMs < 15_000; passedMs += 250) {
    clock.advance(250);
    await turns(10);
  }
  assert.equal((await pop()).code, ResponseCode.POLLING_TIMEOUT);
  await broker.stop();
});

/** A consumer of g sends its heartbeat, and pulls. */
async function pulling(
  broker: MemoryBroker,
  messageModel = "CLUSTERING",
  connection = new MemoryConnection(),
) {
  const subscription = { topic: "T", subString: "*", tagsSet: [], codeSet: [], subVersion: 1 };
  const consumer = {
    groupName: "g",
    consumeType: "CONSUME_PASSIVELY",
    messageModel,
    consumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
    subscriptionDataSet: [subscription],
  };
  const heartbeat = { clientID: `c${connection.id}`, producerDataSet: [], consumerDataSet: [consumer] };
  const body = new TextEncoder().encode(JSON.stringify(heartbeat));
  await broker.ask({ code: RequestCode.HEART_BEAT, body }, connection);
  return async (queueOffset: string) => {
    const fields = {
      ...POSITION,
      queueOffset,
      maxMsgNums: "32",
      sysFlag: "2",
      commitOffset: "0",
      subVersion: "1",
      suspendTimeoutMillis: "15000",
    };
    const answer = await broker.ask({ code: RequestCode.PULL_MESSAGE, fields }, connection);
    return [answer?.code, answer?.fields?.nextBeginOffset];
  };
}

for (const isHeld of [false, true]) {
  const who = isHeld ? "who waits for messages" : "who is busy with messages";
  test(`${who} of a recreated topic starts at its first message`, async () => {
    const { broker, ask, makeAndSend } = await started();
    const pull = await pulling(broker);
    const held = isHeld ? pull("1") : undefined;
    await ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
    const moved = [ResponseCode.PULL_OFFSET_MOVED, "0"];
    if (held !== undefined) assert.deepEqual(await held, moved);
    await makeAndSend();
    await makeAndSend();
    // The client does this every five seconds, until a few seconds after it is notified.
    await ask(RequestCode.UPDATE_CONSUMER_OFFSET, { ...POSITION, commitOffset: "1" });
    assert.equal((await broker.ask(QUERY))?.fields?.offset, "0");
    if (held === undefined) assert.deepEqual(await pull("1"), moved);
    await ask(RequestCode.UPDATE_CONSUMER_OFFSET, { ...POSITION, commitOffset: "1" });
    assert.equal((await broker.ask(QUERY))?.fields?.offset, "0", "also where it stops now");
    await ask(RequestCode.UPDATE_CONSUMER_OFFSET, { ...POSITION, commitOffset: "0" });
    assert.deepEqual(await pull("0"), [ResponseCode.SUCCESS, "2"]);
    assert.equal((await broker.ask(QUERY))?.fields?.offset, "0");
    await ask(RequestCode.UPDATE_CONSUMER_OFFSET, { ...POSITION, commitOffset: "2" });
    assert.equal((await broker.ask(QUERY))?.fields?.offset, "2");
    await broker.stop();
  });
}

for (const event of ["a second deletion", "a restart", "its heartbeat"]) {
  for (const first of ["pulls", "commits"]) {
    test(`a consumer that ${first} its old offset after ${event} starts at the first message`, async () => {
      const { broker: before, ask, makeAndSend, restartAfterKill } = await started();
      if (event !== "its heartbeat") await pulling(before);
      await ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
      if (event === "a second deletion") await ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
      await makeAndSend();
      await makeAndSend();
      const broker = event === "a restart" ? (await restartAfterKill())! : before;
      if (first === "commits") {
        await broker.ask({
          code: RequestCode.UPDATE_CONSUMER_OFFSET,
          fields: { ...POSITION, commitOffset: "1" },
        });
        assert.equal((await broker.ask(QUERY))?.fields?.offset, "0");
      }
      const pull = await pulling(broker);
      assert.deepEqual(await pull("1"), [ResponseCode.PULL_OFFSET_MOVED, "0"]);
      assert.deepEqual(await pull("0"), [ResponseCode.SUCCESS, "2"]);
      await broker.stop();
    });
  }
}

for (const tool of ["rmq", "mqadmin"]) {
  for (const isOnline of [false, true]) {
    test(`${tool} sets the offset of ${isOnline ? "an online" : "a former"} group in a recreated topic`, async () => {
      const { broker, ask, makeAndSend } = await started();
      if (isOnline) await pulling(broker);
      await ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
      for (let count = 0; count < 3; count++) await makeAndSend();
      const connection = new MemoryConnection();
      if (tool === "mqadmin") {
        await broker.ask({ code: RequestCode.GET_CONSUME_STATS, fields: { consumerGroup: "h" } }, connection);
      }
      const fields = { ...POSITION, commitOffset: "2", ...tool === "rmq" && { isReset: "true" } };
      await broker.ask({ code: RequestCode.UPDATE_CONSUMER_OFFSET, fields }, connection);
      assert.equal((await broker.ask(QUERY))?.fields?.offset, "2");
      const pull = await pulling(broker);
      assert.deepEqual(await pull("3"), [ResponseCode.PULL_OFFSET_MOVED, "2"], "its old offset is void");
      await broker.stop();
    });
  }
}

test("a consumer that asks for its offset in a recreated topic may start anywhere", async () => {
  const { broker, ask, makeAndSend } = await started();
  await ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
  await makeAndSend();
  await makeAndSend();
  const pull = await pulling(broker);
  await broker.ask({ code: QUERY.code, fields: POSITION });
  assert.deepEqual(await pull("1"), [ResponseCode.SUCCESS, "2"]);
  await broker.stop();
});

test("a commit beyond the end of a recreated topic is ignored", async () => {
  const { broker, ask, makeAndSend } = await started();
  const pull = await pulling(broker);
  await ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
  await makeAndSend();
  await pull("0");
  // A lite pull consumer repeats its old commit until the application has polled a new message.
  for (const commitOffset of ["0", "7"]) {
    await ask(RequestCode.UPDATE_CONSUMER_OFFSET, { ...POSITION, commitOffset });
  }
  assert.equal((await broker.ask(QUERY))?.fields?.offset, "0");
  await broker.stop();
});

test("each broadcast client starts at the first message of a recreated topic", async () => {
  const { broker, ask, makeAndSend } = await started();
  const clients = [await pulling(broker, "BROADCASTING"), await pulling(broker, "BROADCASTING")];
  await ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
  await makeAndSend();
  await makeAndSend();
  for (const pull of clients) {
    assert.deepEqual(await pull("1"), [ResponseCode.PULL_OFFSET_MOVED, "0"]);
    assert.deepEqual(await pull("0"), [ResponseCode.SUCCESS, "2"]);
  }
  await broker.stop();
});

for (const who of ["another client", "itself, which had it before,"]) {
  test(`a client that has just taken a queue over is notified of a reset, though ${who} still waits there`, async () => {
    const { broker, ask, makeAndSend } = await started();
    await makeAndSend();
    const now = await pulling(broker);
    const before = who === "another client" ? await pulling(broker) : now;
    const held = [before("2"), now("2")];
    await ask(RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, {
      topic: "T",
      group: "g",
      queueId: "0",
      offset: "1",
      timestamp: "-1",
      isForce: "true",
    });
    const moved = [ResponseCode.PULL_OFFSET_MOVED, "1"];
    await broker.ask(sendRequest({ topic: "T" }));
    assert.deepEqual(await Promise.all(held), [moved, moved]);
    assert.deepEqual(await now("1"), [ResponseCode.SUCCESS, "3"]);
    await broker.stop();
  });
}

test("an offset reset moves every broadcast client", async () => {
  const { broker, ask, makeAndSend } = await started();
  await makeAndSend();
  const clients = [await pulling(broker, "BROADCASTING"), await pulling(broker, "BROADCASTING")];
  await ask(RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, {
    topic: "T",
    group: "g",
    queueId: "0",
    offset: "1",
    timestamp: "-1",
    isForce: "true",
  });
  for (const pull of clients) assert.deepEqual(await pull("2"), [ResponseCode.PULL_OFFSET_MOVED, "1"]);
  for (const pull of clients) assert.deepEqual(await pull("1"), [ResponseCode.SUCCESS, "2"]);
  await broker.stop();
});

test("a broadcast client that reconnects after its topic was deleted starts at the first message", async () => {
  const { broker, ask, makeAndSend } = await started();
  const connection = new MemoryConnection();
  await pulling(broker, "BROADCASTING", connection);
  await ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
  connection.close();
  await makeAndSend();
  await makeAndSend();
  const pull = await pulling(broker, "BROADCASTING");
  assert.deepEqual(await pull("1"), [ResponseCode.PULL_OFFSET_MOVED, "0"]);
  await broker.stop();
});

test("broadcast resets are not replicated per client", async () => {
  const { broker, ask } = await started();
  for (let count = 0; count < 3; count++) await pulling(broker, "BROADCASTING");
  await ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
  const answer = (await broker.ask({ code: RequestCode.GET_ALL_CONSUMER_OFFSET }))!;
  assert.deepEqual(Object.keys(parseJsonObject(bodyBytes(answer)).pendingResets!), ["T@g"]);
  await broker.stop();
});

test("consumer offsets don't outlive a topic's messages after a crash during deletion", async () => {
  const { files, ask, restartAfterKill } = await started();
  const positions = files.read(TABLE).slice();
  await ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic: "T" });
  const left = files.kill();
  left.replace(TABLE, positions);
  const again = (await restartAfterKill(left))!;
  await again.ask(CREATE);
  assert.equal((await again.ask(QUERY))?.fields?.offset, "0");
  await again.stop();
});

test("a topic that was lost from the table, cleaned up and recreated has no consumer offsets", async () => {
  const { files, restartAfterKill } = await started();
  const left = files.kill();
  for (const name of ["topics.json", "topics.json.bak"]) left.remove(`${STORE}/config/${name}`);
  const again = (await restartAfterKill(left))!;
  assert.equal(
    (await again.ask({ code: RequestCode.CLEAN_UNUSED_TOPIC, fields: {} }))?.code,
    ResponseCode.SUCCESS,
  );
  await again.ask(CREATE);
  const answer = await again.ask(QUERY);
  assert.equal(answer?.code, ResponseCode.QUERY_NOT_FOUND, JSON.stringify(answer?.fields));
  await again.stop();
});

test("a backward offset reset survives a crash", async () => {
  const { ask, restartAfterKill } = await started();
  const place = { topic: "T", group: "g", queueId: "0", offset: "0", isForce: "true" };
  await ask(RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, place);
  const again = (await restartAfterKill())!;
  assert.equal((await again.ask(QUERY))?.fields?.offset, "0");
  await again.stop();
});

test("a recreated group skips the old group's retries", async () => {
  const { broker, ask, restartAfterKill } = await started();
  const topic = "%RETRY%g_T";
  await ask(CREATE.code, { ...CREATE.fields, topic });
  await broker.ask(sendRequest({ topic }));
  await ask(RequestCode.UPDATE_CONSUMER_OFFSET, { ...POSITION, topic, commitOffset: "0" });
  await ask(RequestCode.DELETE_SUBSCRIPTIONGROUP, { groupName: "g", cleanOffset: "true" });
  const again = (await restartAfterKill())!;
  const answer = await again.ask({ ...QUERY, fields: { ...QUERY.fields, topic } });
  assert.equal(answer?.fields?.offset, "1");
  await again.stop();
});
