// SPDX-License-Identifier: Apache-2.0
/** A home with automatic failover. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createUser, getUser } from "../../../src/admin/users.ts";
import { sealedAsk } from "../../../src/catalog/sealed.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import { RemotingClient } from "../../../src/remoting/client.ts";
import { RemotingIoError } from "../../../src/remoting/errors.ts";
import { MasterApi } from "../../../src/requests/master_api.ts";
import { adminPeer, ask } from "../../../src/requests/ask.ts";
import { catalogStatus } from "../../../src/requests/catalog.ts";
import { topicConfigOf } from "../../../src/requests/topics.ts";
import { TIMEOUT_MS, withSet } from "../broker/replication/controlled/set_steps.ts";
import { bodyOf, recordsIn } from "../../harness/requests.ts";
import { eventually } from "../../harness/until.ts";
import { CATALOG, credentialsOf, signingAs } from "./cluster.ts";

const { SUCCESS } = ResponseCode;

test(
  "a row that the home's slave lacks takes no send, and every acknowledged first send outlives the failover",
  { timeout: TIMEOUT_MS },
  withSet({ pairs: [CATALOG, signingAs("inner"), "slaveTimeout=60000"] }, async (steps) => {
    const { set, members: [one, two] } = steps;
    const client = new RemotingClient({ credentials: credentialsOf("inner") });
    const peerOf = ({ address }: { address: string }) => adminPeer(client, address, TIMEOUT_MS);
    // Slaves, and no other servers, copy the catalog through this method.
    const { body } = MasterApi.prototype;
    let slaveCopies = true;
    MasterApi.prototype.body = function (...request) {
      return slaveCopies ? body.apply(this, request) : Promise.reject(new RemotingIoError("cut off"));
    };
    try {
      await steps.startAll();
      const b = await set.member("b", "brokerName=broker-b");
      await b.start();
      await eventually(async () => (await catalogStatus(peerOf(b)))?.state === "current");
      await createUser(peerOf(b), { username: "alice", password: "password-of-alice" });
      assert.equal((await set.send(b, "confirmed", { body: "first" })).code, SUCCESS);

      slaveCopies = false;
      const sending = set.send(b, "unconfirmed", { body: "second" }).catch(() => undefined);
      const { stamp } = (await catalogStatus(peerOf(b)))!;
      await eventually(async () =>
        (await catalogStatus(peerOf(one.member)))!.stamp!.counter > stamp!.counter
      );
      for (const member of [one.member, b]) {
        assert.equal(await topicConfigOf(peerOf(member), "unconfirmed"), undefined);
      }

      await steps.elect(2);
      slaveCopies = true;
      await steps.settled(2, [1, 2]);
      const isStored = (await sending)?.code === SUCCESS;
      await eventually(async () => (await set.send(b, "unconfirmed", { body: "third" })).code === SUCCESS);
      const bodiesOf = async (topic: string) =>
        recordsIn({ code: 0, body: (await set.pull(b, "reader", topic, 0)).body! }).map(bodyOf);
      assert.deepEqual(await bodiesOf("confirmed"), ["first"]);
      assert.deepEqual(await bodiesOf("unconfirmed"), isStored ? ["second", "third"] : ["third"]);
      assert.equal((await steps.send(two, "x", { topic: "confirmed" })).code, SUCCESS);
      assert.ok(await getUser(peerOf(two.member), "alice"));
      for (const member of [one.member, two.member, b]) {
        const { state, closedTopics } = (await catalogStatus(peerOf(member), true))!;
        assert.deepEqual([state, closedTopics], ["current", []]);
      }
    } finally {
      MasterApi.prototype.body = body;
      client.close();
    }
  }),
);

test(
  "a home that has handed over serves on after a failover, and changes nothing",
  { timeout: TIMEOUT_MS },
  withSet({ pairs: [CATALOG, signingAs("inner"), "slaveTimeout=60000"] }, async (steps) => {
    const credentials = credentialsOf("inner");
    const client = new RemotingClient({ credentials });
    try {
      await steps.startAll();
      const [one, two] = steps.members.map(({ member }) => adminPeer(client, member.address, TIMEOUT_MS));
      const handOverAt = (peer: typeof one) =>
        sealedAsk(async (...request) => (await ask(peer, ...request)).body, credentials.secretKey)({
          kind: "handOver",
          successor: "broker-b",
        });
      await handOverAt(one);
      const { stamp } = (await catalogStatus(one))!;
      await steps.elect(2);
      await steps.settled(2, [1, 2]);
      assert.equal((await catalogStatus(two))!.state, "current");
      await assert.rejects(
        createUser(two, { username: "alice", password: "password-of-alice" }),
        /moving to broker-b/,
      );
      await handOverAt(two);
      assert.deepEqual((await catalogStatus(two))!.stamp, stamp);
    } finally {
      client.close();
    }
  }),
);
