// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeLockedQueues, encodeLockBatch } from "../../../../src/protocol/bodies/lock_batch.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { type Member, newBrokerSet } from "../../../harness/broker_set.ts";
import { eventually } from "../../../harness/until.ts";

test("with lockInStrictMode a lock needs a majority, and outlives the master", async () => {
  const set = await newBrokerSet("lockInStrictMode=true", "totalReplicas=3");
  const { master, slave } = set;
  const third = await set.member("third", "brokerRole=SLAVE", "brokerId=2");
  const client = new RemotingClient();
  const ask = (code: number, { address }: Member, clientId: string) => {
    const queues = [{ topic: "T", brokerName: "broker-a", queueId: 0 }];
    const body = encodeLockBatch({ consumerGroup: "g", clientId, queues, onlyThisBroker: false });
    return client.request(address, { code, body }, 30_000);
  };
  const locks = async (member: Member, clientId: string) =>
    decodeLockedQueues((await ask(RequestCode.LOCK_BATCH_MQ, member, clientId)).body).length === 1;
  try {
    await master.start();
    assert.equal(await locks(master, "one"), false, "one of three");
    await slave.start();
    await eventually(() => locks(master, "one"));
    await master.stop();
    await third.start();
    assert.equal(await locks(slave, "two"), false);
    assert.equal(await locks(third, "two"), false);
    await ask(RequestCode.UNLOCK_BATCH_MQ, third, "two");
    await eventually(async () => {
      await ask(RequestCode.UNLOCK_BATCH_MQ, third, "one");
      return await locks(third, "two");
    });
  } finally {
    client.close();
    await set.stop();
  }
});
