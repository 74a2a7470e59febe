// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { OWN_BUILD } from "../../../../../src/base/own_build.ts";
import { VERSION } from "../../../../../src/base/version.ts";
import { SimpleConsumer } from "../../../../../src/client/mod.ts";
import { Perm } from "../../../../../src/protocol/bodies/topic_config.ts";
import { startTestCluster, type TestCluster } from "../../../../harness/cluster.ts";
import { Rmq, terminal } from "../rmq.ts";

describe("rmq topic", () => {
  let cluster: TestCluster;
  let rmq: Rmq;

  before(async () => {
    cluster = await startTestCluster();
    rmq = new Rmq(cluster.nameServer.address);
  });

  after(() => cluster.stop());

  test("list says so if there are no user topics", async () => {
    const other = await startTestCluster();
    try {
      const out = await new Rmq(other.nameServer.address).ok("topic", "list");
      assert.equal(out, "No topics. Use --all to include system topics.\n");
    } finally {
      await other.stop();
    }
  });

  test("create makes a topic routable at once and rejects an existing one", async () => {
    assert.equal(
      await rmq.ok("topic", "create", "orders", "--queues", "4"),
      "Created orders with 4 queues on broker-a.\n",
    );
    assert.deepEqual(await rmq.rows("topic", "route", "orders"), [
      ["DefaultCluster", "broker-a", "4", "4", "RW", `0=${cluster.broker.address}`],
    ]);
    assert.match(
      await rmq.fails("topic", "create", "orders"),
      /^rmq topic create: orders already exists on broker-a\. Use `rmq topic update`, or pass --replace\.\n$/,
    );
    await rmq.ok("topic", "create", "orders", "--replace", "--queues", "6");
    const { brokers } = await rmq.json("topic", "route", "orders");
    assert.equal(brokers[0].writeQueues, 6);
  });

  test("create takes permissions, order and the type of messages", async () => {
    const made = await rmq.json("topic", "create", "fifo", "--type", "fifo", "--perm", "r", "--order");
    assert.deepEqual(made.brokers, [{
      cluster: "DefaultCluster",
      broker: "broker-a",
      readQueues: 8,
      writeQueues: 8,
      perm: Perm.READ,
      order: true,
      attributes: { "message.type": "FIFO" },
    }]);
    const { brokers, messageType } = await rmq.json("topic", "show", "fifo");
    assert.deepEqual([brokers, messageType], [made.brokers, "FIFO"]);
  });

  test("update changes only the given settings", async () => {
    await rmq.ok("topic", "create", "changed", "--queues", "4", "--type", "FIFO", "--order");
    await rmq.ok("topic", "update", "changed", "--write-queues", "2");
    const { brokers: [config] } = await rmq.json("topic", "show", "changed");
    assert.deepEqual(
      [config.readQueues, config.writeQueues, config.order, config.attributes["message.type"]],
      [
        4,
        2,
        true,
        "FIFO",
      ],
    );
    await rmq.ok("topic", "update", "changed", "--unordered", "--delete-attribute", "message.type");
    const { brokers: [after] } = await rmq.json("topic", "show", "changed");
    assert.deepEqual([after.order, after.attributes], [false, {}]);
  });

  test("name servers hold a topic's queue list only while it is ordered", async () => {
    const kept = async () => {
      const { steady, loose } = (await rmq.json("kv", "list", "ORDER_TOPIC_CONFIG")).table;
      return [steady, loose];
    };
    await rmq.ok("topic", "create", "steady", "--queues", "4", "--order");
    await rmq.ok("topic", "create", "loose");
    assert.deepEqual(await kept(), ["broker-a:4", undefined]);
    // An offline broker keeps its queues.
    await rmq.ok("kv", "put", "ORDER_TOPIC_CONFIG", "steady", "broker-z:4;broker-a:4");
    await rmq.ok("topic", "update", "steady", "--queues", "6");
    await rmq.ok("topic", "update", "loose", "--queues", "6");
    assert.deepEqual(await kept(), ["broker-z:4;broker-a:6", undefined]);
    // broker-z must go too, or producers would send only there.
    await rmq.ok("topic", "update", "steady", "--unordered", "-b", "broker-a");
    assert.deepEqual(await kept(), [undefined, undefined]);
    await rmq.ok("topic", "update", "steady", "--order");
    await rmq.ok("topic", "update", "loose", "--order");
    assert.deepEqual(await kept(), ["broker-a:6", "broker-a:6"]);
    await rmq.ok("topic", "update", "loose", "--unordered");
    await rmq.ok("topic", "delete", "steady", "--yes");
    assert.deepEqual(await kept(), [undefined, undefined]);
  });

  test("update asks before removing queues with unconsumed messages", async () => {
    await rmq.ok("topic", "create", "shrunk", "--queues", "4");
    await rmq.ok("group", "create", "late");
    await rmq.ok("message", "send", "shrunk", "x", "--queue", "1");
    await rmq.ok("message", "send", "shrunk", "x", "--queue", "3", "--repeat", "2");
    await rmq.ok("topic", "update", "shrunk", "--queues", "3"); // no group consumes it
    await rmq.ok("topic", "update", "shrunk", "--queues", "4");
    await rmq.ok("offset", "reset", "late", "shrunk", "--to", "earliest", "--yes");
    assert.match(
      await rmq.fails("topic", "update", "shrunk", "--queues", "2"),
      /Remove queues of shrunk that hold 2 messages not yet consumed by late\? No terminal/,
    );
    assert.match(
      await rmq.fails("topic", "create", "shrunk", "--replace", "--queues", "2"),
      /Remove queues of shrunk that hold 2 messages not yet consumed by late/,
    );
    await rmq.ok("topic", "update", "shrunk", "--write-queues", "2");
    assert.equal((await rmq.json("topic", "show", "shrunk")).brokers[0].readQueues, 4);
    await rmq.ok("topic", "update", "shrunk", "--queues", "2", "--yes");
    await rmq.ok("topic", "update", "shrunk", "--queues", "4");
    await rmq.ok("offset", "reset", "late", "shrunk", "--to", "latest", "--yes");
    await rmq.ok("topic", "update", "shrunk", "--queues", "2");
  });

  test("update asks before it lets the messages of a FIFO topic overtake a backlog", async () => {
    await rmq.ok("topic", "create", "keyed", "--queues", "1", "--type", "FIFO");
    await rmq.ok("message", "send", "keyed", "first");
    await rmq.ok("topic", "update", "keyed", "--queues", "2");
    for (const group of ["pulling", "popping"]) await rmq.ok("group", "create", group);
    const consumer = new SimpleConsumer({
      nameServers: rmq.nameServers,
      group: "popping",
      subscriptions: { keyed: "*" },
      from: "first",
      orderly: true,
    });
    for await (const _unacknowledged of consumer) break;
    await consumer.stop();
    try {
      // The broker, which runs in this process, reports a release that does not keep the order.
      Object.assign(OWN_BUILD, { version: "0.3.0" });
      assert.match(await rmq.fails("topic", "update", "keyed", "--queues", "3"), /backlog of popping\?/);
    } finally {
      Object.assign(OWN_BUILD, { version: VERSION });
    }
    await rmq.ok("topic", "update", "keyed", "--queues", "3");
    assert.match(await rmq.fails("topic", "update", "keyed", "--write-queues", "2"), /backlog of popping\?/);
    await rmq.ok("offset", "reset", "pulling", "keyed", "--to", "earliest", "--yes");
    assert.match(
      await rmq.fails("topic", "update", "keyed", "--queues", "4"),
      /overtake the backlog of pulling\?/,
    );
    await rmq.ok("topic", "update", "keyed", "--queues", "4", "--yes");
    await rmq.ok("topic", "update", "keyed", "--queues", "4");
    await rmq.ok("topic", "create", "keyed", "--queues", "4", "--type", "FIFO", "--replace");
    await rmq.ok("admin", "updateTopic", "-c", "DefaultCluster", "-t", "keyed", "-r", "5", "-w", "5");
  });

  test("update of a FIFO topic asks about a popping group only if it keeps the order", async () => {
    await rmq.ok("topic", "create", "lines", "--queues", "3", "--type", "FIFO");
    await rmq.ok("message", "send", "lines", "first");
    const [concurrent, ordered] = ["concurrent", "ordered"].map((group) =>
      new SimpleConsumer({
        nameServers: rmq.nameServers,
        group,
        subscriptions: { lines: "*" },
        from: "first",
        orderly: group === "ordered",
      })
    );
    try {
      for (const group of ["concurrent", "ordered"]) await rmq.ok("group", "create", group);
      await concurrent[Symbol.asyncIterator]().next();
      await rmq.ok("topic", "update", "lines", "--write-queues", "2");
      await ordered[Symbol.asyncIterator]().next();
      assert.match(
        await rmq.fails("topic", "update", "lines", "--write-queues", "1"),
        /backlog of ordered\?/,
      );
    } finally {
      await Promise.all([concurrent.stop(), ordered.stop()]);
    }
  });

  test("list shows user topics by pattern, all with --all, names with --quiet", async () => {
    await rmq.ok("topic", "create", "list-one");
    await rmq.ok("topic", "create", "list-ten");
    assert.deepEqual((await rmq.rows("topic", "list", "list-*")).map(([topic]) => topic), [
      "list-one",
      "list-ten",
    ]);
    assert.equal(await rmq.ok("topic", "list", "ST-T", "-q"), "list-ten\n");
    const { topics } = await rmq.json("topic", "list", "--all");
    const kinds = new Map(topics.map((one: { topic: string; kind: string }) => [one.topic, one.kind]));
    assert.equal(kinds.get("TBW102"), "system");
    assert.equal(kinds.get("broker-a"), "system");
    assert.equal(kinds.get("list-one"), "user");
  });

  test("list --long and stats count messages", async () => {
    await rmq.ok("topic", "create", "counted", "--queues", "2");
    for (let i = 0; i < 3; i++) await rmq.ok("message", "send", "counted", "x", "--queue", "1");
    const { topics: [{ messages, lastMessageMs }] } = await rmq.json("topic", "list", "counted", "--long");
    assert.equal(messages, 3);
    assert.ok(Date.now() - lastMessageMs < 60_000);
    const stats = await rmq.json("topic", "stats", "counted");
    assert.deepEqual(
      stats.queues.map((queue: Record<string, number>) => [queue.queueId, queue.minOffset, queue.maxOffset]),
      [[0, 0, 0], [1, 0, 3]],
    );
    assert.match(
      await rmq.ok("topic", "stats", "counted"),
      /\n3 messages, .* per second, the last \d+s ago\n$/,
    );
  });

  test("delete asks, and only yes deletes", async () => {
    await rmq.ok("topic", "create", "doomed");
    await rmq.ok("message", "send", "doomed", "x");
    const questions: string[] = [];
    const answer = (text: string) => ({
      ask: (question: string) => {
        questions.push(question);
        return Promise.resolve(text);
      },
    });
    const no = await rmq.run(["topic", "delete", "doomed"], answer("n"));
    assert.deepEqual([no.status, no.out, no.err], [1, "", "rmq topic delete: nothing was changed.\n"]);
    assert.deepEqual(questions, ["Delete doomed with 1 message on broker-a? [y/N] "]);
    assert.match(await rmq.fails("topic", "delete", "doomed"), /No terminal to confirm on; pass --yes/);
    const yes = await rmq.run(["topic", "delete", "doomed"], answer("yes"));
    assert.deepEqual([yes.status, yes.out], [0, "Deleted doomed on broker-a.\n"]);
    assert.match(await rmq.fails("topic", "route", "doomed"), /no route for topic doomed/);
    await rmq.ok("topic", "create", "doomed");
    assert.deepEqual((await rmq.json("topic", "delete", "doomed", "--yes")).deleted, [
      { topic: "doomed", brokers: ["broker-a"] },
    ]);
  });

  test("invalid input gives clear errors", async () => {
    assert.match(
      await rmq.fails("topic", "show", "nothing"),
      /topic nothing does not exist\. See `rmq topic list`/,
    );
    assert.match(
      await rmq.fails("topic", "update", "orders", "--perm", "9"),
      /^rmq topic update: --perm takes rw, r, w or none, not 9\.\nTry /,
    );
    assert.match(await rmq.fails("topic", "create"), /TOPIC is missing\.\nTry `rmq topic create --help`\./);
    assert.match(
      await rmq.fails("topic", "create", "x", "--queues", "0"),
      /whole number from 1 to 65536, not 0/,
    );
    assert.match(
      await rmq.fails("topic", "create", "x", "--perm", "all"),
      /--perm takes rw, r, w or none, not all/,
    );
    assert.match(await rmq.fails("topic", "create", "a b"), /\(INVALID_PARAMETER, code 29\)/);
    assert.match(
      await rmq.fails("topic", "list", "-c", "Other"),
      /unknown cluster Other; available: DefaultCluster/,
    );
    assert.match(
      await rmq.fails("topic", "list", "-b", "broker-z"),
      /unknown broker broker-z; available: broker-a/,
    );
    assert.match(
      await rmq.fails("topic", "lst"),
      /unknown command "lst"; did you mean "list"\?/,
    );
  });

  test("long names are cut on a narrow terminal only", async () => {
    const name = `long-${"x".repeat(100)}`;
    await rmq.ok("topic", "create", name);
    assert.ok((await rmq.ok("topic", "list", "long-*")).includes(name));
    const { out } = await rmq.run(["topic", "list", "long-*"], terminal(80));
    assert.ok(out.split("\n").every((line) => line.length <= 80), out);
    assert.match(out, /^long-x+…x+ +NORMAL +8 +RW/m);
  });
});
