// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { parse } from "yaml";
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
      const directory = fileURLToPath(new URL(`../../../../conf/${layout}`, import.meta.url));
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
