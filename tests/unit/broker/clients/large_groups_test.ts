// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";
import { Clients } from "../../../../src/broker/clients/clients.ts";
import { groupMembersHandlers } from "../../../../src/broker/clients/group_members.ts";
import { decodeConsumerList } from "../../../../src/protocol/bodies/consumer_list.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { bodyBytes, MemoryConnection } from "../../../harness/memory_connection.ts";

/** Clients that are consumers of `g` and producers of `p` and `q`. */
function groupOf(size: number) {
  const settings = () => ({ clientExpiryMs: 120_000, notifyConsumerIdsChanged: false });
  const clients = new Clients({ clock: new ManualClock(), settings });
  const join = (clientId: string, connection = new MemoryConnection()) => {
    const client = { connection, clientId, language: "JAVA", version: 493 };
    for (const group of ["p", "q"]) clients.registerProducer(group, client);
    clients.registerConsumer(client, {
      notifies: false,
      data: {
        groupName: "g",
        consumeType: "CONSUME_PASSIVELY",
        messageModel: "CLUSTERING",
        consumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
        unitMode: false,
        subscriptionDataSet: [],
      },
    });
    return connection;
  };
  const handlers = new Map(groupMembersHandlers({ clients }));
  const request = { code: RequestCode.GET_CONSUMER_LIST_BY_GROUP, fields: { consumerGroup: "g" } };
  const list = async () => bodyBytes(await new MemoryConnection().ask(handlers, request));
  return { clients, join, list, connections: Array.from({ length: size }, (_, i) => join(`c${i}`)) };
}

for (const size of [20, 200]) {
  test(`the list of ${size} members is encoded once, however many ask or send heartbeats`, async () => {
    const { join, list, connections } = groupOf(size);
    const bodies = new Set<Uint8Array>();
    for (const [i, connection] of connections.entries()) {
      join(`c${i}`, connection);
      bodies.add(await list());
    }
    assert.equal(bodies.size, 1);
  });

  test(`a transaction check looks at one of ${size} producers, and each gets its turn`, () => {
    const { clients } = groupOf(size);
    const chosen = new Set();
    let visitCount = 0;
    for (let i = 0; i < size; i++) {
      chosen.add(clients.nextProducer("p", 0, () => ++visitCount > 0));
      clients.nextProducer("q", 0);
    }
    assert.deepEqual([visitCount, chosen.size], [size, size]);
    assert.equal(clients.producers("p"), clients.producers("p"), "the list is not copied");
  });
}

test("the member list follows a join, a changed id and a departure", async () => {
  const { join, list, connections } = groupOf(1);
  assert.deepEqual(decodeConsumerList(await list()), ["c0"]);
  const second = join("c1");
  assert.deepEqual(decodeConsumerList(await list()), ["c0", "c1"]);
  join("renamed", second);
  assert.deepEqual(decodeConsumerList(await list()), ["c0", "renamed"]);
  connections[0].close();
  assert.deepEqual(decodeConsumerList(await list()), ["renamed"]);
});
