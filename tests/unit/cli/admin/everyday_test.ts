// SPDX-License-Identifier: Apache-2.0
/** What people type without reading the help, and what they are told while a master is offline. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { OWN_BUILD } from "../../../../src/base/own_build.ts";
import { VERSION } from "../../../../src/base/version.ts";
import { FAMILIES } from "../../../../src/cli/admin/families.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../../harness/broker_set.ts";
import { eventually, until } from "../../../harness/until.ts";
import { Rmq, terminal } from "./rmq.ts";

describe("everyday use", () => {
  let set: BrokerSet;
  let other: Member;
  let rmq: Rmq;
  const ok = (line: string) => rmq.ok(...line.split(" "));
  const fails = (line: string) => rmq.fails(...line.split(" "));

  before(async () => {
    set = await newBrokerSet();
    other = await set.member("other", "brokerName=broker-b");
    await set.master.start();
    await other.start();
    rmq = new Rmq(set.nameServer.address);
  });

  after(() => set.stop());

  test("names from other tools are understood, or point to the command", async () => {
    await ok("topic add Brief");
    assert.equal(await ok("topic ls -q"), "Brief\n");
    assert.match(await ok("topic rm Brief -y"), /^Deleted Brief/);
    assert.match(
      await fails("updateTopic -t T"),
      /did you mean "rmq admin updateTopic" or "rmq topic create"\?/,
    );
    assert.match(await fails("clusterList"), /"rmq admin clusterList"/);
    assert.match(await fails("ls topics"), /did you mean "rmq topic list"\?/);
    assert.match(await fails("rm"), /"rmq topic delete" or "rmq group delete"/);
  });

  test("every help text fits a narrow terminal", async () => {
    const paths = ["help", "standalone", "broker", "namesrv", "store", "admin", "admin queryMsgById"];
    for (const { name, isSingle, load } of FAMILIES) {
      paths.push(name, ...isSingle ? [] : (await load()).map((command) => `${name} ${command.name}`));
    }
    for (
      const args of [
        [],
        ["topic"],
        ["admin"],
        ["store"],
        ...paths.map((path) => [...path.split(" "), "--help"]),
      ]
    ) {
      const { out, err } = await rmq.run(args, terminal(70));
      assert.deepEqual((out + err).split("\n").filter((line) => line.length > 70), [], args.join(" "));
    }
  });

  test("only a new topic is called created", async () => {
    assert.equal(await ok("topic create F -q 1 -b broker-a"), "Created F with 1 queue on broker-a.\n");
    assert.equal(
      await ok("topic create F -q 2 --replace"),
      "Replaced F with 2 queues on broker-a.\nCreated F with 2 queues on broker-b.\n",
    );
  });

  test("properties of JavaScript objects are not option values", async () => {
    assert.match(await fails("topic create X --perm constructor"), /--perm takes rw, r, w or none/);
    assert.match(await fails("group create X --consume constructor"), /--consume takes on or off/);
  });

  test("brokers show rmq's version beside the one that clients see", async () => {
    for (const line of ["broker list", "broker status"]) {
      assert.ok((await ok(line)).includes(` rmq-${VERSION}/5.4.0`));
    }
    const [{ version, rmqVersion, rmqCommit }] = (await rmq.json("broker", "list")).brokers;
    assert.deepEqual([version, rmqVersion, rmqCommit], ["V5_4_0", VERSION, OWN_BUILD.commit ?? null]);
    assert.equal((await rmq.rows("broker", "list"))[0].at(-1), OWN_BUILD.commit ?? "-");
  });

  describe("without a master", () => {
    before(async () => {
      await ok("topic create T");
      await ok("group create G");
      await set.slave.start();
      await eventually(async () =>
        (await set.slave.api.groups()).groups.has("G") && (await set.slave.api.topics()).topics.has("T")
      );
      assert.deepEqual((await rmq.json("group", "lag", "-b", set.slave.address)).masterless, []);
      await set.master.stop();
    });

    test("figures come with a warning", async () => {
      for (
        const line of [
          "group lag",
          "group lag G",
          "offset show G",
          "top -i 1ms",
          "cluster list",
          "broker list",
        ]
      ) {
        const { status, err } = await rmq.run(line.split(" "));
        assert.equal(status, 0, line);
        assert.match(err, /^warning: broker-a: no master is registered; .* old or incomplete\.\n$/, line);
        assert.deepEqual((await rmq.json(...line.split(" "))).masterless, ["broker-a"]);
      }
    });

    test("only commands that have --broker advise it", async () => {
      for (const line of ["topic delete T -y", "group delete G -y"]) {
        assert.match(await fails(line), /the master is offline\. Try again when it is back\.\n$/);
      }
      assert.match(await fails("topic update T -q 9"), /Use --broker/);
    });

    test("the live screen of top names it, and a broker that leaves", async () => {
      const stopped = Promise.withResolvers<void>();
      let screen = "";
      const running = rmq.run(["top", "-i", "20ms"], {
        ...terminal(100),
        print: (text) => void (screen = text),
        readKeys: () => () => {},
        stopRequested: stopped.promise,
      });
      try {
        await until(() => screen.includes("broker-a: no master is registered"));
        await other.stop();
        await until(() => screen.includes("broker-b: no longer registered"));
      } finally {
        stopped.resolve();
        await running;
      }
    });
  });
});
