// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { UsageError } from "../../../../../src/base/usage_error.ts";
import { findCommand } from "../../../../../src/cli/admin/mqadmin/mqadmin.ts";
import { type Alias, ALIASES, type AliasGiven } from "../../../../../src/cli/admin/mqadmin/aliases.ts";
import { aliasOptions, parseAlias } from "../../../../../src/cli/admin/mqadmin/options.ts";
import { type BrokerSet, newBrokerSet } from "../../../../harness/broker_set.ts";
import { Rmq } from "../rmq.ts";

test("every option of Apache's mqadmin is known, by letter and by name", () => {
  const golden = readFileSync(
    new URL("../../../../golden/admin/mqadmin_options.txt", import.meta.url),
    "utf8",
  );
  for (const alias of ALIASES) {
    const [, ...options] = golden.split("\n").map((line) => line.split(" ")).find(([name]) =>
      name === alias.name
    )!;
    for (const option of options) {
      for (const form of option.replace("=", "").split(",")) {
        assert.doesNotThrow(() => parseAlias(alias, option.endsWith("=") ? [form, "1"] : [form]), alias.name);
      }
    }
  }
});

/** The rmq command line, which must parse, or the reason why there is none. */
async function translated(alias: Alias, given: AliasGiven): Promise<string> {
  let words, args;
  try {
    [words, args] = [alias.commandFor?.(given) ?? alias.command, alias.toArgs(given)];
  } catch (error) {
    if (error instanceof UsageError) return error.message;
    throw error;
  }
  (await findCommand(words)).parse(args);
  return [words, ...args].join(" ");
}

test("no option is silently ignored", async () => {
  const samples: AliasGiven = {
    attributes: "+x=1,-y",
    method: "put",
    force: "false",
    order: "true",
    unit: "true",
    hasUnitSub: "true",
    removeOffset: "true",
  };
  const ignored = [];
  for (const alias of ALIASES) {
    const names = Object.keys(aliasOptions(alias));
    const all = Object.fromEntries(names.map((name) => [name, samples[name] ?? "1"]));
    const declared = { ...alias.refused, ...alias.implied, interval: "repeats the command" };
    for (const name of names.filter((one) => !(one in declared))) {
      let acts = false;
      // One option can hide another, as --offset hides --timestamp.
      for (
        const given of [all, ...names.map((other) => ({ ...all, [other]: undefined })), {
          topic: "T",
          msgId: "1",
          [name]: "1",
        }]
      ) {
        acts ||= await translated(alias, given) !== await translated(alias, { ...given, [name]: undefined });
      }
      if (!acts) ignored.push(`${alias.name} --${name}`);
    }
  }
  assert.deepEqual(ignored, []);
});

describe("options of rmq admin", () => {
  let set: BrokerSet;
  let rmq: Rmq;
  const admin = (line: string) => rmq.ok("admin", ...line.split(" "));
  const json = async (line: string) => JSON.parse(await admin(`${line} --json`));
  const fails = (line: string) => rmq.fails("admin", ...line.split(" "));

  before(async () => {
    set = await newBrokerSet();
    await set.master.start();
    await (await set.member("other", "brokerName=broker-b")).start();
    rmq = new Rmq(set.nameServer.address);
  });

  after(() => set.stop());

  test("-f false rewinds, but skips no message", async () => {
    await admin("updateTopic -b broker-a -t Paid -r 1 -w 1");
    await admin("updateSubGroup -b broker-a -g G");
    await rmq.ok("message", "send", "Paid", "x", "--repeat", "3");
    const lagAfter = async (line: string) => {
      await admin(`${line} -g G -t Paid`);
      return (await json("consumerProgress -g G -t Paid -s false")).lag;
    };
    assert.equal(await lagAfter("resetOffsetByTime -b broker-a -q 0 -o 1"), 2);
    assert.equal(await lagAfter("resetOffsetByTime -s now -f false"), 2);
    assert.equal(await lagAfter("skipAccumulatedMessage -f FALSE"), 2);
    assert.equal(await lagAfter("resetOffsetByTime -s 0 -f false"), 3);
    assert.equal(await lagAfter("resetOffsetByTime -s now"), 0);
    assert.match(await fails("resetOffsetByTime -g G -t Paid -s now -f no"), /--force takes true or false/);
  });

  test("updateSubGroup stores every setting", async () => {
    await admin('updateSubGroup -b broker-a -g All -m false -i 2 -w 3 -a false -p {"type":"EXPONENTIAL"}');
    const config = (await set.master.api.groups()).groups.get("All")!;
    assert.deepEqual([config.brokerId, config.whichBrokerWhenConsumeSlowly], [2, 3]);
    assert.deepEqual([config.consumeFromMinEnable, config.notifyConsumerIdsChangedEnable], [false, false]);
    assert.equal(config.groupRetryPolicy.type, "EXPONENTIAL");
    assert.match(await fails("updateSubGroup -b broker-a -g All -p fast"), /takes a JSON object/);
  });

  test("updateTopic sets unit flags, and adds and deletes attributes", async () => {
    const configAfter = async (options: string) => {
      await admin(`updateTopic -b broker-a -t U ${options}`);
      const { topicSysFlag, attributes } = (await set.master.api.topics()).topics.get("U")!;
      return [topicSysFlag, ...attributes.keys()];
    };
    assert.deepEqual(await configAfter("-u true -a +message.type=FIFO"), [1, "message.type"]);
    assert.match(
      await fails("updateTopic -b broker-a -t U -a +x=1,-y"),
      /^rmq admin updateTopic: broker-a .*SYSTEM_ERROR/,
    );
    assert.deepEqual(await configAfter("-s true -a -message.type"), [2]);
  });

  test("sendMessage -b selects the broker, and queries honour their limits", async () => {
    await admin("updateTopic -c DefaultCluster -t Both");
    const { broker, queueId, messageId } = await json("sendMessage -t Both -p x -b broker-b -i 3");
    assert.deepEqual([broker, queueId], ["broker-b", 3]);
    assert.match(await fails("sendMessage -t Both -p x -b broker-b -i 8"), /no writable queue 8 on broker-b/);
    const query = `queryMsgByUniqueKey -t Both -i ${messageId}`;
    assert.equal((await json(`${query} -a`)).messages.length, 1);
    assert.match(await fails(`${query} -e 1000`), /has no message/);
    assert.match(await fails(`${query} -c Other`), /unknown cluster Other/);
    assert.match(
      await fails(`${query} -g G -d client`),
      /--consumerGroup is not supported; .*Apache's mqadmin/,
    );
    assert.match(await fails("printMsg -t Both -c GBK"), /--charsetName GBK is not supported/);
    assert.match(await admin("printMsg -t Both -c utf-8"), / x$/m);
  });

  test("clusterList -m -i repeats until it is stopped", async () => {
    const stopped = Promise.withResolvers<void>();
    let tables = 0;
    const print = (text: string) =>
      void (text.includes("IN-YESTERDAY") && ++tables === 2 && stopped.resolve());
    const { status } = await rmq.run(["admin", "clusterList", "-m", "-i", "1"], {
      print,
      stopRequested: stopped.promise,
    });
    assert.deepEqual([status, tables], [0, 2]);
  });
});
