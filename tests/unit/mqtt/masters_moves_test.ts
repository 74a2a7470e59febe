// SPDX-License-Identifier: Apache-2.0
/** Sessions that move to other masters before their set is removed. */
import assert from "node:assert/strict";
import { type AdoptionStep, UNKNOWN_QUESTION } from "../../../src/mqtt/cluster/questions.ts";
import type { BrokerSet, Member } from "../../harness/broker_set.ts";
import { eventually, until } from "../../harness/until.ts";
import { Rmq } from "../cli/admin/rmq.ts";
import { Client, type ConnectOptions, KEPT, numbered, will } from "./client.ts";
import {
  connect,
  type Interceptor,
  mastersTest,
  metric,
  mqttAddressOf,
  retainedAt,
  startIntercepted,
} from "./masters.ts";

const SILENT = { ...KEPT, acknowledges: false };

const rmqOf = (set: BrokerSet) => new Rmq(set.nameServer.address);
const moveOf = ({ name }: Member) => ["broker", "drain", `broker-${name}`, "--yes", "--move-sessions"];

async function move(set: BrokerSet, master: Member): Promise<number> {
  return (await rmqOf(set).json(...moveOf(master))).movedSessions;
}

async function subscribeAndLeave(master: Member, clientId: string, filters: string[], qos: 1 | 2 = 1) {
  const client = await connect(master, clientId, KEPT);
  for (const filter of filters) await client.subscribe(filter, { qos });
  await client.disconnect();
}

/** Connects as a device does: again and again, until it is not turned away. */
async function resume(master: Member, clientId: string, options: ConnectOptions = KEPT): Promise<Client> {
  let client: Client | undefined;
  await eventually(async () => {
    client = await connect(master, clientId, options).catch(() => undefined);
    return client !== undefined;
  });
  assert.equal(client!.connack.sessionPresent, true);
  return client!;
}

/** All that a client gets before a last message, which is published now. */
async function allOf(client: Client, master: Member, topic = "t"): Promise<string[]> {
  await (await connect(master, "")).publish(topic, "last");
  await until(() => client.payloads.includes("last"));
  return client.payloads.slice(0, -1);
}

async function onSteps(
  master: Member,
  intercept: (step: AdoptionStep, pass: Parameters<Interceptor>[1]) => ReturnType<Interceptor>,
) {
  await master.stop();
  await startIntercepted(
    master,
    (question, pass) => question.ask === "adopt" ? intercept(question.step, pass) : pass(),
  );
}

mastersTest("sessions keep their own backlogs through a move and a restart", [], async ({ set, a, b }) => {
  const publisher = await connect(a, "p");
  await subscribeAndLeave(a, "early", ["t/#", "t/x"]);
  await subscribeAndLeave(b, "bystander", ["t/#"]);
  await publisher.publishAll("t/x", numbered(600));
  await subscribeAndLeave(a, "late", ["t/#"]);
  await publisher.publish("t/y", "y", { retain: true });
  await publisher.disconnect();
  assert.equal(await move(set, a), 2);
  const { sessions: [{ broker, subscriptions }] } = await rmqOf(set).json("mqtt", "sessions", "late");
  assert.deepEqual([broker, subscriptions], ["broker-b", [{ filter: "t/#", qos: 1, backlog: 1 }]]);
  await a.stop();
  await b.stop();
  await b.start();
  await (await connect(b, "p")).publish("t/x", "after");
  const all = [...numbered(600), "y", "after"];
  const [early, late, bystander] = await Promise.all(
    ["early", "late", "bystander"].map((id) => resume(b, id)),
  );
  assert.deepEqual(await allOf(early, b), all);
  assert.deepEqual(await late.received(3), ["y", "after", "last"]);
  assert.deepEqual(await bystander.received(603), [...all, "last"]);
  assert.deepEqual(await retainedAt(b, "t/#"), ["y"]);
  await until(() => metric(b, "subscriptions") === 4);
});

mastersTest(
  "messages of three masters arrive once and in order through two moves",
  [],
  async ({ set, a, b, add }) => {
    const c = await add("c");
    const sent: string[] = [];
    const sendToAll = async () => {
      for (const master of [a, b, c]) {
        sent.push(`${master.name}${sent.length}`);
        await set.send(master, "t", { body: sent.at(-1)! });
      }
    };
    for (const master of [a, b]) {
      await onSteps(
        master,
        (_, pass) => sendToAll().then(pass).finally(sendToAll),
      );
    }
    await subscribeAndLeave(a, "device", ["t"]);
    await sendToAll();
    await rmqOf(set).ok("broker", "drain", "broker-c", "--yes");
    assert.equal(await move(set, a), 1);
    await rmqOf(set).ok("broker", "resume", "broker-c");
    assert.equal(await move(set, b), 1);
    const device = await resume(a, "device");
    await device.received(sent.length);
    const byMaster = (payloads: string[]) => Object.groupBy(payloads, (payload) => payload[0]);
    assert.deepEqual(byMaster(await allOf(device, c)), byMaster(sent));
  },
);

mastersTest(
  "QoS 2 goes on exactly once in both directions, and the will moves too",
  [],
  async ({ set, a, b }) => {
    const watcher = await connect(b, "watcher");
    await watcher.subscribe("up");
    const device = await connect(a, "device", { ...SILENT, ...will("up", "gone") });
    await device.subscribe("t", { qos: 2 });
    for (const payload of ["unreceived", "received"]) await watcher.publishOnce("t", payload);
    await device.received(2);
    const [unreceived, received] = device.messages;
    device.acknowledge(received);
    await device.next("pubrel");
    const messageId = device.sendPublish("up", "once", { qos: 2 });
    await device.next("pubrec");
    await move(set, a);
    await device.closed();
    assert.equal((await rmqOf(set).json("mqtt", "sessions", "device")).sessions[0].willTopic, "up");
    await watcher.publishOnce("t", "after");

    const returned = await resume(b, "device", SILENT);
    assert.equal((await returned.next("pubrel")).messageId, received.messageId);
    await returned.publishOnce("up", "once", { messageId, dup: true });
    assert.deepEqual(await allOf(returned, b), ["unreceived", "after"]);
    assert.deepEqual([returned.messages[0].messageId, returned.messages[0].dup], [
      unreceived.messageId,
      true,
    ]);
    assert.deepEqual(await allOf(watcher, b, "up"), ["once"]);
  },
);

mastersTest("a share moves with its backlog, which a new member gets first", [], async ({ set, a, b }) => {
  await subscribeAndLeave(a, "near", ["$share/g/t"]);
  await subscribeAndLeave(b, "far", ["$share/g/t"]);
  await (await connect(b, "p")).publishAll("t", numbered(300));
  await move(set, a);
  await a.stop();
  await b.stop();
  await b.start();
  await (await connect(b, "p")).publish("t", "after");
  const worker = await connect(b, "worker");
  await worker.subscribe("$share/g/t");
  assert.deepEqual(await allOf(worker, b), [...numbered(300), "after"]);
  await worker.disconnect();
  for (const clientId of ["near", "far"]) {
    const member = await resume(b, clientId);
    assert.deepEqual(await allOf(member, b), []);
    await member.disconnect();
  }
  await until(() => metric(b, "kept_sessions") === 2 && metric(b, "subscriptions") === 2);
});

mastersTest("a member stays in the share of another master", [], async ({ set, a, b }) => {
  const founder = await connect(b, "founder");
  await founder.subscribe("$share/g/t");
  await subscribeAndLeave(a, "member", ["$share/g/t"]);
  await founder.disconnect();
  await set.send(a, "t", { body: "before" });
  await move(set, a);
  assert.deepEqual(await allOf(await resume(b, "member"), b), ["before"]);
});

mastersTest("a long message moves in pieces", ["mappedFileSizeCommitLog=16777216"], async ({ set, a, b }) => {
  const long = numbered(400_000).join();
  await subscribeAndLeave(a, "device", ["t"]);
  await (await connect(a, "p")).publish("t", long);
  await move(set, a);
  assert.ok((await allOf(await resume(b, "device"), b)).join() === long);
});

mastersTest("an unacknowledged retained message follows its session", [], async ({ set, a, b }) => {
  const device = await connect(a, "device", SILENT);
  await device.publish("t", "retained", { retain: true });
  await device.subscribe("t");
  await move(set, a);
  assert.deepEqual(await allOf(await resume(b, "device"), b), ["retained"]);
});

mastersTest("an UNSUBSCRIBE drops the backlog that has moved", [], async ({ set, a, b }) => {
  await subscribeAndLeave(a, "device", ["t", "u"]);
  await (await connect(b, "p")).publishAll("u", numbered(5));
  await move(set, a);
  const device = await resume(b, "device", {
    ...SILENT,
    properties: { ...KEPT.properties, receiveMaximum: 1 },
  });
  await device.received(1);
  await device.unsubscribe("u");
  device.acknowledge(device.messages[0]);
  assert.equal((await allOf(device, b)).length, 1);
});

for (const kind of ["sessions", "messages", "commit"]) {
  for (const fault of ["its answer is lost", "the taker restarts", "the giver restarts"]) {
    mastersTest(
      `a move loses and repeats nothing if ${fault} after the step "${kind}"`,
      [],
      async ({ set, a, b }) => {
        let restarted: Promise<void> | undefined;
        await onSteps(a, async (step, pass) => {
          const answer = await pass();
          if (step.kind !== kind || restarted !== undefined) return answer;
          const victim = fault.includes("taker") ? b : fault.includes("giver") ? a : undefined;
          restarted = Promise.resolve(victim?.stop().then(() => victim.start()));
          await restarted;
          if (victim === b) return answer;
          throw new Error("no answer");
        });
        await subscribeAndLeave(a, "device", ["t"]);
        await set.send(a, "t", { body: "before" });
        await rmqOf(set).run(moveOf(a));
        assert.ok(restarted !== undefined);
        await restarted;
        await set.send(b, "t", { body: "between" });
        await eventually(async () => (await rmqOf(set).run(moveOf(a))).status === 0);
        await a.stop();
        assert.deepEqual(await allOf(await resume(b, "device"), b), ["before", "between"]);
      },
    );
  }
}

mastersTest("sessions stay if the taker is full, or a set is absent", [], async ({ set, a, b, add }) => {
  const rmq = rmqOf(set);
  const c = await add("c");
  await b.stop();
  await b.start({}, "mqttMaxSessions=1");
  for (const clientId of ["one", "two"]) await subscribeAndLeave(a, clientId, ["t"]);
  await set.send(a, "t", { body: "before" });
  await c.stop();
  assert.match(
    (await rmq.run(moveOf(a))).err,
    /keeps 2 MQTT sessions: broker-a can't read the messages of broker-c/,
  );
  await rmq.ok("broker", "forget", "broker-c", "--yes");
  assert.match((await rmq.run(moveOf(a))).err, /keeps 2 MQTT sessions: .*broker-b.*mqttMaxSessions/);
  assert.equal(metric(b, "kept_sessions"), 0);
  assert.deepEqual(await allOf(await resume(a, "one"), a), ["before"]);
});

mastersTest(
  "a master that has moved its sessions takes none until it is resumed",
  [],
  async ({ set, a, b }) => {
    await move(set, a);
    const early = Client.to(mqttAddressOf(a));
    early.sendConnect("device", KEPT);
    await early.closed();
    assert.deepEqual(early.packets, []);
    assert.match((await rmqOf(set).run(moveOf(b))).err, /need another master/);
    await rmqOf(set).ok("broker", "resume", "broker-a");
    await connect(a, "device", KEPT);
  },
);

mastersTest(
  "an older session is discarded if the later one is on a master of 0.3.0",
  [],
  async ({ a, b }) => {
    await subscribeAndLeave(a, "device", ["t"]);
    await a.stop();
    await connect(b, "device", { ...KEPT, clean: true });
    let wasAsked = false;
    await startIntercepted(a, ({ ask }, pass) => {
      wasAsked ||= ask === "adopt";
      return ask === "adopt" ? Promise.reject(new Error(UNKNOWN_QUESTION)) : pass();
    });
    await until(() => wasAsked && metric(a, "kept_sessions") === 0);
  },
);
