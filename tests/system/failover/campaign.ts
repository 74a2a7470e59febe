// SPDX-License-Identifier: Apache-2.0
import process from "node:process";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { SeededRandom } from "../../harness/seeded_random.ts";
import type { Make } from "../../harness/processes/servers.ts";
import { etcdMissing } from "./etcd.ts";
import { chaos, type Fault, networkFaults, PROCESS_FAULTS, suffer } from "./faults.ts";
import { assertSafe, Load } from "./load.ts";
import { exitOnSignals, Network, networkMissing } from "./network.ts";
import { Site } from "./site.ts";

const HELP = `deno task test:failover [options]

Runs etcd, name servers and a broker set as real processes under load. Injects every named fault, then random
ones, and fails if an acknowledged message is lost or two masters acknowledge.

  --rounds N        Rounds of random faults (10)
  --seed N          Their seed (random)
  --only PATTERN    Only the named faults that match
  --brokers A,B,C   rmq or apache-5.4.0 for each member (rmq,rmq,rmq); Apache's run without partitions
  --local           No partitions, even if this machine can make network namespaces

The campaign with every protocol and feature on is \`deno task test:failover everything\`; see its --help.
`;

// It exits when it is done.
if (process.argv[2] === "everything") await import("./everything/main.ts");

const { values: options } = parseArgs({
  options: {
    rounds: { type: "string", default: "10" },
    seed: { type: "string", default: String(Date.now() % 1_000_000) },
    only: { type: "string", default: "" },
    brokers: { type: "string", default: "rmq,rmq,rmq" },
    local: { type: "boolean", default: false },
    help: { type: "boolean", short: "h", default: false },
  },
});
if (options.help || etcdMissing) {
  console.log(options.help ? HELP : etcdMissing);
  process.exit(options.help ? 0 : 2);
}
exitOnSignals();
const brokers = options.brokers.split(",") as Make[];
const isLocal = options.local || brokers.some((make) => make !== "rmq");
const missing = isLocal ? "not wanted" : networkMissing();
if (missing !== undefined) console.log(`no partitions: ${missing}`);
const network = missing === undefined ? await Network.enter(fileURLToPath(import.meta.url)) : undefined;

await Site.with({ brokers, hosts: network?.hosts ?? [] }, async (site) => {
  const load = new Load(site);
  const named: Record<string, Fault> = { ...PROCESS_FAULTS, ...network && networkFaults(network) };
  for (const [name, fault] of Object.entries(named).filter(([name]) => RegExp(options.only).test(name))) {
    const gapMs = await suffer(site, load, fault, network);
    console.log(`${name}: ${(gapMs / 1000).toFixed(1)} s without service`);
  }
  const random = new SeededRandom(Number(options.seed));
  for (let round = 1; round <= Number(options.rounds); round++) {
    console.log(`round ${round} of seed ${options.seed}`);
    await suffer(site, load, chaos(random, (step) => console.log(`  ${step}`), network), network);
  }
  const verdict = await load.verdict();
  console.log(`epoch ${(await site.state())!.masterEpoch}: ${JSON.stringify(verdict)}`);
  assertSafe(verdict);
});
// The sockets that reserve ports keep Deno alive.
process.exit();
