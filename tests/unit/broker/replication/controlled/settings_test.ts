// SPDX-License-Identifier: Apache-2.0
/** Settings that were changed at run time hold on whichever member is master next. */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Rmq } from "../../../cli/admin/rmq.ts";
import { eventually } from "../../../../harness/until.ts";
import { type CuttableMember, TIMEOUT_MS, withSet } from "./set_steps.ts";

const timeout = TIMEOUT_MS;
const PATIENT = "slaveTimeout=60000";

async function valuesAt({ member }: CuttableMember, ...keys: string[]): Promise<string> {
  const values = await member.api.configuration();
  return keys.map((key) => values.get(key)).join();
}

function writeConfigFile({ member }: CuttableMember, text: string): void {
  mkdirSync(join(member.store, "config"), { recursive: true });
  writeFileSync(join(member.store, "config", "broker.properties"), text);
}

test(
  "a set-wide key reaches the slaves, also one that was down, and --slaves reports that one",
  { timeout },
  withSet({ count: 3, pairs: [PATIENT] }, async (steps) => {
    const { members: [, two, three], set, settled } = steps;
    writeConfigFile(three, "accessDryRun=true\n");
    await steps.startAll();
    const rmq = new Rmq(set.nameServer.address);
    const change = ["broker", "config", "set", "-b", "broker-a"];
    await eventually(async () => (await rmq.json("broker", "list")).brokers.length === 3);
    const everywhere = await rmq.ok(...change, "maxMessageSize=5000", "--slaves");
    assert.equal(everywhere, "broker-a: changed.\nbroker-a[2]: changed.\nbroker-a[3]: changed.\n");
    await three.member.stop();
    await settled(1, [1, 2]);

    await rmq.ok(...change, "fileReservedTime=168", "minInSyncReplicas=2", "diskMaxUsedSpaceRatio=60");
    const keys = ["fileReservedTime", "minInSyncReplicas", "diskMaxUsedSpaceRatio"];
    assert.equal(await valuesAt(two, ...keys), "168,2,75");
    const { status, err } = await rmq.run([...change, "accessDryRun=false", "--slaves"]);
    assert.notEqual(status, 0);
    assert.match(err, /member 3 is offline and was not changed/);

    await three.start();
    await settled(1, [1, 2, 3]);
    await steps.elect(3);
    await settled(3, [1, 2, 3]);
    assert.equal(await valuesAt(three, "accessDryRun", ...keys), "false,168,2,75");
  }),
);

test(
  "a set-wide key wins over the file but not over the command line, until it is unset",
  { timeout },
  withSet({ count: 1 }, async ({ members: [one], set, startAll, settled }) => {
    const rmq = new Rmq(set.nameServer.address);
    const afterRestart = async (...pairs: string[]) => {
      await one.member.stop();
      writeConfigFile(one, "fileReservedTime=10\n");
      await one.start(...pairs);
      await settled(1, [1]);
      return await valuesAt(one, "fileReservedTime");
    };
    await startAll();
    await rmq.ok("broker", "config", "set", "-b", one.member.address, "fileReservedTime=168");
    assert.equal(await afterRestart("fileReservedTime=20"), "20");
    assert.equal(await afterRestart(), "168");
    const unset = ["broker", "config", "unset", "-b", one.member.address];
    assert.match(await rmq.fails(...unset, "fileReservedTim"), /unknown key/);
    await rmq.json(...unset, "fileReservedTime");
    assert.equal(await afterRestart(), "10");
  }),
);

test(
  "a dry run never spreads through the set, and ends with an edit of the file",
  { timeout },
  withSet({ count: 3, pairs: [PATIENT] }, async ({ members: [one, two, three], set, settled, elect }) => {
    const rmq = new Rmq(set.nameServer.address);
    const change = (...args: string[]) => rmq.ok("broker", "config", "set", "-b", "broker-a", ...args);
    await one.start();
    await settled(1, [1]);
    await two.start();
    await settled(1, [1, 2]);
    await eventually(async () => (await rmq.json("broker", "list")).brokers.length === 2);
    await change("accessDryRun=false");
    const told = await change("accessDryRun=true", "--slaves");
    for (const member of [one, two]) assert.equal(await valuesAt(member, "accessDryRun"), "true");

    await two.member.stop();
    writeConfigFile(two, "accessDryRun=false\n");
    for (const member of [two, three]) await member.start();
    await settled(1, [1, 2, 3]);
    await elect(2);
    await settled(2, [1, 2, 3]);
    for (const member of [two, three]) assert.equal(await valuesAt(member, "accessDryRun"), "false");
    assert.match(told, /accessDryRun=true applies to this member only/);

    await one.member.stop();
    await one.start();
    await settled(2, [1, 2, 3]);
    assert.equal(await valuesAt(one, "accessDryRun"), "true", "its own file still says so");
  }),
);

test(
  "the set's value of a protective key tightens a member, and never beats its stricter file",
  { timeout },
  withSet({ pairs: [PATIENT] }, async ({ members: [one, two], set, settled, startAll }) => {
    const rmq = new Rmq(set.nameServer.address);
    const change = (...args: string[]) => rmq.ok("broker", "config", "set", "-b", "broker-a", ...args);
    const keys = ["mqttWebSocketOrigins", "validateSystemTopicWhenUpdateTopic"];
    const restartWith = async (file: string) => {
      await two.member.stop();
      writeConfigFile(two, file);
      await two.start();
      await settled(1, [1, 2]);
    };
    await startAll();
    await eventually(async () => (await rmq.json("broker", "list")).brokers.length === 2);
    const told = await change("mqttWebSocketOrigins=*", `${keys[1]}=false`, "--slaves");
    for (const member of [one, two]) assert.equal(await valuesAt(member, ...keys), "*,false");

    await restartWith(`mqttWebSocketOrigins=https://a.example;https://b.example\n${keys[1]}=true\n`);
    assert.equal(await valuesAt(two, ...keys), "https://a.example;https://b.example,true");
    await change("mqttWebSocketOrigins=https://b.example;https://c.example");
    await eventually(async () => await valuesAt(two, keys[0]) === "https://b.example");
    await restartWith("mqttWebSocketOrigins=*\n");
    assert.equal(await valuesAt(two, keys[0]), "https://b.example;https://c.example");
    assert.match(told, /mqttWebSocketOrigins=\* applies to this member only/);
  }),
);
