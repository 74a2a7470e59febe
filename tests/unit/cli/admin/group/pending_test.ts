// SPDX-License-Identifier: Apache-2.0
/** The commands that show and move a popping group. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { parseJsonObject } from "../../../../../src/protocol/java_json.ts";
import { RequestCode } from "../../../../../src/protocol/request_code.ts";
import { startTestCluster, type TestCluster } from "../../../../harness/cluster.ts";
import { eventually, until } from "../../../../harness/until.ts";
import { PopRequests } from "../../../../harness/pop_requests.ts";
import { Rmq } from "../rmq.ts";

const NEWEST = { initMode: "1", invisibleTime: "600000" };

describe("a popping group", () => {
  let cluster: TestCluster;
  let rmq: Rmq;
  let requests: PopRequests;
  let betweenMs: number;
  const pop = async (group: string) => (await requests.pop("T", group, NEWEST)).messages;
  const popBodies = async (group: string) => (await pop(group)).map(({ body }) => body);

  before(async () => {
    cluster = await startTestCluster("initPopOffsetByCheckMsgInMem=false");
    rmq = new Rmq(cluster.nameServer.address);
    requests = new PopRequests(cluster.broker.address, cluster.broker.name);
    await rmq.ok("topic", "create", "T", "--queues", "1");
    await requests.send("T", ["a"]);
    betweenMs = Date.now() + 1;
    await until(() => Date.now() > betweenMs + 1);
    await requests.send("T", ["b", "c", "d"]);
  });

  after(() => {
    requests.close();
    return cluster.stop();
  });

  test("starts where --from says", async () => {
    const starts = { first: "abcd", now: "d", [new Date(betweenMs).toISOString()]: "bcd" };
    for (const [from, expected] of Object.entries(starts)) {
      await rmq.ok("group", "create", expected, "--from", from);
      assert.equal((await popBodies(expected)).join(""), expected);
    }
  });

  test("shows its unacknowledged messages, and exact lag", async () => {
    await rmq.ok("group", "create", "G", "--from", "first");
    assert.equal(await rmq.ok("group", "pending", "G"), "G has no pending messages.\n");
    const [, b, c, d] = await pop("G");
    for (const message of [b, d]) await requests.ack(message, "G");
    await requests.changeInvisibleTime(c, "G", 0);
    await requests.popAll("T", "G", 1, NEWEST);
    const { count, messages } = await rmq.json("group", "pending", "G", "-t", "T");
    assert.equal(count, 2);
    assert.deepEqual(
      messages.map((
        { topic, offset, attempts, visibleAtMs },
      ) => [topic, offset, attempts, visibleAtMs > Date.now()]).sort(),
      [["%RETRY%G_T", 0, 2, true], ["T", 0, 1, true]],
    );
    assert.match(await rmq.ok("group", "pending", "G", "--limit", "1"), /1 of 2 pending messages/);
    const { lag, inFlight } = await rmq.json("group", "lag", "G");
    assert.deepEqual([lag, inFlight], [2, 2]);
  });

  for (const [order, shownLag] of [["false", 1], ["true", 4]] as const) {
    test(`has a lag of ${shownLag} in Apache's tools while its first message waits (order=${order})`, async () => {
      const group = `W${shownLag}`;
      await rmq.ok("group", "create", group, "--from", "first");
      const [a, ...others] = (await requests.pop("T", group, { ...NEWEST, order })).messages;
      await requests.changeInvisibleTime(a, group, 7_200_000);
      for (const message of others) await requests.ack(message, group);
      const { body } = await requests.ask(RequestCode.GET_CONSUME_STATS, { consumerGroup: group });
      const [{ brokerOffset, consumerOffset }] = Object.values(parseJsonObject(body).offsetTable);
      assert.equal(brokerOffset - consumerOffset, shownLag);
      const { lag, queues } = await rmq.json("group", "lag", group);
      assert.deepEqual([lag, queues[0].consumerOffset], [1, 0]);
      await rmq.ok("group", "create", `${group}-clone`);
      await rmq.ok("offset", "clone", group, `${group}-clone`, "T", "--yes");
      assert.deepEqual(await popBodies(`${group}-clone`), ["a", "b", "c", "d"]);
    });
  }

  test("loses its retries in a reset of all queues, but not of one", async () => {
    await rmq.ok("group", "create", "R", "--from", "first");
    const [a] = await pop("R");
    await requests.changeInvisibleTime(a, "R", 0);
    const lagOf = async () => (await rmq.json("group", "lag", "R")).lag;
    await eventually(async () => (await rmq.json("group", "pending", "R")).count === 3);
    await rmq.ok("offset", "reset", "R", "T", "--to", "latest", "--queue", "0", "--yes");
    assert.equal(await lagOf(), 1);
    await rmq.ok("offset", "reset", "R", "T", "--to", "latest", "--yes");
    assert.equal(await lagOf(), 0);
    assert.deepEqual(await popBodies("R"), []);
  });
});
