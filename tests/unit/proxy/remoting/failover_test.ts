// SPDX-License-Identifier: Apache-2.0
/** Remoting clients keep their one address while the master behind it changes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeLockBatch } from "../../../../src/protocol/bodies/lock_batch.ts";
import { decodeTopicRoute } from "../../../../src/protocol/bodies/topic_route.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { TIMEOUT_MS as timeout, withSet } from "../../broker/replication/controlled/set_steps.ts";
import { newBrokerSet } from "../../../harness/broker_set.ts";
import { bodyOf, recordsIn } from "../../../harness/requests.ts";
import { eventually } from "../../../harness/until.ts";
import { connect, openPort } from "./world.ts";

const { SUCCESS } = ResponseCode;

async function withWorld({ nameServer }, run) {
  const cleanUps = [];
  try {
    await run({ cluster: { nameServer }, defer: (cleanUp) => cleanUps.unshift(cleanUp) });
  } finally {
    for (const cleanUp of cleanUps) await cleanUp();
  }
}

test(
  "sends and a consumer follow an election and the loss of the master",
  { timeout },
  withSet(
    { count: 3 },
    ({ set, members, startAll, settled, elect, record }) =>
      withWorld(set, async (world) => {
        await startAll();
        const port = await openPort(world);
        const [producer, consumer] = [port.connect(), port.connect()];
        const acknowledged = [];
        let count = 0;
        const sendOne = () =>
          eventually(async () => {
            const body = `m${count++}`;
            return (await producer.send("T", "broker-a", { body })).code === SUCCESS &&
              acknowledged.push(body) > 0;
          });
        const through = async (change) => {
          let isDone = false;
          const changing = change().finally(() => isDone = true);
          while (!isDone) await sendOne();
          await changing;
          await sendOne();
          await consumer.join("c", "g", "T");
          const master = connect(world, members[record().master - 1].member.address);
          await eventually(async () => await master.members("g") === "c");
        };
        await sendOne();
        await consumer.join("c", "g", "T");
        await through(() => elect(2).then(() => settled(2, [1, 2, 3])));
        await through(() => members[1].member.stop());
        assert.notEqual(record().master, 2);

        const stored = [];
        while (!stored.includes(acknowledged.at(-1))) {
          stored.push(
            ...recordsIn(await consumer.pull("T", "g", { queueOffset: `${stored.length}` })).map(bodyOf),
          );
        }
        const isAcknowledged = new Set(acknowledged);
        assert.deepEqual(stored.filter((body) => isAcknowledged.has(body)), acknowledged);
      }),
  ),
);

test(
  "a slave serves consumers while its master is away, and sends go on when it is back",
  { timeout },
  async () => {
    const set = await newBrokerSet();
    try {
      await set.master.start();
      await set.slave.start();
      await withWorld(set, async (world) => {
        const client = (await openPort(world)).connect();
        await client.send("T", "broker-a", { body: "before" });
        await set.caughtUp();
        await eventually(async () => (await set.slave.api.topics()).topics.has("T"));
        await set.master.stop();
        await eventually(async () => (await client.pull("T", "TOOLS_CONSUMER")).code === SUCCESS);
        await eventually(async () => {
          const { body } = await client.ask({
            code: RequestCode.GET_ROUTEINFO_BY_TOPIC,
            fields: { topic: "T" },
          });
          return body !== null &&
            [...decodeTopicRoute(body).brokerDatas[0].brokerAddrs.keys()].join() === "1";
        });
        const refusal = await client.send("T");
        assert.equal(refusal.code, ResponseCode.SERVICE_NOT_AVAILABLE);
        assert.match(refusal.remark, /has no master/);
        // A slave does not know which queues are locked.
        const queues = [{ topic: "T", brokerName: "broker-a", queueId: 0 }];
        const body = encodeLockBatch({ consumerGroup: "g", clientId: "c", queues });
        const lock = await client.ask({ code: RequestCode.LOCK_BATCH_MQ, body });
        assert.equal(lock.code, ResponseCode.SERVICE_NOT_AVAILABLE);
        await set.master.start();
        await eventually(async () => (await client.send("T")).code === SUCCESS);
        assert.equal((await client.maxOffset("T")).fields.offset, "2");
      });
    } finally {
      await set.stop();
    }
  },
);
