// SPDX-License-Identifier: Apache-2.0
/** The npm package's client beside the official one for Node.js, against one broker. `deno task package` first. */
import { tmpdir } from "node:os";
import { fileURLToPath } from "node:url";
import { markdownTable } from "markdown-table";
import { startTestBroker } from "../../../src/testing/mod.ts";
import { Rmq } from "../../unit/cli/admin/rmq.ts";
import { installNode, startNode } from "../../interop/grpc/driver.ts";
import { count, median } from "../figures.ts";

const OFFICIAL = "rocketmq-client-nodejs";
/** Each gets about the same time. */
const MESSAGE_COUNTS = { [OFFICIAL]: 3000, "rmq": 40_000, "rmq with autoBatch": 40_000 };
const ROUNDS = 3;
const load = fileURLToPath(new URL("load.mjs", import.meta.url));
const packageUrl = new URL("../../../dist/npm/client.js", import.meta.url).href;

await installNode();
await using broker = await startTestBroker({ config: { mappedFileSizeCommitLog: 1 << 30 } });
const rmq = new Rmq(broker.nameServers);
const runs = new Map(
  Object.keys(MESSAGE_COUNTS).map((make) => [make, [] as { sends: number; receives: number }[]]),
);
let topicCount = 0;
for (let round = 0; round < ROUNDS; round++) {
  for (const [make, messageCount] of Object.entries(MESSAGE_COUNTS)) {
    const topic = `bench${++topicCount}`;
    await rmq.ok("topic", "create", topic);
    await rmq.ok("group", "create", topic, "--from", "first");
    const args = [make, packageUrl, broker.nameServers, broker.grpcAddress!, topic, String(messageCount)];
    const child = startNode(tmpdir(), load, ...args);
    child.onLine((line) => line.startsWith("{") && runs.get(make)!.push(JSON.parse(line)));
    if (await child.ended !== "exit code 0") throw new Error(`${make} failed:\n${child.tail()}`);
  }
}
const peer = median(runs.get(OFFICIAL)!);
const cell = (rate: number, peerRate: number) => `${count(rate)} (${(rate / peerRate).toFixed(1)}×)`;
const rows = [...runs].map(([make, all]) => {
  const { sends, receives } = median(all);
  return [make, cell(sends, peer.sends), cell(receives, peer.receives)];
});
console.log(markdownTable([["client", "sends/s", "acknowledged receives/s"], ...rows]));
