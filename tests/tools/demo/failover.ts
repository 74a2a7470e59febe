// SPDX-License-Identifier: Apache-2.0
/**
 * `deno task demo:failover` runs the cluster of docs/deploy/failover.md on free ports in a temporary
 * directory. It kills masters under load, and prints how long no sender was served and what was lost.
 */
import process from "node:process";
import { run } from "../../../src/cli/run.ts";
import { etcdMissing } from "../../system/failover/etcd.ts";
import { PROCESS_FAULTS, suffer } from "../../system/failover/faults.ts";
import { assertSafe, Load } from "../../system/failover/load.ts";
import { exitOnSignals } from "../../system/failover/network.ts";
import { Site } from "../../system/failover/site.ts";

const FAULTS = [
  "kill -9 of the master",
  "kill -9 of the master",
  "the master's machine freezes, with its etcd and name server",
] as const;

const print = (text: string) => void process.stdout.write(text);
const say = (text: string) => print(`${(performance.now() / 1000).toFixed(1).padStart(5)} s  ${text}\n`);

if (etcdMissing) {
  console.error("The demo needs etcd 3.4 or later on the PATH: https://etcd.io/docs/latest/install/");
  process.exit(2);
}
exitOnSignals();
say("starting three members of etcd, three name servers and a set of three brokers");
await Site.with({ brokers: ["rmq", "rmq", "rmq"] }, async (site) => {
  const show = async () => {
    print("\n$ rmq broker set\n");
    const surroundings = {
      print,
      complain: print,
      stopRequested: new Promise<never>(() => {}),
      environment: {},
    };
    await run(["broker", "set", "-n", site.namesrvAddr], surroundings);
    print("\n");
  };
  const masterName = async () => `member ${(await site.state())!.masterBrokerId}`;
  await show();
  const load = new Load(site, { senders: 4, pauseMs: 1 });
  for (const name of FAULTS) {
    say(`${name} (${await masterName()})`);
    const gapMs = await suffer(site, load, PROCESS_FAULTS[name]);
    say(
      `${await masterName()} took over after ${
        (gapMs / 1000).toFixed(2)
      } s without service; all three are in sync again`,
    );
  }
  const verdict = await load.verdict();
  await show();
  say(
    `${verdict.acknowledged} messages acknowledged, ${verdict.lost} lost, ${verdict.outOfTurn} acknowledged by a second master`,
  );
  assertSafe(verdict);
});
// The sockets that reserve ports keep Deno alive.
process.exit();
