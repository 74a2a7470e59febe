// SPDX-License-Identifier: Apache-2.0
/** A group skips a message only if no current member wants it. */
import assert from "node:assert/strict";
import { hasOtherMembers } from "../../../../src/amqp/cluster/reads.ts";
import { decodeBrokerHealth } from "../../../../src/protocol/bodies/broker_health.ts";
import { decodeConsumerConnection } from "../../../../src/protocol/bodies/client_connections.ts";
import { DEPLOY_GUARD, RECONNECT_MS } from "../../../../src/protocol/deploy_guard.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { brokerTest, type ConfiguredBroker } from "../../../harness/configured_broker.ts";
import { bodyBytes, MemoryConnection } from "../../../harness/memory_connection.ts";
import { bodyOf, pullCommand, recordsIn } from "../../../harness/requests.ts";
import { SEED, SeededRandom } from "../../../harness/seeded_random.ts";
import { turns } from "../../../harness/until.ts";
import { Member, send, setAttribute } from "./deployed_group.ts";

/** The topic `T` begins with a message that no member wants. */
function deployTest(name: string, run: (broker: ConfiguredBroker) => Promise<void>): void {
  brokerTest(name, ["enablePropertyFilter=true"], async (broker) => {
    await send(broker, ["x"]);
    await run(broker);
  });
}

async function owner(...given: Parameters<typeof Member.join>): Promise<Member> {
  const member = await Member.join(...given);
  await member.rebalance();
  return member;
}

async function skippedCount(broker: ConfiguredBroker): Promise<number> {
  await broker.pass(10_000, 10_000);
  const health = decodeBrokerHealth(bodyBytes(await broker.ask({ code: RequestCode.GET_BROKER_HEALTH })));
  return health.symptoms.find(({ kind }) => kind === "skipsWanted")?.count ?? 0;
}

const ORDERED = { order: true, orderByKey: true };
const READS: Record<string, (member: Member) => Promise<string[]>> = {
  pulls: (member) => member.pull(),
  pops: (member) => member.pop({ maxMsgNums: 3 }),
  "pops by key": (member) => member.pop({ ...ORDERED, maxMsgNums: 3, oneKey: true }),
  "pops in the queue's order": (member) => member.pop({ order: true, maxMsgNums: 3 }),
};
/** The tags that each filter selects. */
const NESTED = {
  "a": "a",
  "TAGS = 'a'": "a",
  "a||b": "ab",
  "TAGS IN ('b', 'c') OR TAGS = 'a'": "abc",
  "*": "abcx",
};
const DISJOINT = { "b": "b", "TAGS = 'c'": "c" };

for (const [way, read] of Object.entries(READS)) {
  deployTest(
    `a group that ${way} skips nothing that is wanted, in any order of joining and leaving`,
    async (broker) => {
      const random = new SeededRandom(SEED);
      const pick = <T>(items: readonly T[]) => items[random.between(0, items.length - 1)];
      const tagsOf = way === "pulls" ? NESTED : { ...NESTED, ...DISJOINT };
      const wants = (member: Member, body: string) => tagsOf[member.filters.T].includes(body[0]);
      const members = [await owner(broker, "first", { T: "a" })];
      /** The queue of each message that some member has wanted ever since it was sent. */
      const owed = new Map<string, number>();
      const consume = async (member: Member) => {
        for (const body of await read(member)) {
          assert.ok(wants(member, body), `${member.filters.T} got ${body}`);
          const first = owed.entries().find(([, queueId]) => queueId === owed.get(body))?.[0];
          if (way !== "pops") assert.equal(first ?? body, body, "the order of a queue");
          owed.delete(body);
        }
      };
      for (let step = 1; step <= 1500; step++) {
        const [member, chance, filters] = [pick(members), random.next(), {
          T: pick(Object.keys(tagsOf)),
        }];
        if (chance < 0.04 && members.length < 4) members.push(await Member.join(broker, `m${step}`, filters));
        else if (chance < 0.07 && members.length > 1) {
          await members.splice(members.indexOf(member), 1)[0].leave();
        } else if (chance < 0.1) await Object.assign(member, { filters }).heartbeat();
        else if (chance < 0.13 && members.length > 1) {
          member.connection.close();
          await consume(members.find((other) => other !== member)!);
          await member.heartbeat();
        } else if (chance < 0.25) await member.rebalance();
        else if (chance < 0.3) await broker.pass(10);
        else if (chance < 0.6) await consume(member);
        else {
          const [body, queueId] = [`${pick([..."abc"])}${step}`, pick([0, 1, 2, 3])];
          await send(broker, [body], queueId);
          owed.set(body, queueId);
        }
        for (const body of owed.keys()) if (!members.some((one) => wants(one, body))) owed.delete(body);
        if (step % 50 !== 0) continue;
        for (let round = 0; round < 50 && owed.size > 0; round++) {
          for (const one of members) await one.rebalance().then(() => consume(one));
          await broker.pass(10);
        }
        assert.deepEqual([...owed.keys()], [], `at step ${step}`);
      }
    },
  );

  deployTest(`a group that ${way} awaits its wider member after a restart`, async (broker) => {
    const [narrow, wide] = [
      await owner(broker, "old", { T: "a" }),
      await Member.join(broker, "new", { T: "a||b" }),
    ];
    await broker.stop();
    await broker.start();
    await send(broker, ["a1", "b2"]);
    await narrow.heartbeat();
    assert.deepEqual([...await read(narrow), ...await read(narrow)], ["a1"]);
    await broker.pass(30_000, 10_000);
    await wide.heartbeat();
    await wide.rebalance();
    assert.deepEqual(await read(wide), ["b2"]);
  });

  deployTest(`a group that ${way} goes on without a wider member that does not reconnect`, async (broker) => {
    const narrow = await owner(broker, "old", { T: "a" });
    (await Member.join(broker, "new", { T: "a||b" })).connection.close();
    await send(broker, ["b1", "a2"]);
    assert.deepEqual(await read(narrow), way === "pops" ? ["a2"] : []);
    await broker.pass(RECONNECT_MS + 10_000, 5000);
    assert.deepEqual(await read(narrow), way === "pops" ? [] : ["a2"]);
  });

  deployTest(`a group that ${way} can turn the guard off`, async (broker) => {
    await setAttribute(broker, DEPLOY_GUARD, "off");
    const [narrow, wide] = [await owner(broker, "a", { T: "a" }), await owner(broker, "b", { T: "a||b" })];
    assert.deepEqual(await narrow.listed(), ["a", "b"]);
    await send(broker, ["b1", "a2"]);
    assert.deepEqual(await read(narrow), ["a2"]);
    await broker.pass(10);
    assert.deepEqual(await read(wide), []);
  });
}

deployTest("a message wakes the long poll of the member that wants it", async (broker) => {
  const [one, other] = [
    await Member.join(broker, "a", { T: "a" }),
    await Member.join(broker, "b", { T: "b" }),
  ];
  const polls = [one.pop({ pollTime: 10_000 }), other.pop({ pollTime: 20_000 })];
  await send(broker, ["b1"]);
  assert.deepEqual(await polls[1], ["b1"]);
  await send(broker, ["a2"]);
  assert.deepEqual(await polls[0], ["a2"]);
});

deployTest("a message that was moved aside wakes the member that wants it", async (broker) => {
  const [one, other] = [
    await Member.join(broker, "a", { T: "a" }),
    await Member.join(broker, "b", { T: "b" }),
  ];
  await send(broker, ["b1"]);
  const polls = [one.pop({ pollTime: 10_000 }), other.pop({ pollTime: 20_000 })];
  await broker.pass(10);
  assert.deepEqual(await polls[1], ["b1"]);
});

deployTest("an ordered long poll goes on when the member that it has waited for leaves", async (broker) => {
  const [one, other] = [
    await Member.join(broker, "a", { T: "a" }),
    await Member.join(broker, "b", { T: "b" }),
  ];
  await send(broker, ["b1", "a2"]);
  const poll = one.pop({ ...ORDERED, pollTime: 10_000 });
  await turns(10);
  await other.leave();
  assert.deepEqual(await poll, ["a2"]);
});

deployTest("each broadcasting member pulls with its own filter, also across a reconnect", async (broker) => {
  const traits = { messageModel: "BROADCASTING" };
  const [one, other] = [
    await Member.join(broker, "a", { T: "a" }, traits),
    await Member.join(broker, "b", { T: "b" }, traits),
  ];
  for (const member of [one, other]) member.offsets.set(0, 0);
  await send(broker, ["b1", "a2"]);
  other.connection.close();
  other.connection = new MemoryConnection();
  assert.deepEqual([await one.pull(), await other.pull()], [["a2"], []]);
  await other.heartbeat();
  assert.deepEqual(await other.pull(), ["b1"]);
});

deployTest(
  "members with an added topic take all queues once they are half, or have waited",
  async (broker) => {
    const old = await Promise.all(["a", "b"].map((id) => Member.join(broker, id, { T: "*" })));
    const added = await Member.join(broker, "c", { T: "*", U: "*" });
    assert.deepEqual(await added.listed(), ["a", "b", "c"]);
    const second = await Member.join(broker, "d", { T: "*", U: "*" });
    assert.deepEqual(await added.listed(), ["c", "d"]);
    await second.leave();
    for (let minute = 0; minute < 5; minute++) {
      assert.deepEqual(await added.listed(), ["a", "b", "c"]);
      await broker.pass(60_000, 60_000);
      for (const member of [...old, added]) await member.heartbeat();
    }
    assert.deepEqual(await added.listed(), ["c"]);
  },
);

brokerTest("a topic that a popping group adds starts then, not at the first pop", [
  "initPopOffsetByCheckMsgInMem=false",
], async (broker) => {
  await send(broker, ["older"]);
  await Member.join(broker, "old", { U: "*" });
  await broker.pass(10_000, 10_000);
  const added = await Member.join(broker, "new", { T: "*", U: "*" });
  await send(broker, ["a", "b"]);
  await broker.pass(10_000, 10_000);
  assert.deepEqual(await added.pop({ initMode: 1 }), ["a", "b"]);
});

deployTest("a retry waits for a member that has its topic", async (broker) => {
  const topic = "%RETRY%G";
  const old = await Member.join(broker, "a", { T: "*", [topic]: "*" });
  const added = await Member.join(broker, "b", { T: "*", U: "*", [topic]: "*" });
  for (const body of ["T", "U"]) await broker.send({ topic, body, properties: { RETRY_TOPIC: body } });
  const retriesOf = async ({ connection }: Member) =>
    recordsIn(await broker.ask(pullCommand({ group: "G", topic, header: { sysFlag: "0" } }), connection)).map(
      bodyOf,
    );
  assert.deepEqual([await retriesOf(old), await retriesOf(added)], [["T"], ["T", "U"]]);
});

deployTest("a reader that chooses its own queues is not held up", async (broker) => {
  await Member.join(broker, "a", { T: "a" });
  await Member.join(broker, "b", { T: "*" });
  const { connection } = await Member.join(broker, "c", {});
  await send(broker, ["b1", "a2"]);
  const response = await broker.ask(
    pullCommand({ group: "G", topic: "T", header: { subscription: "a" } }),
    connection,
  );
  assert.deepEqual(recordsIn(response).map(bodyOf), ["a2"]);
});

deployTest(
  "of two processes with one client id, one consumes, and the other takes over from it",
  async (broker) => {
    const [first, second] = [await owner(broker, "id", { T: "a" }), await owner(broker, "id", { T: "a" })];
    await send(broker, ["a1"]);
    assert.deepEqual([await first.pull(), await second.pull()], [["a1"], []]);
    assert.equal(await first.startOf(0), 2, "the commit of the second does not count");
    first.connection.calls[0].answer({ code: ResponseCode.SUCCESS });
    await send(broker, ["a2"]);
    assert.deepEqual([await first.pull(), await second.pull()], [["a2"], []]);
    await first.leave();
    await send(broker, ["a3"]);
    assert.deepEqual(await second.pull(), ["a3"]);
  },
);

deployTest("a client that has reconnected replaces its silent connection", async (broker) => {
  const member = await owner(broker, "id", { T: "a" });
  await member.pull();
  const silent = member.connection;
  member.connection = new MemoryConnection();
  await member.heartbeat();
  await send(broker, ["a1"]);
  assert.deepEqual(await member.pull(), []);
  silent.calls[0].fail(new Error("timed out"));
  await turns(1);
  assert.deepEqual(await member.pull(), ["a1"]);
});

deployTest("a connection that only sends heartbeats keeps no messages from its client", async (broker) => {
  await Member.join(broker, "id", { T: "a" });
  await send(broker, ["a1"]);
  assert.deepEqual(await (await owner(broker, "id", { T: "a" })).pull(), ["a1"]);
});

deployTest("a wider process with the same client id is the one that consumes", async (broker) => {
  const [narrow, wide] = [await owner(broker, "id", { T: "a" }), await owner(broker, "id", { T: "a||b" })];
  await send(broker, ["b1", "a2"]);
  assert.deepEqual([await narrow.pull(), await wide.pull(), await narrow.pull()], [[], ["b1", "a2"], []]);
});

deployTest("processes with one client id that read different queues both consume", async (broker) => {
  const [one, other] = [
    await Member.join(broker, "id", { T: "a" }),
    await Member.join(broker, "id", { T: "a" }),
  ];
  one.offsets.set(0, 0);
  other.offsets.set(1, 0);
  await send(broker, ["a1"], 0);
  await send(broker, ["a2"], 1);
  assert.deepEqual([await one.pull(), await other.pull()], [["a1"], ["a2"]]);
  assert.equal(await other.startOf(1), 1);
  one.offsets.set(1, 0);
  assert.deepEqual(await one.pull(), [], "a queue stays with its first reader");
});

deployTest("a process does not stand by for one that would skip its messages", async (broker) => {
  const [one, other] = [await owner(broker, "id", { T: "a" }), await owner(broker, "id", { T: "b" })];
  for (const member of [one, other]) await member.pull();
  await send(broker, ["a1", "b2"]);
  assert.deepEqual([await one.pull(), await other.pull()], [["a1"], ["b2"]]);
  assert.equal(await skippedCount(broker), 0);
});

deployTest("a process that was paused does not take back its queues at old offsets", async (broker) => {
  const [first, second] = [await owner(broker, "id", { T: "a" }), await owner(broker, "id", { T: "a" })];
  await first.pull();
  await broker.pass(40_000, 10_000);
  await send(broker, ["a1"]);
  assert.deepEqual([await second.pull(), await first.pull()], [["a1"], []]);
});

for (const isPaused of [false, true]) {
  const outcome = isPaused ? "was paused skips nothing" : "keeps its queue is not held up for good";
  deployTest(`a narrower member that ${outcome}`, async (broker) => {
    const narrow = await owner(broker, "old", { T: "a" });
    const wide = await Member.join(broker, "new", { T: "a||b" });
    await narrow.pull();
    await send(broker, ["b1", "a2"]);
    for (let waitedMs = 0; waitedMs < 120_000; waitedMs += 20_000) {
      if (waitedMs === 0 || !isPaused) assert.deepEqual(await narrow.pull(), []);
      await broker.pass(20_000, 10_000);
      for (const member of [narrow, wide]) await member.heartbeat();
    }
    assert.deepEqual([...await narrow.pull(), ...await narrow.pull()], isPaused ? [] : ["a2"]);
    assert.equal(await skippedCount(broker), isPaused ? 0 : 1);
  });
}

deployTest(
  "a JMS consumer sees a narrower member, which waits for what it has prefetched",
  async (broker) => {
    await Member.join(broker, "jms", { T: "*" });
    await Member.join(broker, "other", { T: "a" });
    const request = async (asked) => {
      const response = await broker.ask(asked);
      return { ...asked, ...response, body: bodyBytes(response) };
    };
    assert.ok(await hasOtherMembers([{ address: "broker", timeoutMs: 0, peer: { request } }], "G", "jms"));
  },
);

async function shownGroup(member: Member) {
  return decodeConsumerConnection(bodyBytes(await member.ask(RequestCode.GET_CONSUMER_CONNECTION_LIST, {})));
}

deployTest("a group is shown with its widest filter, not an idle member's", async (broker) => {
  const narrow = await owner(broker, "old", { T: "a" });
  const wide = await owner(broker, "new", { T: "a||b" });
  const shown = async () => (await shownGroup(narrow)).subscriptions.get("T")?.subString;
  assert.equal(await shown(), "a||b");
  await wide.leave();
  assert.equal(await shown(), "a");
});

deployTest("a narrower member is not shown as idle while it reads fixed queues", async (broker) => {
  const [fixed, yielding] = [
    await owner(broker, "fixed", { T: "a" }),
    await owner(broker, "yielding", { T: "a" }),
  ];
  const wide = await Member.join(broker, "new", { T: "a||b" });
  const idleIds = async () =>
    (await shownGroup(wide)).connections.filter(({ idle }) => idle).map(({ clientId }) => clientId).sort();
  await broker.pass(20_000, 10_000);
  await yielding.pull();
  await broker.pass(20_000, 10_000);
  await send(broker, ["a1"]);
  assert.deepEqual(await fixed.pull(), ["a1"]);
  assert.deepEqual(await idleIds(), ["yielding"]);
  await broker.pass(40_000, 10_000);
  assert.deepEqual(await idleIds(), ["fixed", "yielding"]);
});
