// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { EscapeRoutes } from "../../../../../src/broker/replication/acting_master/escape_routes.ts";
import { EscapeSender } from "../../../../../src/broker/replication/acting_master/escape_sender.ts";
import { Perm } from "../../../../../src/protocol/bodies/topic_config.ts";
import type { TopicRouteData } from "../../../../../src/protocol/bodies/topic_route.ts";
import { encodeProperties } from "../../../../../src/protocol/message/properties.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { ResponseError } from "../../../../../src/protocol/response_error.ts";
import type { Command, OutgoingRequest } from "../../../../../src/remoting/command.ts";
import { RemotingIoError } from "../../../../../src/remoting/errors.ts";
import { RouteCache } from "../../../../../src/requests/route_cache.ts";
import { ManualClock } from "../../../../harness/manual_clock.ts";
import { MemoryConnection } from "../../../../harness/memory_connection.ts";
import { draft } from "../../../../harness/store.ts";

const REVIVE = "rmq_sys_REVIVE_LOG_C";

interface Place {
  name: string;
  perm?: number;
  cluster?: string;
  id?: number;
  queues?: number;
}

function routeOf(...places: Place[]): TopicRouteData {
  return {
    queueDatas: places.map(({ name, perm = 6, queues = 4 }) => ({
      brokerName: name,
      perm,
      readQueueNums: queues,
      writeQueueNums: queues,
      topicSysFlag: 0,
    })),
    brokerDatas: places.map(({ name, cluster = "C", id = 0 }) => ({
      brokerName: name,
      cluster,
      enableActingMaster: true,
      brokerAddrs: new Map([[id, `${name}:1`]]),
    })),
    filterServerTable: new Map(),
  };
}

/** @param topics the route of each topic */
function newSender(topics: Record<string, TopicRouteData>) {
  const clock = new ManualClock();
  const asked: string[] = [];
  const sent: { address: string; fields: Record<string, string> }[] = [];
  /** The brokers' responses; success by default. */
  const answers = new Map<string, number | Error>();
  const routes = new EscapeRoutes({
    clock,
    clusterName: "C",
    brokerName: "broker-a",
    routes: new RouteCache(clock, (topic) => (asked.push(topic), Promise.resolve(topics[topic]))),
  });
  const sender = new EscapeSender({
    routes,
    reviveTopic: REVIVE,
    group: "inner",
    client: {
      request(address: string, request: OutgoingRequest): Promise<Command> {
        sent.push({ address, fields: request.fields as Record<string, string> });
        const answer = answers.get(address) ?? ResponseCode.SUCCESS;
        if (answer instanceof Error) return Promise.reject(answer);
        return new MemoryConnection({ onRequest: () => ({ code: answer, remark: "no" }) }).request(
          request,
          1000,
        );
      },
    },
  });
  return { clock, sender, sent, asked, answers };
}

const A = { name: "broker-a" };
const B = { name: "broker-b" };
const C = { name: "broker-c" };

test("messages go round-robin to the topic's other masters and queues", async () => {
  const { sender, sent } = newSender({ T: routeOf(A, B, C, { name: "broker-d", cluster: "other" }) });
  for (let i = 0; i < 4; i++) await sender.send(draft("T", "x"));
  assert.deepEqual(sent.map(({ address }) => address), [
    "broker-b:1",
    "broker-c:1",
    "broker-b:1",
    "broker-c:1",
  ]);
  assert.deepEqual(sent.map(({ fields }) => fields.e), ["0", "1", "2", "3"]);
});

test("nothing is sent if no other master accepts the topic", async () => {
  const readOnly = { name: "broker-b", perm: Perm.READ };
  const { sender, sent } = newSender({ T: routeOf(A, readOnly, { name: "broker-c", id: 1 }) });
  await assert.rejects(sender.send(draft("T", "x")), /no other master of the cluster has the topic T/);
  await assert.rejects(sender.send(draft("U", "x")), /no other master/);
  assert.equal(sent.length, 0);
});

test("a failed send moves to the next master; reduced durability counts as stored", async () => {
  const { sender, sent, answers } = newSender({ T: routeOf(A, B, C) });
  answers.set("broker-b:1", ResponseCode.SYSTEM_BUSY);
  await sender.send(draft("T", "x"));
  assert.deepEqual(sent.map(({ address }) => address), ["broker-b:1", "broker-c:1"]);
  answers.set("broker-c:1", new RemotingIoError("gone"));
  await assert.rejects(sender.send(draft("T", "x")), ResponseError);
  answers.set("broker-b:1", ResponseCode.FLUSH_SLAVE_TIMEOUT);
  await sender.send(draft("T", "x"));
});

test("sticky messages go to one broker that has the popped topic", async () => {
  const { sender, sent } = newSender({ [REVIVE]: routeOf(A, B, C), T: routeOf(A, C), U: routeOf(A, B, C) });
  const ofPop = (topic: string) => {
    const propertyMap = new Map([["UNIQ_KEY", `${topic}@0@1@g@1@broker-a@ck`]]);
    return { ...draft(REVIVE, "{}", { queueId: 5 }), propertyMap, properties: encodeProperties(propertyMap) };
  };
  for (let i = 0; i < 3; i++) await sender.send(ofPop("T"));
  assert.deepEqual(new Set(sent.map(({ address }) => address)), new Set(["broker-c:1"]));
  assert.equal(sent[0].fields.e, "1", "of four queues");
  const from = sent.length;
  for (let i = 0; i < 3; i++) await sender.send(ofPop("U"));
  assert.equal(new Set(sent.slice(from).map(({ address }) => address)).size, 1);
});

test("sticky messages move to another broker after sustained failures", async () => {
  const { clock, sender, sent, answers } = newSender({ [REVIVE]: routeOf(A, B, C), T: routeOf(A, B, C) });
  const propertyMap = new Map([["UNIQ_KEY", "T@0@1@g@1@broker-a@ck"]]);
  const ofPop = { ...draft(REVIVE, "{}"), propertyMap, properties: encodeProperties(propertyMap) };
  await sender.send(ofPop);
  const [{ address: first }] = sent;
  answers.set(first, ResponseCode.SYSTEM_ERROR);
  await assert.rejects(sender.send(ofPop));
  clock.advance(3000);
  answers.delete(first);
  await sender.send(ofPop);
  answers.set(first, ResponseCode.SYSTEM_ERROR);
  clock.advance(3000);
  await assert.rejects(sender.send(ofPop));
  clock.advance(3000);
  await assert.rejects(sender.send(ofPop), ResponseError, "it had taken one in between");
  assert.deepEqual(new Set(sent.map(({ address }) => address)), new Set([first]));
  clock.advance(2000);
  await sender.send(ofPop);
  answers.delete(first);
  await sender.send(ofPop);
  const second = first === "broker-b:1" ? "broker-c:1" : "broker-b:1";
  assert.deepEqual(sent.slice(-2).map(({ address }) => address), [second, second]);
});

test("a retry message goes to any queue of a broker with the original topic", async () => {
  const { sender, sent } = newSender({ T: routeOf(A, B) });
  const propertyMap = new Map([["RETRY_TOPIC", "T"]]);
  await sender.send({ ...draft("%RETRY%g", "x"), propertyMap, properties: encodeProperties(propertyMap) });
  assert.equal(sent[0].address, "broker-b:1");
  assert.equal(sent[0].fields.b, "%RETRY%g");
  assert.equal(sent[0].fields.e, "-1");
});

test("name servers are asked again after some seconds, and after a failure", async () => {
  const { clock, sender, asked, answers } = newSender({ T: routeOf(A, B) });
  await sender.send(draft("T", "x"));
  await sender.send(draft("T", "x"));
  assert.equal(asked.length, 1);
  clock.advance(5000);
  await sender.send(draft("T", "x"));
  assert.equal(asked.length, 2);
  answers.set("broker-b:1", new RemotingIoError("gone"));
  await assert.rejects(sender.send(draft("T", "x")));
  await assert.rejects(sender.send(draft("T", "x")));
  assert.equal(asked.length, 3);
});

test("a message is tried at three masters at most, in the order of their names", async () => {
  const names = ["broker-e", "broker-c", "broker-d", "broker-b"];
  const { sender, sent, answers } = newSender({ T: routeOf(...names.map((name) => ({ name }))) });
  for (const name of names) answers.set(`${name}:1`, ResponseCode.SYSTEM_BUSY);
  for (const _ of [1, 2]) {
    await assert.rejects(sender.send(draft("T", "x")), { code: ResponseCode.SYSTEM_BUSY, message: "no" });
  }
  assert.equal(sent.map(({ address }) => address[7]).join(""), "bcdcde");
});

test("a retry goes where its own topic is, and an ack to any master if none has the popped topic", async () => {
  const { sender, sent } = newSender({ "%RETRY%g": routeOf(C), "T": routeOf(B), [REVIVE]: routeOf(B) });
  const withProperty = (topic: string, name: string, value: string) => ({
    ...draft(topic, "x"),
    propertyMap: new Map([[name, value]]),
  });
  await sender.send(withProperty("%RETRY%g", "RETRY_TOPIC", "T"));
  await sender.send(withProperty(REVIVE, "UNIQ_KEY", "U@0@1@g@1@broker-a@ck"));
  assert.deepEqual(sent.map(({ address }) => address), ["broker-c:1", "broker-b:1"]);
  await assert.rejects(
    newSender({}).sender.send(withProperty(REVIVE, "UNIQ_KEY", "U@0@1@g@1@broker-a@ck")),
    /no other master/,
  );
});

test("keys spread over the masters, keep theirs when another is added, and ignore the answers of a former one", () => {
  const clock = new ManualClock();
  const routes = new EscapeRoutes({ clock, brokerName: "broker-a" } as never);
  const [b, c, d] = ["b", "c", "d"].map((brokerName) => ({ brokerName, address: "", writeQueueCount: 1 }));
  const keys = ["one", "T0", "T1", "T2", "T3"];
  const chosen = keys.map((key) => routes.stickyTarget([b, c], key));
  assert.deepEqual([new Set(chosen), keys.map((key) => routes.stickyTarget([d, b, c], key))], [
    new Set([b, c]),
    chosen,
  ]);
  routes.noteAnswer(d, "one", false);
  clock.advance(5000);
  assert.equal(routes.stickyTarget([b, c, d], "one"), chosen[0]);
  routes.noteAnswer(chosen[0]!, "one", false);
  clock.advance(5000);
  assert.equal(routes.stickyTarget([chosen[0]!, d, chosen[0] === b ? c : b], "one"), d);
});
