// SPDX-License-Identifier: Apache-2.0
/** Backlogs whose log files are deleted. */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { Member } from "../../harness/broker_set.ts";
import { eventually, until } from "../../harness/until.ts";
import { KEEPING, KeepStage } from "../broker/retention/keep_stage.ts";
import { KEPT, numbered } from "./client.ts";
import { connect } from "./masters.ts";
import { PATIENT } from "./served.ts";

function stageTest(name: string, pairs: string[], run: (stage: KeepStage) => Promise<void>): void {
  test(name, PATIENT, KeepStage.with(["mqttPort=0", ...pairs], run));
}

async function subscribeAndLeave(master: Member, clientId: string, filter: string): Promise<void> {
  const client = await connect(master, clientId, KEPT);
  await client.subscribe(filter);
  await client.disconnect();
}

async function backlogOf(master: Member, clientId: string, topic = "T"): Promise<string[]> {
  const client = await connect(master, clientId, KEPT);
  await client.publish(topic, "last");
  await until(() => client.payloads.includes("last"));
  await client.disconnect();
  return client.payloads.slice(0, client.payloads.indexOf("last"));
}

async function otherMaster({ set }: KeepStage): Promise<Member> {
  const other = await set.member("b", "brokerName=broker-b");
  await other.start();
  return other;
}

/** Sends to the other master, and waits for the copy. */
async function sendVia(other: Member, { set, member }: KeepStage, body: string): Promise<void> {
  const watcher = await connect(member, "");
  await watcher.subscribe("T");
  await set.send(other, "T", { body });
  await watcher.received(1);
  await watcher.disconnect();
}

/** A stop writes the lists of the backlog, so that they leave the log with their messages. */
async function expireAll(stage: KeepStage, ...pairs: string[]): Promise<void> {
  await stage.member.stop();
  await stage.member.start({}, ...pairs);
  await stage.expire();
}

/** Each returns the keys for the broker's next starts. */
const WAYS_TO_LAST: Record<string, (stage: KeepStage) => Promise<string[]>> = {
  "is kept until consumed": ({ rmq }) =>
    rmq.ok("topic", "update", "T", "--keep-until-consumed", "yes").then(() => []),
  "has a long retention": ({ rmq }) => rmq.ok("topic", "update", "T", "--retention", "30d").then(() => []),
  "is in tiered storage"({ set }) {
    mkdirSync(join(set.directory, "bucket"));
    return Promise.resolve([`tieredStoreUrl=${join(set.directory, "bucket")}`]);
  },
};

for (const [way, prepare] of Object.entries(WAYS_TO_LAST)) {
  stageTest(`a backlog outlasts the log if its topic ${way}`, [], async (stage) => {
    const pairs = await prepare(stage);
    const other = await otherMaster(stage);
    await subscribeAndLeave(stage.member, "device", "T");
    await subscribeAndLeave(stage.member, "member", "$share/g/T");
    await stage.send("T", ...numbered(3));
    await sendVia(other, stage, "copied");
    await expireAll(stage, ...pairs);
    await stage.send("T", "later");
    await expireAll(stage, ...pairs);
    for (const clientId of ["device", "member"]) {
      assert.deepEqual(await backlogOf(stage.member, clientId), [...numbered(3), "copied", "later"]);
    }
    assert.doesNotMatch((await stage.rmq.run(["doctor"])).out, /lost \d+ unconsumed|mqtt~/);
  });
}

stageTest(
  "messages and copies go once they are consumed, whatever an idle session's position",
  KEEPING,
  async (stage) => {
    const other = await otherMaster(stage);
    await subscribeAndLeave(stage.member, "idle", "T/other");
    await subscribeAndLeave(stage.member, "device", "T");
    await stage.send("T", "own message");
    await sendVia(other, stage, "copied message");
    await expireAll(stage);
    assert.deepEqual(await backlogOf(stage.member, "device"), ["own message", "copied message"]);
    for (const text of ["own message", "copied message"]) await stage.freed(text);
  },
);

stageTest("a filter that starts with a wildcard holds every topic", KEEPING, async (stage) => {
  await subscribeAndLeave(stage.member, "device", "+/x");
  await (await connect(stage.member, "p")).publish("T/x", "old");
  await stage.commit("billing", "T", 1);
  await expireAll(stage);
  assert.deepEqual(await backlogOf(stage.member, "device", "T/x"), ["old"]);
});

stageTest("a subscriber on another master counts as a reader", KEEPING, async (stage) => {
  const subscriber = await connect(await otherMaster(stage), "s");
  await subscriber.subscribe("T");
  await stage.send("T", "own message");
  await subscriber.received(1);
  await stage.expire();
  await stage.freed("own message");
});

stageTest(
  "a master without a port frees what subscribers on other masters read",
  [...KEEPING, "mqttPort=-1"],
  async (stage) => {
    const other = await stage.set.member("b", "brokerName=broker-b", "mqttPort=0");
    await other.start();
    await subscribeAndLeave(other, "device", "T");
    const subscriber = await connect(other, "s");
    await subscriber.subscribe("#");
    await stage.send("Unread", "unread message");
    await stage.send("T", "own message");
    await subscriber.received(2);
    await subscriber.disconnect();
    await stage.expire();
    await stage.freed("own message");
    assert.deepEqual(await stage.texts("Unread"), ["unread message"]);
    assert.deepEqual(await backlogOf(other, "device"), ["own message"]);
  },
);

stageTest("an old backlog moves with its session", KEEPING, async (stage) => {
  await subscribeAndLeave(stage.member, "device", "T");
  await stage.send("T", "old");
  await expireAll(stage);
  const other = await otherMaster(stage);
  await stage.rmq.ok("broker", "drain", "broker-a", "--yes", "--move-sessions");
  assert.deepEqual(await backlogOf(other, "device"), ["old"]);
});

stageTest("the old messages and copies of a deleted topic stay deleted", KEEPING, async (stage) => {
  const other = await otherMaster(stage);
  await subscribeAndLeave(stage.member, "device", "T");
  await stage.send("T", "old");
  await sendVia(other, stage, "copied");
  await stage.rmq.ok("topic", "delete", "T", "--yes");
  await expireAll(stage);
  // The next deletion drops the notes of those that have left the log.
  await stage.rmq.ok("topic", "delete", "Filler", "--yes");
  assert.deepEqual(await backlogOf(stage.member, "device"), []);
});

stageTest(
  "a slave that has begun with an empty disk serves an old backlog as master",
  KEEPING,
  async (stage) => {
    const { master, slave } = stage.set;
    await subscribeAndLeave(master, "device", "T");
    await stage.send("T", "old");
    await expireAll(stage);
    await slave.start();
    await stage.set.caughtUp();
    await eventually(async () => (await stage.texts("T", slave)).length > 0);
    await master.stop();
    await slave.stop();
    await slave.start({}, "brokerId=0", "brokerRole=ASYNC_MASTER");
    assert.deepEqual(await backlogOf(slave, "device"), ["old"]);
  },
);
