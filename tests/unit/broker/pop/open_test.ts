// SPDX-License-Identifier: Apache-2.0
/** What a broker's POP asks the other masters, and that it asks nothing while it has no name server. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { BrokerParts } from "../../../harness/broker_parts.ts";
import { holderOf } from "../../../../src/broker/pop/cursors/lease.ts";
import { openPop } from "../../../../src/broker/pop/open.ts";
import type { PopQuery } from "../../../../src/broker/pop/popped.ts";
import { encodeGroupConfig, groupConfig } from "../../../../src/protocol/bodies/subscription_group.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import type { OutgoingRequest } from "../../../../src/remoting/command.ts";
import { hostAddress } from "../../../../src/remoting/host_address.ts";
import { until } from "../../../harness/until.ts";

/** Each topic has one other master, whose address is the topic's name. `asked` has the requests to them. */
async function opened(nameServers: string[]) {
  const parts = await BrokerParts.open({ pairs: ["initPopOffsetByCheckMsgInMem=false"] });
  const asked: string[] = [];
  const answers: Record<number, object> = {
    [RequestCode.QUERY_CONSUMER_OFFSET]: { fields: { startTime: "77" } },
    [RequestCode.GET_SUBSCRIPTIONGROUP_CONFIG]: {
      code: 0,
      body: encodeGroupConfig({ ...groupConfig("G"), consumeMessageOrderly: true }),
    },
  };
  const client = {
    request: async (
      address: string,
      { code }: OutgoingRequest,
    ) => (asked.push(`${code} ${address}`), answers[code]),
  };
  const stops: (() => unknown)[] = [];
  const context = {
    ...parts,
    client,
    delegatingClient: client,
    directory: "/store/config",
    isSlave: false,
    storeHost: hostAddress("10.1.2.3", 1),
    settings: () => parts.settings,
    onStop: (stop: () => unknown) => stops.push(stop),
  };
  const route = async (topic: string) => ({
    brokerDatas: [{ brokerName: "other", brokerAddrs: new Map([[0, topic]]) }],
  });
  const pop = openPop(
    context as never,
    {
      ...parts,
      deletedTopics: { ends: new Map() },
      route,
      absentSets: async () => [],
      setsOf: () => undefined,
      nameServers: () => nameServers,
    } as never,
    { store: parts.store, durability: parts.durability } as never,
  );
  parts.createTopic("T");
  pop.start();
  return {
    parts,
    pop,
    asked,
    answers,
    async [Symbol.asyncDispose]() {
      for (const stop of stops) await stop();
      assert.ok(pop.isPaused);
      await parts.close();
    },
  };
}

const QUERY = {
  topic: "T",
  group: "G",
  isRenewed: true,
  holder: holderOf(hostAddress("10.0.0.1", 1), "client"),
} as PopQuery;
const { QUERY_CONSUMER_OFFSET, GET_SUBSCRIPTIONGROUP_CONFIG } = RequestCode;

test("a broker without name servers decides alone", async () => {
  await using world = await opened([]);
  const { pop, parts, asked } = world;
  assert.deepEqual([
    pop.starts.start(parts.topics.get("T")!, "G"),
    pop.definitions.load("T", "G"),
    pop.lone.takesSuspect(QUERY),
  ], [true, undefined, true]);
  assert.deepEqual([asked, pop.storesRemotely], [[], false]);
});

test("a new group takes its start and its definition from another master", async () => {
  await using world = await opened(["ns"]);
  const { pop, parts, asked } = world;
  await pop.starts.start(parts.topics.get("T")!, "G");
  assert.deepEqual([pop.starts.timeOf("T", "G"), parts.groups.get("G")?.consumeMessageOrderly], [77, true]);
  assert.deepEqual(
    new Set(asked),
    new Set([`${QUERY_CONSUMER_OFFSET} T`, `${GET_SUBSCRIPTIONGROUP_CONFIG} T`]),
  );
});

test("a master that refuses the question supplies no definition", async () => {
  await using world = await opened(["ns"]);
  Object.assign(world.answers[GET_SUBSCRIPTIONGROUP_CONFIG], { code: ResponseCode.NO_PERMISSION });
  await world.pop.definitions.load("T", "G");
  assert.equal(world.parts.groups.get("G"), undefined);
});

test("a consumer's trial is sought at the masters of the popped topic and of all that it subscribes to, retries apart", async () => {
  for (const topic of ["T", "%RETRY%G"]) {
    await using world = await opened(["ns"]);
    const { pop, parts, asked } = world;
    parts.clients.consumerGroup = () => ({ subscriptions: new Map([["U", {}], ["%RETRY%H", {}]]) }) as never;
    const query = { ...QUERY, topic };
    assert.equal(pop.lone.takesSuspect(query), false);
    pop.lone.onLeft(query);
    await until(() => pop.lone.takesSuspect(query));
    assert.deepEqual(asked, [`${QUERY_CONSUMER_OFFSET} ${topic}`, `${QUERY_CONSUMER_OFFSET} U`]);
  }
});

test("a member of a broadcasting group is present while the broker has its connection", async () => {
  await using world = await opened([]);
  const { pop: { members }, parts } = world;
  parts.clients.consumerGroup = (group) =>
    (group === "G" ? { members: [{ clientId: "here" }] } : undefined) as never;
  const joined = [members.join("G", "here"), members.join("G", "gone"), members.join("H", "here")];
  parts.clock.holdUp(60_000);
  assert.deepEqual(joined.map((member) => members.isPresent(member)), [true, false, false]);
});
