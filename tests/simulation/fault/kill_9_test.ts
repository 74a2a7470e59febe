// SPDX-License-Identifier: Apache-2.0
/**
 * Repeatedly kills a busy broker with SIGKILL. After each start, every acknowledged message must be intact at
 * its offset.
 *
 * It runs only with `KILLS=N`, as in `deno task test:fault`, because sender and verifier are the native load
 * generator (built with cargo). `RMQ_SEED` repeats the timing of the kills approximately.
 */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { generator, runLoad } from "../../bench/generator.ts";
import { SEED, SeededRandom } from "../../harness/seeded_random.ts";
import { EXPECTED_SKIPS, testUnless } from "../../harness/skips.ts";
import type { Child } from "../../harness/processes/child.ts";
import {
  type BrokerSite,
  newBrokerSite,
  startBroker,
  underTest,
  Workspace,
} from "../../harness/processes/servers.ts";
import { report } from "./campaign.ts";

const KILLS = Number(process.env.KILLS ?? 0);
const QUEUES = 4;
const test = testUnless(KILLS === 0 && EXPECTED_SKIPS.kills);

for (const flushDiskType of ["ASYNC_FLUSH", "SYNC_FLUSH"]) {
  const name = `every message acknowledged under ${flushDiskType} survives kills under full load`;
  test(name, { timeout: 60_000 + KILLS * 30_000 }, () => withSite(flushDiskType, killUnderFullLoad));
}

async function withSite(
  flushDiskType: string,
  use: (site: BrokerSite, workspace: Workspace, random: SeededRandom) => Promise<void>,
): Promise<void> {
  const workspace = await Workspace.create();
  try {
    const site = await newBrokerSite(workspace, {
      name: "ledger",
      cluster: "fault",
      namesrv: "",
      properties: { flushDiskType },
    });
    await use(site, workspace, new SeededRandom(SEED));
  } finally {
    await workspace.remove();
  }
}

/** Waits for a condition while the broker is running. */
async function waitUntil(condition: () => boolean, broker: Child): Promise<void> {
  while (!condition()) {
    assert.ok(broker.isRunning, `the broker ended by itself\n${broker.tail()}`);
    await delay(5);
  }
}

async function killUnderFullLoad(
  site: BrokerSite,
  workspace: Workspace,
  random: SeededRandom,
): Promise<void> {
  const program = await generator();
  const target = ["--addr", site.address];
  const ledgers: string[] = [];
  let acknowledged = 0;
  let broker = await startBroker(underTest, site, workspace);
  const verify = async (ledger: string, when: string) => {
    const report = await runLoad(program, ["verify", ...target, "--ledger", ledger]);
    assert.ok(report.succeeded && report.sound, `${when}: ${JSON.stringify(report)}\n${broker.tail()}`);
  };
  try {
    for (let kill = 1; kill <= KILLS; kill++) {
      const ledger = join(workspace.path, `ledger-${kill}`);
      const shape = ["--conns", `${random.between(1, 16)}`, "--window", `${random.between(1, 64)}`];
      const size = ["--size", `${random.between(44, 4000)}`];
      const load = ["--topic", "Ledger", "--queues", `${QUEUES}`, "--duration", "60", "--ledger", ledger];
      const sending = runLoad(program, ["send", ...target, ...load, ...shape, ...size]);
      await waitUntil(() => existsSync(ledger), broker);
      await Promise.race([sending, delay(random.between(0, 1500))]);
      assert.ok(broker.isRunning, `the broker ended by itself\n${broker.tail()}`);
      await broker.kill();
      const sent = (await sending).send!.acked;
      acknowledged += sent;

      broker = await startBroker(underTest, site, workspace);
      if (sent === 0) continue; // killed before the first answer
      ledgers.push(ledger);
      await verify(ledger, `kill ${kill}`);
    }
    for (const ledger of ledgers) await verify(ledger, `${ledger} after all kills`);
    assert.ok(acknowledged > 0, "nothing was ever acknowledged");
    report("tests/simulation/fault/kill_9_test.ts", { kills: KILLS, acknowledged });
    console.log(`${KILLS} kills, ${acknowledged} messages acknowledged, none lost`);
  } finally {
    await broker.stop();
  }
}
