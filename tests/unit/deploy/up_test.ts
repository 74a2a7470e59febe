// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { etcdMissing } from "../../system/failover/etcd.ts";
import { installOrSkip, notLongRun, testUnless } from "../../harness/skips.ts";
import { eventually } from "../../harness/until.ts";
import { Child } from "../../harness/processes/child.ts";
import { installNode } from "../../interop/grpc/driver.ts";
import { freePort } from "../../harness/processes/ports.ts";
import { rmqCommand } from "../../harness/processes/rmq.ts";
import { type Folder, inFolder } from "./folder.ts";
import { exchangeWithNode } from "./official_client.ts";

const SLOW = { timeout: 600_000 };
const PORT_COUNT = 54;
const CONTEXT = ["--context", "prod-local"];

const freePorts = () => freePort(Array.from({ length: PORT_COUNT }, (_, offset) => offset));

/** @param use gets the process id of each server, by `NAME HOST` */
async function whileUp(
  folder: Folder,
  port: number,
  use: (pids: Map<string, number>, up: Child) => Promise<void>,
) {
  const [program, ...first] = rmqCommand();
  const args = [...first, "cluster", "up", folder.path, "--local", "--port", String(port)];
  const up = new Child(program, args, { name: "up", env: { XDG_CONFIG_HOME: join(folder.home, ".config") } });
  const pids = new Map<string, number>();
  up.onLine((line) => {
    const [, name, host, pid] = /^(\S+) +(\S+) +(\d+) /.exec(line) ?? [];
    if (pid !== undefined) pids.set(`${name} ${host}`, Number(pid));
  });
  try {
    await up.waitForLine(/The cluster is ready/);
    await use(pids, up);
  } finally {
    await up.stop();
  }
  assert.equal(await up.ended, "exit code 0");
  for (const pid of pids.values()) assert.throws(() => process.kill(pid, 0), /ESRCH/);
}

testUnless(etcdMissing, await installOrSkip("the Node.js client", installNode))(
  "a local cluster is secured, serves the official client, and survives its master",
  SLOW,
  inFolder(async (folder) => {
    await folder.init("--hosts", "10.0.0.1,10.0.0.2,10.0.0.3");
    // A busy machine must not cause elections.
    folder.edit("brokerSettings.controllerHeartBeatTimeoutMills", 60_000);
    await whileUp(folder, await freePorts(), async (pids, up) => {
      assert.equal(pids.size, 9);
      const [, nameServer] = /(127[\d.:]+)/.exec(await up.waitForLine(/^Name servers/))!;
      const authority = join(folder.path, "local/ca.pem");
      const plain = await folder.run("topic", "list", "-n", nameServer);
      const unsigned = await folder.run("topic", "list", "-n", nameServer, "--tls-ca", authority);
      assert.deepEqual([plain.status, unsigned.status], [1, 1]);

      await folder.ok("topic", "create", "bills", "--queues", "1", ...CONTEXT);
      const endpoints = (await up.waitForLine(/^gRPC/)).split(/[ ;]+/).slice(1);
      const exchange = (endpoint: string, body: string) =>
        exchangeWithNode(join(folder.path, "local"), endpoint, body);
      await exchange(endpoints[0], "before");

      process.kill(pids.get("broker-a 10.0.0.1")!, "SIGKILL");
      await up.waitForLine(/broker-a on 10\.0\.0\.1 ended \(SIGKILL\)/);
      await eventually(async () =>
        (await folder.run("message", "send", "bills", "x", ...CONTEXT)).status === 0
      );
      await exchange(endpoints[1], "after");
      assert.match(await folder.ok("message", "tail", "bills", ...CONTEXT), /before[^]*after/);
    });
  }),
);

/** Each has two sets. */
const SHAPES = [
  "--hosts mq1,mq2 --layout 2m-noslave",
  "--hosts mq1,mq2 --layout 2m-2s-async",
  "--hosts mq1,mq2 --layout 2m-2s-sync",
  "--hosts mq1,mq2,mq3 --brokers-per-host 2",
];
for (const options of SHAPES) {
  testUnless(notLongRun, etcdMissing)(
    `a cluster with ${options} runs locally, and keeps its messages for the next run`,
    SLOW,
    inFolder(async (folder) => {
      await folder.init(...options.split(" "));
      const port = await freePorts();
      await whileUp(folder, port, async () => {
        const { out } = await folder.run("doctor", "--probe", ...CONTEXT);
        assert.equal(out.match(/^ok +probe broker-[ab] /gm)?.length, 4, out);
        await folder.ok("topic", "create", "orders", ...CONTEXT);
        await folder.ok("message", "send", "orders", "kept", ...CONTEXT);
      });
      await whileUp(folder, port, async () => {
        assert.match(await folder.ok("message", "tail", "orders", ...CONTEXT), /kept/);
      });
    }),
  );
}

test(
  "a trial is refused in a folder whose path brokers would split",
  inFolder(async (folder) => {
    const path = join(folder.home, "a,b", "prod");
    await folder.ok("cluster", "init", path, "--hosts", "a,b", "--layout", "2m-noslave");
    const { status, err } = await folder.run("cluster", "up", path, "--local");
    assert.equal(status, 1);
    assert.match(err, /has a comma/);
  }),
);

test(
  "without etcd, the package is named",
  inFolder(async (folder) => {
    await folder.init("--hosts", "a,b,c");
    const { status, err } = await folder.run("cluster", "up", folder.path, "--local");
    assert.equal(status, 1);
    assert.match(err, /etcd-server of Debian/);
  }),
);
