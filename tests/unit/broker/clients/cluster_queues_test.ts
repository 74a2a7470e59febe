// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterQueuesOf } from "../../../../src/broker/clients/cluster_queues.ts";
import type { QueueData, TopicRouteData } from "../../../../src/protocol/bodies/topic_route.ts";
import { RemotingIoError } from "../../../../src/remoting/errors.ts";
import { Perm } from "../../../../src/protocol/bodies/topic_config.ts";
import { RouteCache } from "../../../../src/requests/route_cache.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";

function route(...queueDatas: QueueData[]): TopicRouteData {
  return { queueDatas, brokerDatas: [], filterServerTable: new Map() };
}

function at(brokerName: string, readQueueNums: number, perm = Perm.READ | Perm.WRITE): QueueData {
  return { brokerName, readQueueNums, writeQueueNums: 1, perm, topicSysFlag: 0 };
}

test("lists readable queues, sorted by broker", async () => {
  const routes = new RouteCache(
    new ManualClock(),
    () => Promise.resolve(route(at("b2", 1), at("b1", 2), at("b3", 4, 2))),
  );
  assert.deepEqual(await clusterQueuesOf(routes, "T"), [
    { brokerName: "b1", queueId: 0, topic: "T" },
    { brokerName: "b1", queueId: 1, topic: "T" },
    { brokerName: "b2", queueId: 0, topic: "T" },
  ]);
});

test("concurrent lookups share one cached route", async () => {
  const clock = new ManualClock();
  let asked = 0;
  const routes = new RouteCache(clock, () => Promise.resolve(route(at("b", ++asked))));
  const both = await Promise.all([clusterQueuesOf(routes, "T"), clusterQueuesOf(routes, "T")]);
  assert.deepEqual(both.map((list) => list!.length), [1, 1]);
  clock.advance(4999);
  assert.equal((await clusterQueuesOf(routes, "T"))!.length, 1);
  clock.advance(1);
  assert.equal((await clusterQueuesOf(routes, "T"))!.length, 2);
});

test("a missing route or a failed lookup gives undefined", async () => {
  const clock = new ManualClock();
  let answer: Promise<TopicRouteData | undefined> = Promise.resolve(undefined);
  const routes = new RouteCache(clock, () => answer);
  assert.equal(await clusterQueuesOf(routes, "T"), undefined);
  answer = Promise.reject(new RemotingIoError("no name server is connected"));
  clock.advance(5000);
  assert.equal(await clusterQueuesOf(routes, "T"), undefined);
});

test("a known route stays in use while no name server answers, but is not current", async () => {
  const clock = new ManualClock();
  let isUp = true;
  const routes = new RouteCache(clock, async () => {
    if (!isUp) throw new RemotingIoError("no name server is connected");
    return route(at("b", 1));
  });
  const known = await clusterQueuesOf(routes, "T");
  isUp = false;
  clock.advance(3_600_000);
  assert.deepEqual(await clusterQueuesOf(routes, "T"), known);
  assert.throws(() => routes.requireCurrent("T"), RemotingIoError);
  isUp = true;
  clock.advance(5000);
  await routes.load("T");
  routes.requireCurrent("T");
});

test("unused routes are evicted", async () => {
  const clock = new ManualClock();
  let asked = 0;
  const routes = new RouteCache(clock, () => Promise.resolve(route(at(`asked ${++asked}`, 1))));
  for (let i = 0; i <= 10_000; i++) await clusterQueuesOf(routes, `T${i}`);
  assert.equal((await clusterQueuesOf(routes, "T10000"))![0].brokerName, "asked 10001");
  assert.equal((await clusterQueuesOf(routes, "T0"))![0].brokerName, "asked 10002", "the oldest was evicted");
});
