// SPDX-License-Identifier: Apache-2.0
/** A log in several directories goes from Apache to `rmq` and back, through a kill and a retired directory. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import type { Child } from "../harness/processes/child.ts";
import { Driver } from "./driver.ts";
import { spawnRmq } from "../harness/processes/rmq.ts";
import {
  type Make,
  newBrokerSite,
  startBroker,
  startNameServer,
  Workspace,
} from "../harness/processes/servers.ts";
import { interopTest } from "./suite.ts";

const FILE_BYTES = 1 << 20;
/** Enough for one more file in each of two directories. */
const COUNT = 40;

interopTest("Apache 5.5.0 and rmq take turns on a log in several directories", {
  needs: ["5.5.0"],
  isLong: true,
}, async () => {
  const workspace = await Workspace.create();
  const [a, b, c] = await Promise.all(["a", "b", "c"].map((name) => workspace.directory(`log-${name}`)));
  const nameServer = await startNameServer("rmq", workspace);
  const namesrv = nameServer.address;
  const driver = await Driver.start("5.5.0", workspace);
  const properties = {
    bindAddress: "127.0.0.1",
    mappedFileSizeCommitLog: FILE_BYTES,
    storePathCommitLog: `${a},${b}`,
  };
  const site = await newBrokerSite(workspace, { name: "spread", cluster: "ClusterS", namesrv, properties });
  const retired = { storePathCommitLog: `${b},${c}`, readOnlyCommitLogStorePaths: a };
  const topic = "Spread";
  let broker: Child | undefined;
  let total = 0;
  const serve = async (make: Make, given = {}) => {
    broker = await startBroker(make, { ...site, properties: { ...site.properties, ...given } }, workspace);
    await driver.adminUntil(
      /success/,
      "updateTopic",
      "-n",
      namesrv,
      "-b",
      site.address,
      "-t",
      topic,
      "-r",
      "2",
      "-w",
      "2",
    );
    await driver.mustRun("AwaitQueues", { namesrv, topic, count: 2 });
    const sending = { prefix: `from${total}`, count: COUNT, bytes: 60_000, compressOver: FILE_BYTES };
    await driver.mustRun("SendMany", { namesrv, topic, group: "senders", ...sending });
    total += COUNT;
    const pulled = await driver.mustRun("PullAll", { namesrv, topic, group: "lookers", expect: total });
    assert.equal(pulled.all("RECV").length, total);
    return broker;
  };
  const numbersIn = (directory: string) =>
    readdirSync(directory).map((name) => Number(name) / FILE_BYTES).sort();
  try {
    await (await serve("apache-5.5.0")).stop();
    const inRetired = numbersIn(a);
    await (await serve("rmq", retired)).kill();
    assert.deepEqual(numbersIn(a), inRetired);
    assert.ok(numbersIn(c).length > 0);
    await (await serve("apache-5.5.0", retired)).stop();
    const verify = spawnRmq(["store", "verify", site.storePath], "verify");
    assert.equal(await verify.ended, "exit code 0", verify.tail());
    await serve("rmq", retired);
  } finally {
    await driver.stop();
    await broker?.stop();
    await nameServer.child.stop();
    await workspace.remove();
  }
});
