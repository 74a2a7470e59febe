// SPDX-License-Identifier: Apache-2.0
/** What resets, clones, changes of mode and deletions do with a group's retries and resent dead letters. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { originOfRecord } from "../../../../src/protocol/message/copies.ts";
import { parseProperties } from "../../../../src/protocol/message/properties.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { startTestCluster, type TestCluster } from "../../../harness/cluster.ts";
import { eventually, until } from "../../../harness/until.ts";
import { Copies } from "./steps.ts";

let clusters: TestCluster[];
let a: Copies;
let b: Copies;

before(async () => {
  const pairs = ["messageDelayLevel=1s 1h", "flushDiskType=SYNC_FLUSH"];
  const first = await startTestCluster(...pairs);
  const nameServers = first.nameServer.address;
  clusters = [first, await startTestCluster(...pairs, "brokerName=second", `namesrvAddr=${nameServers}`)];
  [a, b] = clusters.map(({ broker }) => new Copies(nameServers, broker.address, broker.name));
});

after(async () => {
  for (const one of [a, b]) one.close();
  for (const cluster of clusters.reverse()) await cluster.stop();
});

/** A time after all messages so far, and before all later ones. */
async function now(): Promise<number> {
  const timeMs = Date.now() + 1;
  await until(() => Date.now() > timeMs);
  return timeMs;
}

const reset = (name: string, ...options: string[]) =>
  a.rmq.ok("offset", "reset", name, name, "-y", ...options);

function resetLikeMqadmin(name: string, timestamp: number) {
  const fields = { topic: name, group: name, timestamp: String(timestamp), isForce: "true" };
  return a.requests.ask(RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, fields);
}

async function resendLetters(name: string, bodies: string[]): Promise<void> {
  await a.sendBack(name, bodies, -1);
  await a.rmq.ok("dlq", "resend", name, "--all", "-y");
}

describe("a reset", () => {
  test("to a time after the originals keeps their retries, on every set", async () => {
    await a.create("time");
    for (const one of [a, b]) await one.failPopped("time", ["x", "y"]);
    assert.match(await reset("time", "--to", `@${await now()}`), /0 messages to replay, 0 to skip\n/);
    for (const one of [a, b]) assert.deepEqual(await one.drain("time"), ["x", "y"]);
  });

  test("by Apache's tools keeps retries, unless it is to the end", async () => {
    await a.create("apache");
    await a.failPopped("apache", ["kept"]);
    await resetLikeMqadmin("apache", await now());
    assert.deepEqual(await a.drain("apache"), ["kept"]);
    await a.failPopped("apache", ["skipped"]);
    await resetLikeMqadmin("apache", -1);
    assert.deepEqual(await a.drain("apache"), []);
  });

  for (const tool of ["rmq", "mqadmin"]) {
    test(`by ${tool} to a time keeps an earlier message that waits out its delay`, async () => {
      await a.create(tool);
      await a.requests.send(tool, ["failed", "done"]);
      const timeMs = await now();
      await a.requests.send(tool, ["again"]);
      const [failed, ...others] = await a.pop(tool);
      for (const message of others) await a.requests.ack(message, tool);
      if (tool === "mqadmin") await resetLikeMqadmin(tool, timeMs);
      else assert.match(await reset(tool, "--to", `@${timeMs}`), /1 message to replay, 0 to skip/);
      assert.deepEqual(await a.drain(tool), ["again"]);
      await a.requests.changeInvisibleTime(failed, tool, 0);
      assert.deepEqual(await a.drainUntil(1, tool), ["failed"]);
    });
  }

  test("to an offset skips the unfinished messages before it, and counts only these", async () => {
    await a.create("offset");
    await a.requests.send("offset", ["stuck", "done", "again"]);
    for (const message of (await a.pop("offset")).slice(1)) await a.requests.ack(message, "offset");
    assert.match(await reset("offset", "--to", "2", "-b", a.brokerName), /1 message to replay, 1 to skip/);
    assert.deepEqual(await a.drain("offset"), ["again"]);
    assert.equal((await a.rmq.json("group", "lag", "offset")).lag, 0);
  });

  test("to the end skips retries and says so, but keeps resent dead letters", async () => {
    await a.create("end");
    for (const one of [a, b]) await one.failPopped("end", ["x", "y"]);
    await resendLetters("end", ["letter"]);
    const { skipped, skippedRetries } = await a.rmq.json(
      "offset",
      "reset",
      "end",
      "end",
      "--to",
      "latest",
      "--dry-run",
    );
    assert.deepEqual([skipped, skippedRetries], [4, 4]);
    assert.match(await reset("end", "--to", "latest"), /4 to skip, including 4 in retry topics/);
    assert.match(await reset("end", "--to", "latest"), / 0 to skip\n/);
    assert.deepEqual([await a.drain("end"), await b.drain("end")], [["letter"], []]);
  });
});

test("a broker whose clients apply resets counts the unfinished messages that a rewind drops", async () => {
  await a.create("clients");
  await a.requests.send("clients", ["held"]);
  await a.pop("clients");
  const serverSide = (isOn: boolean) =>
    a.rmq.ok("broker", "config", "set", `useServerSideResetOffset=${isOn}`, "-b", a.brokerName);
  await serverSide(false);
  assert.match(await reset("clients", "--to", `@${await now()}`, "--dry-run"), / 1 to skip/);
  await serverSide(true);
});

describe("a clone", () => {
  test("gets the retries and resent letters that its source has not finished", async () => {
    await a.create("source");
    await a.failPopped("source", ["done"]);
    await a.drain("source");
    for (const one of [a, b]) await one.failPopped("source", ["retry"]);
    await resendLetters("source", ["letter"]);
    await a.rmq.ok("offset", "clone", "source", "clone", "-y");
    for (const group of ["clone", "source"]) {
      assert.deepEqual(await a.drain("source", group), ["letter", "retry"]);
      assert.deepEqual(await b.drain("source", group), ["retry"]);
    }
    assert.equal((await a.rmq.json("group", "lag", "clone")).lag, 0);
  });

  test("by Apache's mqadmin, which only commits offsets, gets the retries once", async () => {
    await a.create("stock");
    await a.rmq.ok("group", "create", "stockClone");
    await a.failPopped("stock", ["retry"]);
    await a.requests.ask(RequestCode.GET_CONSUME_STATS, { consumerGroup: "stock" });
    for (
      const [topic, commitOffset] of [["%RETRY%stock_stock", "0"], ["stock", "1"], [
        "%RETRY%stock_stock",
        "0",
      ]]
    ) {
      const position = { consumerGroup: "stockClone", topic, queueId: "0", commitOffset };
      await a.requests.ask(RequestCode.UPDATE_CONSUMER_OFFSET, position);
    }
    for (const group of ["stockClone", "stock"]) assert.deepEqual(await a.drain("stock", group), ["retry"]);
    assert.equal((await a.rmq.json("group", "lag", "stockClone")).lag, 0);
  });

  test("by Apache's mqadmin gets the messages in flight, which the offset that it reads has passed", async () => {
    await a.create("flight");
    await a.rmq.ok("group", "create", "flightClone");
    await a.requests.send("flight", ["held", "done"]);
    await a.requests.ack((await a.pop("flight"))[1], "flight");
    const { body } = await a.requests.ask(RequestCode.GET_CONSUME_STATS, { consumerGroup: "flight" });
    assert.match(new TextDecoder().decode(body!), /"consumerOffset":1/);
    const position = { consumerGroup: "flightClone", topic: "flight", queueId: "0", commitOffset: "1" };
    await a.requests.ask(RequestCode.UPDATE_CONSUMER_OFFSET, position);
    assert.deepEqual(await a.drain("flight", "flightClone"), ["done", "held"]);
    // An offset that it can't have read there is meant as it is.
    await a.requests.send("flight", ["skipped"]);
    await a.requests.ask(RequestCode.UPDATE_CONSUMER_OFFSET, { ...position, commitOffset: "3" });
    assert.deepEqual(await a.drain("flight", "flightClone"), []);
  });

  test("of a group that pulls gets the retries of the topic, also those that wait out their delay", async () => {
    await a.create("pulled");
    await a.create("other");
    await a.sendBack("pulled", ["due"], 1);
    await a.sendBack("other", ["of another topic"], 1, "pulled");
    await a.sendBack("pulled", ["delayed"], 2);
    await eventually(async () => await a.storedCount("%RETRY%pulled") === 2);
    await a.rmq.ok("offset", "clone", "pulled", "pulling", "pulled", "-y");
    assert.equal(await a.storedCount("%RETRY%pulling"), 2);
    assert.deepEqual(await a.pull(2, "pulled", "pulling"), ["pulled delayed", "pulled due"]);
  });
});

describe("a group that changes its way to consume", () => {
  test("pulls the retries that it has left as a group that pops, on every set", async () => {
    await a.create("toPull");
    await a.failPopped("toPull", ["held", "done"]);
    await a.requests.ack((await a.pop("toPull"))[1], "toPull");
    await b.failPopped("toPull", ["waiting"]);
    await a.rmq.ok("group", "mode", "toPull", "toPull", "pull");
    assert.deepEqual(await a.pull(2, "toPull"), ["toPull held", "toPull waiting"]);
    await eventually(async () => (await a.rmq.json("group", "lag", "toPull")).lag === 0);
  });

  test("is rewound to the originals of its retries if it reads no retry topic", async () => {
    await a.create("toLite");
    await a.requests.send("toLite", ["done"]);
    await a.drain("toLite");
    await a.failPopped("toLite", ["failed", "failed twice"]);
    await a.requests.changeInvisibleTime(
      (await a.pop("toLite", "toLite", { maxMsgNums: "1" }))[0],
      "toLite",
      0,
    );
    await a.requests.send("%RETRY%toLite_toLite", ["without an original"]);
    await eventually(async () => await a.storedCount("%RETRY%toLite_toLite") === 4);
    await a.rmq.ok("group", "mode", "toLite", "toLite", "pull");
    assert.deepEqual(await a.pullLite("toLite", 3), ["failed", "failed twice", "new"]);
    assert.equal(await a.storedCount("%DLQ%toLite"), 1);
  });

  test("is rewound again if its client has missed the reset, as at a restart of the broker", async () => {
    await a.create("missed");
    await a.failPopped("missed", ["failed"]);
    await a.rmq.ok("group", "mode", "missed", "missed", "pull");
    const rewound = { consumerGroup: "missed", topic: "missed", queueId: "0", commitOffset: "0" };
    await a.requests.ask(RequestCode.UPDATE_CONSUMER_OFFSET, rewound);
    assert.deepEqual(await a.pullLite("missed", 1), ["failed", "new"]);
  });

  test("pops the retries that it has left as a group that pulls", async () => {
    await a.create("toPop");
    await a.sendBack("toPop", ["x", "y"], 1);
    await a.requests.send("%RETRY%toPop", ["orphan"], { RETRY_TOPIC: "elsewhere" });
    assert.deepEqual(await a.drainUntil(2, "toPop"), ["x", "y"]);
    await eventually(async () => (await a.rmq.json("group", "lag", "toPop")).lag === 0);
    assert.equal(await a.storedCount("%DLQ%toPop"), 1);
  });

  test("broadcasts what was unfinished, and nothing that was acknowledged", async () => {
    await a.create("toAll");
    const joinedTime = String(Date.now());
    await a.failPopped("toAll", ["retry held", "retry done"]);
    await a.requests.send("toAll", ["held", "done"]);
    for (const message of await a.pop("toAll")) {
      if (message.body.endsWith("done")) await a.requests.ack(message, "toAll");
    }
    await a.rmq.ok("group", "update", "toAll", "--delivery", "broadcast");
    await a.requests.send("toAll", ["new"]);
    const popAs = async (receiver: string) =>
      (await a.pop("toAll", "toAll", { receiver, joinedTime, initMode: "1" })).map(({ body }) => body).sort();
    assert.deepEqual(await popAs("first"), ["held", "new", "retry held"]);
    assert.deepEqual(await popAs("second"), ["new", "retry held"]);
  });

  test("broadcasts what waited behind its key, in order", async () => {
    await a.create("keyed");
    for (const body of ["a1", "a2", "b1"]) await a.requests.send("keyed", [body], { __SHARDINGKEY: body[0] });
    const byKey = { order: "true", orderByKey: "true", maxMsgNums: "1" };
    const [[a1], [b1]] = [await a.pop("keyed", "keyed", byKey), await a.pop("keyed", "keyed", byKey)];
    assert.deepEqual([a1.body, b1.body], ["a1", "b1"]);
    await a.requests.ack(b1, "keyed");
    await a.rmq.ok("group", "update", "keyed", "--delivery", "broadcast");
    const member = { receiver: "first" };
    for (const expected of [["a1"], ["a2"], []]) {
      const popped = await a.pop("keyed", "keyed", { ...byKey, ...member });
      assert.deepEqual(popped.map(({ body }) => body), expected);
      for (const { receipt: extraInfo, queueOffset } of popped) {
        const place = { consumerGroup: "keyed", topic: "keyed", queueId: "0", offset: String(queueOffset) };
        await a.requests.ask(RequestCode.ACK_MESSAGE, { ...place, ...member, extraInfo });
      }
    }
  });
});

test("the copies of a forwarded message name its own topic, whatever its properties say", async () => {
  await a.create("forwarded");
  const foreign = { RETRY_TOPIC: "elsewhere" };
  await a.requests.send("forwarded", ["popped"], foreign);
  await a.requests.changeInvisibleTime((await a.pop("forwarded"))[0], "forwarded", 0);
  await eventually(async () => await a.storedCount("%RETRY%forwarded_forwarded") === 1);
  const [{ physicalOffset }] = await a.recordsOf("%RETRY%forwarded_forwarded");
  const giveUp = { offset: String(physicalOffset), group: "forwarded", delayLevel: "-1", unitMode: "false" };
  await a.requests.ask(RequestCode.CONSUMER_SEND_MSG_BACK, giveUp);
  await a.rmq.ok("group", "create", "forwardedPulls");
  await a.sendBack("forwarded", ["pulled"], 1, "forwardedPulls", foreign);
  await eventually(async () => await a.storedCount("%RETRY%forwardedPulls") === 1);
  const copies = [...await a.recordsOf("%DLQ%forwarded"), ...await a.recordsOf("%RETRY%forwardedPulls")];
  assert.deepEqual(
    copies.map(({ topic, properties }) => originOfRecord(topic, parseProperties(properties)).origin),
    ["forwarded", "forwarded"],
  );
});

describe("a deletion", () => {
  const bodiesIn = async (topic: string) =>
    (await a.recordsOf(topic)).map(({ body }) => new TextDecoder().decode(body));
  const exists = async (topic: string) =>
    (await a.requests.ask(RequestCode.GET_TOPIC_CONFIG, { topic })).code === ResponseCode.SUCCESS;

  test("of a group removes its retry topics and their routes, unless its offsets stay", async () => {
    await a.create("deleted");
    await a.failPopped("deleted", ["kept"]);
    await a.rmq.ok("group", "delete", "deleted", "--keep-offsets", "-y");
    assert.deepEqual(await a.drain("deleted"), ["kept"]);
    await a.failPopped("deleted", ["dropped"]);
    await a.rmq.ok("group", "delete", "deleted", "-y");
    assert.equal(await exists("%RETRY%deleted_deleted"), false);
    assert.doesNotMatch(await a.rmq.ok("topic", "list", "--all"), /%RETRY%deleted/);
  });

  for (const kind of ["group", "topic"]) {
    test(`of a ${kind} leaves a retry topic whose name is also another group's`, async () => {
      const other = `${kind}_${kind}`;
      await a.create(kind);
      await a.failPopped(kind, ["popped"]);
      await a.create(other);
      await a.sendBack(other, ["pulled"], 1);
      await eventually(async () => await a.storedCount(`%RETRY%${other}`) === 2);
      await a.rmq.ok(kind, "delete", kind, "-y");
      assert.equal(await a.storedCount(`%RETRY%${other}`), 2);
    });
  }

  for (const hasNamesake of [false, true]) {
    test(`by Apache's mqadmin of a group that ${hasNamesake ? "exists" : "is unknown"} leaves another's POP retries`, async () => {
      const name = `twin${hasNamesake}`;
      const [groupName, topic] = [`${name}_${name}`, `%RETRY%${name}_${name}`];
      await a.create(name);
      await a.failPopped(name, ["popped"]);
      if (hasNamesake) await a.rmq.ok("group", "create", groupName);
      await a.requests.ask(RequestCode.DELETE_SUBSCRIPTIONGROUP, { groupName, cleanOffset: "false" });
      assert.equal(
        (await a.requests.ask(RequestCode.DELETE_TOPIC_IN_BROKER, { topic })).code,
        ResponseCode.SUCCESS,
      );
      assert.deepEqual(await a.drain(name), ["popped"]);
      await a.rmq.ok("topic", "delete", topic, "-y");
      assert.equal(await exists(topic), false);
    });
  }

  test("of a topic drops its retries in groups that pull, wherever they are", async () => {
    for (const name of ["left", "stays"]) await a.create(name);
    await a.sendBack("left", ["due"], 1, "stays");
    await eventually(async () => await a.storedCount("%RETRY%stays") === 1);
    await a.sendBack("left", ["delayed"], 1, "stays");
    const [{ physicalOffset }] = await a.recordsOf("left");
    await a.rmq.ok("topic", "delete", "left", "-y");
    await a.rmq.ok("topic", "create", "left", "-q", "1");
    const inHand = { offset: String(physicalOffset), group: "stays", delayLevel: "1", unitMode: "false" };
    assert.equal(
      (await a.requests.ask(RequestCode.CONSUMER_SEND_MSG_BACK, inHand)).code,
      ResponseCode.SUCCESS,
    );
    await a.sendBack("left", ["new"], 1, "stays");
    await eventually(async () => (await bodiesIn("%RETRY%stays")).includes("new"));
    assert.deepEqual(await a.pull(1, "stays"), ["left new"]);
  });

  test("of a topic counts the retries that it drops, on every set", async () => {
    for (const name of ["counted", "uncounted"]) await a.create(name);
    await a.failPopped("counted", ["popped"]);
    await b.sendBack("counted", ["due"], 1, "uncounted");
    await eventually(async () => await b.storedCount("%RETRY%uncounted") === 1);
    await b.sendBack("counted", ["delayed"], 2, "uncounted");
    await b.sendBack("uncounted", ["of another topic"], 2);
    let question = "";
    const ask = (text: string) => {
      question = text;
      return Promise.resolve("n");
    };
    await a.rmq.run(["topic", "delete", "counted"], { ask });
    assert.match(question, /with 3 messages and 3 waiting retries,/);
  });

  test("of a group drops the retries that wait out their delay", async () => {
    await a.create("again");
    await a.sendBack("again", ["old"], 1);
    await a.rmq.ok("group", "delete", "again", "-y");
    await a.rmq.ok("group", "create", "again");
    await a.sendBack("again", ["newer"], 1);
    await eventually(async () => (await bodiesIn("%RETRY%again")).includes("newer"));
    assert.deepEqual(await bodiesIn("%RETRY%again"), ["newer"]);
  });

  test("of a group leaves another's POP retries in its retry topic, and gives its own to nobody", async () => {
    await a.create("pops");
    await a.failPopped("pops", ["popped"]);
    await a.create("pops_pops");
    await a.sendBack("pops_pops", ["pulled"], 1);
    await eventually(async () => await a.storedCount("%RETRY%pops_pops") === 2);
    const position = { consumerGroup: "pops_pops", topic: "%RETRY%pops_pops", queueId: "0" };
    await a.rmq.ok("group", "delete", "pops_pops", "-y");
    assert.deepEqual(await a.drain("pops"), ["popped"]);
    assert.equal((await a.requests.ask(RequestCode.QUERY_CONSUMER_OFFSET, position)).fields!.offset, "2");
  });
});
