// SPDX-License-Identifier: Apache-2.0
/** What the release makes of a log in which this build has carried messages, after a failover or a downgrade. */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { RequestCode } from "../../src/protocol/request_code.ts";
import { STORE } from "../harness/memory_broker.ts";
import type { MemoryFiles } from "../harness/memory_files.ts";
import { PopRequests } from "../harness/pop_requests.ts";
import { Child } from "../harness/processes/child.ts";
import { newBrokerSite, Workspace, writeBrokerConfig } from "../harness/processes/servers.ts";
import { noReleasedExecutable, testUnless } from "../harness/skips.ts";
import { eventually } from "../harness/until.ts";
import { HOUR_MS, OldLog } from "../unit/broker/copies/old_log.ts";

/** As in `OldLog`. */
const LAYOUT = {
  mappedFileSizeCommitLog: "65536",
  mappedFileSizeConsumeQueue: "2000",
  maxHashSlotNum: "100",
  maxIndexNum: "400",
};

function copyToDisk(files: MemoryFiles, from: string, to: string): void {
  if (files.stat(from)!.kind !== "directory") return writeFileSync(to, files.read(from));
  mkdirSync(to, { recursive: true });
  for (const name of files.list(from)) copyToDisk(files, join(from, name), join(to, name));
}

testUnless(noReleasedExecutable)(
  "the release delivers carried delays and timers once, and carried leases after an export",
  { timeout: 300_000 },
  async () => {
    await using cleanUp = new AsyncDisposableStack();
    const log = await OldLog.open("messageDelayLevel=1h");
    log.clock.holdUp(Date.now() - 2 * HOUR_MS - log.clock.nowMs());
    await log.restart();
    await log.send("leased");
    await log.pop(HOUR_MS);
    await log.send("delayed", { DELAY: "1" });
    await log.send("timed", { TIMER_DELAY_MS: `${HOUR_MS}` });
    await log.recall(await log.send("recalled", { TIMER_DELAY_MS: `${HOUR_MS}` }));
    await log.fill();
    await log.deleteAt(88);
    await log.ask(RequestCode.POP_ROLLBACK, {});
    await log.send("last", { TIMER_DELAY_MS: `${HOUR_MS}` });
    await log[Symbol.asyncDispose]();

    const workspace = await Workspace.create();
    cleanUp.defer(() => workspace.remove());
    const properties = { bindAddress: "127.0.0.1", brokerIP1: "127.0.0.1", ...LAYOUT };
    const site = await newBrokerSite(workspace, {
      name: "broker-a",
      cluster: "DefaultCluster",
      namesrv: "",
      properties,
    });
    copyToDisk(log.files, STORE, site.storePath);
    const file = await writeBrokerConfig(site, workspace);
    const child = new Child(process.env.RMQ_RELEASED!, ["broker", "-c", file], { name: "broker" });
    cleanUp.defer(async () => void await child.kill());
    const requests = new PopRequests(site.address, site.name);
    cleanUp.defer(() => requests.close());
    await child.waitForLine(/boot success/);
    const bodies: string[] = [];
    await eventually(async () => {
      const { messages } = await requests.pop("T", "G", { invisibleTime: `${HOUR_MS}` });
      bodies.push(...messages.map(({ body }) => body));
      return bodies.includes("last");
    });
    assert.deepEqual(bodies.sort(), ["delayed", "last", "leased", "timed"]);
  },
);
