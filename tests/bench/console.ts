// SPDX-License-Identifier: Apache-2.0
/**
 * The console with 10,000 topics and 2,000 groups: how fast pages come, and what being watched costs the broker.
 * Set RMQ_EXECUTABLE to measure the executable. First paint needs chromium.
 */
import { readFileSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { Visitor } from "../unit/console/scene.ts";
import { chromiumPath, closeBrowser, withPage } from "../interop/console/browser.ts";
import { freePort } from "../harness/processes/ports.ts";
import { startRmq } from "../harness/processes/rmq.ts";
import { newBrokerSite, startBroker, startNameServer, Workspace } from "../harness/processes/servers.ts";

const TOPICS = 10_000;
const GROUPS = 2000;
const RUNS = 11;
const WATCH_MS = 20_000;
/** Lets the browser finish with the previous page. */
const SETTLE_MS = 400;
const MS_PER_TICK = 10;
const FIRST_PAINT =
  `new Promise((resolve) => new PerformanceObserver((list) => resolve(list.getEntries()[0].startTime))
  .observe({ type: "paint", buffered: true }))`;

async function writeTables(directory: string): Promise<void> {
  const table = (length: number, entry: (at: number) => [string, unknown]) =>
    Object.fromEntries(Array.from({ length }, (_, at) => entry(at)));
  const files = {
    topics: {
      topicConfigTable: table(
        TOPICS,
        (at) => [`t${at}`, { topicName: `t${at}`, readQueueNums: 4, writeQueueNums: 4, perm: 6 }],
      ),
    },
    subscriptionGroup: { subscriptionGroupTable: table(GROUPS, (at) => [`g${at}`, { groupName: `g${at}` }]) },
    consumerOffset: { offsetTable: table(GROUPS, (at) => [`t${at}@g${at}`, { 0: 0, 1: 0, 2: 0, 3: 0 }]) },
  };
  await mkdir(directory);
  for (const [name, json] of Object.entries(files)) {
    await writeFile(join(directory, `${name}.json`), JSON.stringify(json));
  }
}

async function report(name: string, measureMs: () => Promise<number>): Promise<void> {
  const times: number[] = [];
  while (times.length < RUNS) times.push(Math.round(await measureMs()));
  console.log(`${name}: median ${times.sort((a, b) => a - b)[RUNS >> 1]} ms, slowest ${times.at(-1)} ms`);
}

function processorMs(store: string): number {
  const pid = Number(readFileSync(join(store, "rmq/broker.pid"), "utf8"));
  const [user, system] = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1].split(" ").slice(11, 13);
  return (Number(user) + Number(system)) * MS_PER_TICK;
}

const workspace = await Workspace.create();
const { address, child } = await startNameServer("rmq", workspace);
const children = [child];
try {
  const site = await newBrokerSite(workspace, { name: "broker-a", cluster: "bench", namesrv: address });
  await writeTables(join(site.storePath, "config"));
  children.push(await startBroker("rmq", site, workspace));
  const port = await freePort();
  children.push(await startRmq(["console", "-n", address, `--port=${port}`], { name: "console", port }));
  const visitor = new Visitor(`http://127.0.0.1:${port}`);
  await visitor.sees("/", /All 2,000.*All 10,000/);
  const beforeMs = processorMs(site.storePath);
  await setTimeout(WATCH_MS);
  console.log(`broker: ${(100 * (processorMs(site.storePath) - beforeMs) / WATCH_MS).toFixed(1)}% of a core`);
  for (const path of ["/", "/topics", "/topics?name=99", "/groups"]) {
    await report(path, async () => {
      const startMs = performance.now();
      await visitor.get(path);
      return performance.now() - startMs;
    });
  }
  if (chromiumPath) {
    await withPage(visitor.url, async (page) => {
      await page.goto("/");
      const bytes = await page.evaluate(
        "performance.getEntries().reduce((sum, one) => sum + (one.transferSize ?? 0), 0)",
      );
      console.log(`first visit: ${bytes} bytes`);
      // The second is a line of plain text, which shows the browser's own share.
      for (const path of ["/", "/api/cluster/list"]) {
        await report(`first paint of ${path}`, async () => {
          await setTimeout(SETTLE_MS);
          await page.goto(path);
          return await page.evaluate<number>(FIRST_PAINT);
        });
      }
    }, /favicon|404/);
  }
} finally {
  await closeBrowser();
  await Promise.all(children.map((one) => one.kill()));
  await workspace.remove();
}
