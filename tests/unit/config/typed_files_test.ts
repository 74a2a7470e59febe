// SPDX-License-Identifier: Apache-2.0
/** Configuration files as people type, paste and save them, each with its outcome. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { mkdirSync, renameSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { run } from "../../../src/cli/run.ts";
import { loadBrokerConfiguration } from "../../../src/config/broker_config.ts";
import { sourceOfKey } from "../../../src/config/sources.ts";
import { withDirectory } from "./temp_directory.ts";
import { testMachine } from "./test_machine.ts";

function load(directory: string, content: string | Uint8Array, machine = testMachine) {
  const file = join(directory, "b.conf");
  writeFileSync(file, content);
  return loadBrokerConfiguration({ file, machine }).configuration;
}

async function rmq(...args: string[]) {
  let output = "";
  const print = (text: string) => void (output += text);
  const status = await run(args, { print, complain: print, stopRequested: new Promise(() => {}) });
  return { status, output };
}

const latin1 = (text: string) => Buffer.from(text, "latin1");
const garbled = (text: string) => Buffer.from(text).toString("latin1");
const DIFFERS = /Apache RocketMQ reads this line differently/;
const TWO_SERVERS = { nameServerAddresses: ["a:1", "b:2"] };

const CLUSTER_TUTORIAL = `#所属集群名字
brokerClusterName=rocketmq-cluster
brokerName=broker-a
#0 表示 Master，>0 表示 Slave
brokerId=0
namesrvAddr=rocketmq-nameserver1:9876;rocketmq-nameserver2:9876
defaultTopicQueueNums=4
autoCreateTopicEnable=true
deleteWhen=04
fileReservedTime=120
mapedFileSizeConsumeQueue=300000
diskMaxUsedSpaceRatio=88
storePathRootDir=/nowhere/store
storePathCommitLog=/nowhere/store/commitlog
storePathConsumeQueue=/other/consumequeue
storePathIndex=/other/index
storeCheckpoint=/other/checkpoint
abortFile=/other/abort
maxMessageSize=65536
brokerRole=SYNC_MASTER
flushDiskType=SYNC_FLUSH
`;

const ACCEPTED: [name: string, content: string | Uint8Array, settings: object, ...warnings: RegExp[]][] = [
  [
    "the cluster tutorial",
    CLUSTER_TUTORIAL,
    { clusterName: "rocketmq-cluster", brokerRole: "SYNC_MASTER", consumeQueueFileBytes: 6_000_000 },
    /:11: .*did you mean mappedFileSizeConsumeQueue\? An existing store must keep/,
    ...["consumequeue", "index", "checkpoint", "abort"].map((name) =>
      new RegExp(`is /nowhere/store/${name},`)
    ),
  ],
  [
    "the Docker tutorial, saved on Windows",
    "\ufeffbrokerName = broker-a  \r\nbrokerId = 0  \r\ndeleteWhen = 04  \r\nbrokerIP1 = 192.168.3.7  \r\n",
    { brokerName: "broker-a", brokerId: 0, advertisedHost: "192.168.3.7" },
  ],
  ["UTF-8", "storePathRootDir=/数据/rmq", { commitLogDirectory: "/数据/rmq/commitlog" }, DIFFERS],
  ["escapes", "storePathRootDir=/\\u6570", { storeDirectory: "/数" }],
  ["Latin-1", latin1("storePathRootDir=/données"), { storeDirectory: "/données" }],
  [
    "UTF-8 below a GBK comment",
    latin1(`#\xc3\xfb\nbrokerName=${garbled("甲")}`),
    { brokerName: "甲" },
    DIFFERS,
  ],
  ["invisible spaces around a name", "brokerName=\u00a0a\u200b", { brokerName: "a" }, DIFFERS],
  ["invisible spaces around a key", "\u3000# b\n\u00a0 brokerName\u200b =a", { brokerName: "a" }, DIFFERS],
  ["a full-width equals sign", "brokerName＝a", { brokerName: "a" }, DIFFERS],
  ["blanks after numbers and flags", "listenPort=7 \ntraceOn=false\t", { listenPort: 7, traceOn: false }],
  ["a blank after true", "enableLmq=true ", { lightQueues: true }, /Apache RocketMQ reads it as false/],
  ["name servers with commas", "namesrvAddr=a:1, b:2", TWO_SERVERS],
  ["name servers with blanks", "namesrvAddr=a:1 \tb:2 ;", TWO_SERVERS],
  ["a container's id as host", "brokerIP1=123456789012", { advertisedHost: "123456789012" }],
  ["a container's name that ends in a number", "brokerIP1=broker.1", { advertisedHost: "broker.1" }],
  ["# and blanks inside a path", "storePathRootDir=/my data/c#", { storeDirectory: "/my data/c#" }],
  ["a variable", "brokerName=${HOSTNAME}", {}, /:1: .* is not expanded/],
  ["an empty file", "", { brokerName: "vm" }, /b.conf sets no keys.* \/nowhere\/root\/store/],
  ["a file that lost its line breaks", "# name brokerName=a", { brokerName: "vm" }, /sets no keys/],
];

for (const [name, content, expected, ...patterns] of ACCEPTED) {
  test(`accepted: ${name}`, () =>
    withDirectory((directory) => {
      const { settings, warnings } = load(directory, content);
      for (const [key, value] of Object.entries(expected)) assert.deepEqual(settings[key], value);
      assert.equal(warnings.length, patterns.length, warnings.join("\n"));
      patterns.forEach((pattern, index) => assert.match(warnings[index], pattern));
    }));
}

const REJECTED: Record<string, string[]> = {
  "a comment needs a line of its own": [
    "brokerName=broker-a   # name",
    "storePathRootDir=/data/s # store",
    "brokerId=0 // master",
    "brokerName=a ; name",
    "regionId= # none",
  ],
  "remove the quotes": [
    'brokerName="broker-a"',
    'storePathRootDir="/data/s"',
    "brokerName='a'",
    "brokerName=“a”",
  ],
  "a Windows path": ["storePathRootDir=D:\\rocketmq\\store", "storePathCommitLog=d:/log"],
  "control character U+000D": ["storePathRootDir=data\\rocketmq"],
  "invisible character U+200B": ["brokerName=broker\u200b-a"],
  "each key needs a line": ["brokerName=a brokerId=1"],
  "remove the semicolon": ["brokerName=a;"],
  "write one =": ["brokerName==a"],
  "one complete IP address": [
    "brokerIP1=192.168.3",
    "brokerIP1=10.0.0.010",
    "brokerIP1=192.168.x.1",
    "brokerIP1=10.0.0.1:10911",
    "brokerIP1={本地外网IP}",
    "brokerIP2=10.0.0.256",
    "bindAddress=127.1",
    "metricsPromExporterHost=127.1",
  ],
  "host:port": ["namesrvAddr=127.1:9876", "haMasterAddress=127.1:10912", "rmqAddressServerDomain=http://a"],
};

for (const [reason, lines] of Object.entries(REJECTED)) {
  for (const line of lines) {
    test(`rejected by broker and doctor alike: ${line}`, () =>
      withDirectory(async (directory) => {
        const file = join(directory, "b.conf");
        writeFileSync(file, `# first\n${line}\n`);
        const { status, output } = await rmq("broker", "-c", file, "-p");
        assert.equal(status, 1);
        assert.ok(output.startsWith(`${file}:2: `) && output.includes(reason), output);
        const { checks } = JSON.parse((await rmq("doctor", "--local", "--json", "-c", file)).output);
        assert.deepEqual([checks[0].state, checks[0].finding], ["problem", output.trim()]);
      }));
  }
}

for (
  const [line, old] of [
    ["storePathRootDir=DIR/数据", garbled("数据")],
    ["storePathRootDir=DIR/数", "???"],
    ["storePathCommitLog=DIR/log\u00a0", "logÂ"],
    ["storePathRootDir=DIR/s\\u200b", "s\u200b"],
    ["storePathRootDir=DIR/s # store", "s # store"],
    ["\u00a0storePathRootDir=DIR/s", "store"],
  ]
) {
  test(`data under Java's reading is not left behind: ${line}`, () =>
    withDirectory((directory) => {
      mkdirSync(join(directory, old, "data"), { recursive: true });
      assert.throws(
        () => load(directory, line.replace("DIR", directory), { ...testMachine, homeDirectory: directory }),
        ({ message }: Error) =>
          JSON.parse(/there is data in (".*")/.exec(message)![1]) === join(directory, old),
      );
    }));
}

test("a moved store starts, also with a link under its garbled name", () =>
  withDirectory((directory) => {
    const [old, store] = [join(directory, garbled("数据")), join(directory, "数据")];
    mkdirSync(join(old, "commitlog"), { recursive: true });
    renameSync(old, store);
    symlinkSync(store, old);
    assert.equal(load(directory, `storePathRootDir=${store}`).settings.storeDirectory, store);
  }));

test("a store in the account's home is named if $HOME points elsewhere", () =>
  withDirectory((directory) => {
    const machine = { ...testMachine, accountDirectory: directory };
    assert.deepEqual(load(directory, "brokerId=0", machine).warnings, []);
    mkdirSync(join(directory, "store/commitlog"), { recursive: true });
    const { settings, warnings } = load(directory, "brokerId=0", machine);
    assert.equal(settings.storeDirectory, "/nowhere/root/store");
    assert.ok(warnings[0].includes(`but ${directory}/store,`));
    assert.deepEqual(load(directory, "storePathRootDir=/nowhere", machine).warnings, []);
  }));

test("a # is part of a path on the command line, but can't be saved to the file", () =>
  withDirectory((directory) => {
    const overriding = [sourceOfKey("--store", "storePathRootDir", `${directory}/disk #1`)];
    const { configuration } = loadBrokerConfiguration({ overriding, machine: testMachine });
    assert.equal(configuration.settings.storeDirectory, `${directory}/disk #1`);
    assert.throws(() => configuration.update(new Map([["regionId", "a # b"]])), /a comment needs/);
  }));

test("KEY=VALUE without --set, as tutorials write it, is pointed to --set", async () => {
  for (const command of ["broker", "namesrv", "standalone"]) {
    const { status, output } = await rmq(command, "--log-dir", "none", "autoCreateTopicEnable=true");
    assert.equal(status, 1);
    assert.match(output, /write --set autoCreateTopicEnable=/);
  }
  assert.match((await rmq("broker", "autoCreateTopicEnable=true")).output, /write --set/);
});
