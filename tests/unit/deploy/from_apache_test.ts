// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { parse } from "yaml";
import type { Layout } from "../../../src/deploy/description.ts";
import { type BrokerFile, layoutOf, placesOf, settingsOf } from "../../../src/deploy/from_apache.ts";
import { type Folder, inFolder } from "./folder.ts";

function write(folder: Folder, name: string, ...lines: string[]): string {
  writeFileSync(join(folder.home, name), lines.join("\n"));
  return join(folder.home, name);
}

const dledger = (name: string, self: string, ...more: string[]) => [
  "brokerClusterName = RaftCluster",
  `brokerName=${name}`,
  "listenPort=30911",
  "namesrvAddr=ns-1:19876;mq-1:19876",
  "storePathRootDir=/data/store",
  "storePathCommitLog=/data/store/commitlog",
  "enableDLegerCommitLog=true",
  `dLegerGroup=${name}`,
  "dLegerPeers=n0-mq-1:40911;n1-mq-2:40911;n2-mq-3:40911",
  `dLegerSelfId=${self}`,
  "sendMessageThreadPoolNums=16",
  "mappedFileSizeCommitLog=536870912",
  ...more,
];

test(
  "DLedger groups become sets with failover, under their names and on their hosts",
  inFolder(async (folder) => {
    const output = await folder.init(
      "--from",
      write(folder, "a0.conf", ...dledger("RaftNode00", "n0", "preferredLeaderId=n1", "fileReservedTime=48")),
      write(folder, "a1.conf", ...dledger("RaftNode00", "n1", "fileReservedTime=24", "aclEnable=true")),
      write(folder, "b0.conf", ...dledger("RaftNode01", "n0", "storeType=defaultRocksDB")),
    );
    const { name, layout, nameServers, sets, ports, brokerSettings } = parse(folder.read("cluster.yml"));
    assert.deepEqual([name, layout, ports], ["RaftCluster", "failover", { nameServer: 19876 }]);
    assert.deepEqual(nameServers, ["ns-1", "mq-1", "mq-2"]);
    assert.deepEqual(sets.map(({ name, hosts, port }) => [name, hosts.join(), port]), [
      ["RaftNode00", "mq-2,mq-1,mq-3", 30911],
      ["RaftNode01", "mq-1,mq-2,mq-3", 10921],
    ]);
    assert.deepEqual(Object.keys(brokerSettings), [
      "flushDiskType",
      "fileReservedTime",
      "shutdownForwardTime",
      "mappedFileSizeCommitLog",
    ]);
    assert.match(output, /differ in fileReservedTime. All brokers get 48/);
    assert.match(output, /no effect in rmq: sendMessageThreadPoolNums[^]*aclEnable[^]*storeType/);
    const settings = folder.settings("mq-3", "RaftNode00");
    assert.deepEqual([settings.enableControllerMode, settings.brokerClusterName], ["true", "RaftCluster"]);
    assert.equal(await folder.init(), "Nothing changed.\n");
    assert.match(await folder.initFails("--from", join(folder.home, "a0.conf")), /only a new cluster/);
  }),
);

for (const layout of ["2m-noslave", "2m-2s-async", "2m-2s-sync"]) {
  test(
    `the sample files of ${layout} name no hosts, and are placed crosswise on the given ones`,
    inFolder(async (folder) => {
      const directory = fileURLToPath(new URL(`../../../conf/${layout}`, import.meta.url));
      const files = readdirSync(directory).filter((name) => !name.includes("trace")).map((name) =>
        join(directory, name)
      );
      assert.match(await folder.initFails("--from", ...files), /where broker-a runs.*--hosts/);
      assert.ok(!existsSync(folder.path));
      await folder.init("--hosts", "mq1,mq2", "--from", ...files);
      const described = parse(folder.read("cluster.yml"));
      assert.equal(described.layout, layout);
      assert.deepEqual(described.sets.map(({ name, hosts }) => `${name} ${hosts[0]}`), [
        "broker-a mq1",
        "broker-b mq2",
      ]);
    }),
  );
}

test(
  "a pair can gain a third member and failover, and keeps its master's host",
  inFolder(async (folder) => {
    const files = [
      write(folder, "slave", "brokerName=a", "brokerRole=SLAVE", "brokerId=1", "brokerIP1=10.0.0.1"),
      write(folder, "master", "brokerName=a", "brokerIP1=10.0.0.2", "minInSyncReplicas=1"),
    ];
    assert.match(await folder.initFails("--layout", "failover", "--from", ...files), /3 hosts/);
    const other = write(folder, "other", "brokerName=b", "brokerClusterName=Other");
    assert.match(await folder.initFails("--from", other, ...files), /several clusters/);
    assert.match(await folder.initFails("--from", write(folder, "empty")), /has no brokerName/);
    const hosts = ["--hosts", "10.0.0.1,10.0.0.2,10.0.0.3"];
    const output = await folder.init("--layout", "failover", ...hosts, "--from", ...files);
    assert.match(output, /sets with failover have their own rules for copies: minInSyncReplicas/);
    assert.equal(folder.settings("10.0.0.3", "a").minInSyncReplicas, "2");
    assert.deepEqual(parse(folder.read("cluster.yml")).sets[0].hosts, ["10.0.0.2", "10.0.0.1", "10.0.0.3"]);
  }),
);

/** @param texts the keys of each file, as `KEY=VALUE` separated by spaces */
const filesOf = (...texts: string[]): BrokerFile[] =>
  texts.map((text, at) => ({
    path: `file ${at}`,
    keys: new Map(text.split(" ").map((pair) => pair.split("=") as [string, string])),
  }));

test("one file is enough to decide the layout", () => {
  const keys = [
    "enableControllerMode=TRUE",
    "enableDLegerCommitLog=true",
    "brokerRole=SYNC_MASTER",
    "brokerRole=SLAVE",
    "enableControllerMode=false",
  ];
  assert.deepEqual(keys.map((key) => layoutOf(filesOf("brokerName=a", key))), [
    "failover",
    "failover",
    "2m-2s-sync",
    "2m-2s-async",
    "2m-noslave",
  ]);
});

test("an address that only its own machine reaches is no host", () => {
  const hostsWith = (host: string) =>
    placesOf(filesOf(`brokerName=a brokerIP1=${host}`), "2m-noslave", undefined).hosts;
  for (const host of ["127.0.0.2", "localhost", "::1", "0.0.0.0", ""]) {
    assert.throws(() => hostsWith(host), /do not say where a runs/, host);
  }
  for (const host of ["10.127.0.1", "localhost.example", "fd00::1", "::12", "10.0.0.0"]) {
    assert.deepEqual(hostsWith(host), [host]);
  }
});

test("sets keep their ports unless those collide on a host, and are sorted by name", () => {
  const placed = (host: string, port: number) =>
    placesOf(
      filesOf(`brokerName=b brokerIP1=${host} listenPort=${port}`, "brokerName=a brokerIP1=x"),
      "2m-noslave",
      undefined,
    )
      .sets.map(({ name, port }) => `${name} ${port}`).join();
  assert.deepEqual([placed("x", 10915), placed("x", 10914), placed("x", 10907), placed("y", 10911)], [
    "a 10911,b 10915",
    "a 10911,b 10921",
    "a 10911,b 10907",
    "a 10911,b 10911",
  ]);
});

test("all name servers are kept, unless the given hosts replace them", () => {
  const files = filesOf("brokerName=a brokerIP1=x namesrvAddr=n1:9876;n2:9876;n3:9876;n4:9876");
  const { sets: _, ...kept } = placesOf(files, "2m-noslave", undefined);
  assert.deepEqual(kept, {
    name: "DefaultCluster",
    hosts: ["x", "n1", "n2", "n3", "n4"],
    nameServers: ["n1", "n2", "n3", "n4"],
  });
  const { nameServers, sets } = placesOf(files, "2m-noslave", ["p", "q", "r", "n2"]);
  assert.deepEqual([nameServers, sets[0].hosts], [["n2", "p", "q"], ["p"]]);
});

test("each key that is left out is named with its reason, unless the description replaces it", () => {
  const replaced =
    "brokerId=1 brokerRole=SLAVE haMasterAddress=x dLegerGroup=g enableDLegerCommitLog=false storePathRootDir=/s managed=1";
  const files = filesOf(
    `${replaced} fileReservedTime=1 toString=1 brokerIds=1 myBrokerId=1 objectStoreSecretKey=x aclEnable=true rocketmqHome=/h brokerConfigPath=/c`,
  );
  assert.deepEqual(settingsOf(files, "2m-2s-sync", ["managed"]), {
    settings: { fileReservedTime: "1" },
    notes: [
      "Left out, because they have no effect in rmq: toString, brokerIds, myBrokerId.",
      "Left out, because cluster.yml holds no secrets: objectStoreSecretKey.",
      "Left out, because the cluster has users and rules in place of plain_acl.yml: aclEnable.",
      "Left out, because they name Apache's files: rocketmqHome, brokerConfigPath.",
    ],
  });
});

test("rules for copies are kept unless the sets gain failover, and a key that some files lack is named", () => {
  const keptIn = (layout: Layout, other: string) =>
    settingsOf(filesOf(other, "minInSyncReplicas=2"), layout, []);
  assert.deepEqual(keptIn("2m-2s-sync", "brokerId=0"), {
    settings: { minInSyncReplicas: "2" },
    notes: ["The files differ in minInSyncReplicas. All brokers get 2, from file 1."],
  });
  assert.deepEqual([
    keptIn("failover", "enableControllerMode=true").settings,
    keptIn("failover", "brokerId=0").settings,
  ], [{ minInSyncReplicas: "2" }, {}]);
});

test(
  "options that don't fit together are refused before anything is written",
  inFolder(async (folder) => {
    const missing = join(folder.home, "missing");
    const cases: [string[], RegExp][] = [
      [["--from"], /--from needs the files of the brokers/],
      [[missing, "--hosts", "a,b,c"], /unexpected argument ".*missing"/],
      [["--from", missing], /missing can't be read: ENOENT/],
      [[], /--hosts is required for a new cluster/],
      [["--hosts", "a,b,c", "--layout", "ring"], /--layout takes failover, .*, not ring/],
      [["--hosts", "a", "--layout", "2m-noslave"], /needs at least 2 hosts/],
    ];
    for (const [options, error] of cases) {
      assert.match((await folder.run("cluster", "init", folder.path, ...options)).err, error);
    }
    write(folder, "precious");
    assert.match(
      (await folder.run("cluster", "init", folder.home, "--hosts", "a,b,c")).err,
      /is not empty, and has no cluster\.yml/,
    );
    assert.deepEqual(readdirSync(folder.home), ["precious"]);
  }),
);

test("a key that only contains the name of a replaced key is not dropped in silence", () => {
  const keys = [
    "oldbrokerId",
    "brokerIdOld",
    "olddLegerGroup",
    "oldstorePath",
    "oldtotalReplicas",
    "totalReplicasOld",
  ];
  assert.deepEqual(settingsOf(filesOf(keys.map((key) => `${key}=1`).join(" ")), "failover", []).notes, [
    `Left out, because they have no effect in rmq: ${keys.join(", ")}.`,
  ]);
});
