// SPDX-License-Identifier: Apache-2.0
/** What an operator has set holds for every protocol. */
import assert from "node:assert/strict";
import { Perm } from "../../../../src/protocol/bodies/topic_config.ts";
import { dlqTopicOf } from "../../../../src/protocol/message/retry_topic.ts";
import { createGroup, createTopic } from "../../../unit/grpc/world.ts";
import { eventually, settled } from "../../../harness/until.ts";
import { contract, type EachPair, type Pair } from "./contract.ts";
import { DIFFERENCES } from "./differences.ts";

const ALL = Perm.READ | Perm.WRITE;
/** Long enough for a delivery that should not happen to show. */
const QUIET_MS = 500;

/** A permission is withdrawn from each topic, or from the whole broker. */
const SCOPES = {
  topic: (each: EachPair, perm: number) => each(({ world, topic }) => world.putTopic(topic, { perm })),
  async broker(each: EachPair, perm: number) {
    await each(({ world }) => world.setBrokerPermission(perm));
    await each(({ world, topic }) => world.routed(topic, perm));
  },
};

/** Proxies and JMS workers keep a route for a few seconds. */
function sendOnceAllowed(pair: Pair, body: string): Promise<void> {
  return eventually(() => pair.isAccepted({ body }));
}

for (const [scope, setPerm] of Object.entries(SCOPES)) {
  contract(`a read-only ${scope} stores nothing, and still delivers`, async (each, world) => {
    await each((pair) => pair.listen());
    await each((pair) => pair.receiver.pause());
    await each((pair) => pair.send({ body: "before" }));
    await setPerm(each, Perm.READ);
    await each(async (pair) => {
      await eventually(async () => !await pair.isAccepted({ body: "with an old route" }));
      const count = await world.storedCount(pair.topic);
      assert.equal(await pair.isAccepted({ body: "refused" }), false);
      assert.equal(await world.storedCount(pair.topic), count);
      await pair.receiver.resume();
      await pair.receive("before");
    });
    await setPerm(each, ALL);
    await each(async (pair) => {
      await sendOnceAllowed(pair, "after");
      await pair.receive("after");
    });
  });

  contract(
    `an unreadable ${scope} delivers nothing to waiting receivers, and keeps their messages`,
    async (each) => {
      await each(async (pair) => {
        await pair.listen();
        await pair.pass({ body: "before" });
      });
      await setPerm(each, Perm.WRITE);
      await each(async (pair) => {
        await pair.send({ body: "kept" });
        await settled(() => pair.bodies.length, QUIET_MS);
        assert.deepEqual(pair.bodies, ["before"]);
      });
      await setPerm(each, ALL);
      await each((pair) => pair.receive("kept"));
    },
  );
}

contract("senders leave a drained broker", async (each, world) => {
  const b = world.cluster.at(await world.secondMaster());
  await each((pair) => pair.send({ body: "on a" }));
  await each(({ topic }) => world.putTopic(topic, {}, b));
  await world.rmq.ok("broker", "drain", "broker-a", "--yes");
  world.defer(() => world.rmq.ok("broker", "resume", "broker-a"));
  await each(async (pair) => {
    const isStoredOnB = async () => {
      const count = await world.storedCount(pair.topic, b);
      await pair.send({ body: "x" });
      return await world.storedCount(pair.topic, b) > count;
    };
    if (pair.differs(DIFFERENCES.drain)) return assert.equal(await isStoredOnB(), false);
    // The proxy picks a master at random until it has the new route.
    let inARow = 0;
    await eventually(async () => {
      inARow = await isStoredOnB() ? inARow + 1 : 0;
      return inARow === 20;
    });
  });
}, { needsSecondSet: true });

for (const retryQueueNums of [1, 0]) {
  contract(
    `a rejected message becomes one dead letter, with ${retryQueueNums} retry queues`,
    (each, world) =>
      each(async (pair) => {
        if (pair.differs(DIFFERENCES.deadLetters)) return assert.equal(pair.group, undefined);
        await createGroup(world.admin, pair.group, { retryQueueNums });
        await pair.listen({ rejects: true });
        await pair.pass({ body: "poison" });
        const topic = dlqTopicOf(pair.group);
        await eventually(async () => await world.storedCount(topic) > 0);
        assert.deepEqual(await world.storedBodies(topic), ["poison"]);
      }),
  );
}

contract(
  "a dedup window stores one message for each DEDUP_KEY, and all that have none",
  async (each, world) => {
    await each(async (pair) => {
      await createTopic(world.admin, pair.topic, "MIXED", 1, { "+dedup.window": "1h" });
      await pair.listen();
      for (const body of ["first", "repeat"]) await pair.send({ body, properties: { DEDUP_KEY: "7" } });
      for (const body of ["same", "same", "last"]) await pair.send({ body });
      assert.deepEqual(await world.storedBodies(pair.topic), ["first", "same", "same", "last"]);
      assert.equal((await pair.receive("first")).properties.DEDUP_KEY, "7");
    });
  },
);
