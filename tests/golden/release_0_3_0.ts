// SPDX-License-Identifier: Apache-2.0
/**
 * How `release_0_3_0.tar.gz` was written: `bun tests/golden/release_0_3_0.ts EXECUTABLE CHECKOUT ARCHIVE`, with the
 * release's executable and source. Never regenerate that archive. `tests/unit/store/release_0_3_0_test.ts` opens it.
 *
 * It holds two masters with a catalog (`a` killed, `b` stopped), the source of a mirror to them (`east`), and a
 * folder with throwaway keys that the release has deployed to its tests' hosts in memory.
 */
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { Child } from "../harness/processes/child.ts";
import { freeBrokerPort, freePort } from "../harness/processes/ports.ts";

const KEYS = `bindAddress=127.0.0.1 brokerIP1=127.0.0.1 brokerIP2=127.0.0.1 mappedFileSizeCommitLog=65536
  maxMessageSize=4096 mappedFileSizeConsumeQueue=2000 maxHashSlotNum=100 maxIndexNum=400
  mappedFileSizeTimerLog=53248 diskSpaceWarningLevelRatio=99 cleanFileForciblyEnable=false`.split(/\s+/);
const INNER = { accessKey: "inner", secretKey: "a throwaway secret" };
const CATALOG_KEYS = ["catalogSet=broker-a", `innerClientAuthenticationCredentials=${JSON.stringify(INNER)}`];

const [executable, checkout, archive] = process.argv.slice(2).map((path) => resolve(path));
const directory = mkdtempSync(join(tmpdir(), "rmq-release-"));
const children: Child[] = [];
const env = { HOME: directory };
const rmq = (line: string) => execFileSync(executable, line.split(" "), { cwd: directory, env });

function spawn(name: string, args: string[]): Child {
  const child = new Child(executable, args, { name, env });
  children.push(child);
  return child;
}

async function start(command: string, name: string, keys: string[]): Promise<Child> {
  const child = spawn(name, [command, ...keys.flatMap((key) => ["--set", key])]);
  await child.waitForLine(/boot success/);
  return child;
}

async function startSite(context: string, stores: string[], keys: string[]): Promise<Child[]> {
  const port = await freePort();
  await start("namesrv", context, [`listenPort=${port}`, "bindAddress=127.0.0.1"]);
  rmq(`context add ${context} -n 127.0.0.1:${port}`);
  const masters = [];
  for (const name of stores) {
    const own = [`brokerName=broker-${name}`, `storePathRootDir=${join(directory, name)}`];
    const ports = [`listenPort=${await freeBrokerPort()}`, `namesrvAddr=127.0.0.1:${port}`];
    masters.push(await start("broker", name, [...KEYS, ...keys, ...own, ...ports]));
  }
  return masters;
}

/** @returns the files on each host */
async function deploy() {
  const { Folder } = await import(join(checkout, "tests/cli/admin/deployment/folder.ts"));
  const { World } = await import(join(checkout, "tests/cli/admin/deployment/world.ts"));
  const folder = new Folder();
  await folder.init("--hosts", "a,b,c");
  // The hosts in memory have no catalog.
  writeFileSync(join(folder.path, "cluster.yml"), folder.read("cluster.yml").replace(/^catalogSet.*\n/m, ""));
  const world = new World(folder);
  world.install();
  await world.ok("deploy", ...world.executable("0.3.0"));
  cpSync(folder.path, join(directory, "prod"), { recursive: true });
  rmSync(folder.home, { recursive: true });
  return ["a", "b", "c"].map((name) => {
    const { config, systemd } = world.machine(name).files;
    return { name, config: [...config], systemd: [...systemd] };
  });
}

try {
  const [east] = await startSite("east", ["east"], []);
  const [a, b] = await startSite("west", ["a", "b"], CATALOG_KEYS);
  rmq("context use west");
  await setTimeout(5000);
  rmq("topic create reminders -q 1 --retention 30d");
  rmq("group create workers --dlq-retention 30d");
  writeFileSync(join(directory, "secret"), INNER.secretKey);
  rmq("quota set --topic reminders --send-messages 500 --access-key inner --secret-key-file secret");
  for (const name of ["a", "b"]) {
    rmq(`message send reminders level-${name} --delay 17 -b broker-${name}`);
    rmq(`message send reminders timer-${name} --delay 1h -b broker-${name}`);
  }
  rmq("topic create orders -q 1 --context east");
  rmq("message send orders copied --context east");
  rmq("message send orders waiting --delay 1h --context east");
  const mirror = spawn("mirror", "mirror run --from east --to west --topics orders".split(" "));
  // Longer than the intervals at which a mirror takes a checkpoint, and a broker saves its progress.
  await setTimeout(15_000);
  await mirror.kill();
  rmq("message send orders uncopied --context east");
  const writtenMs = Date.now();
  await Promise.all([a.kill(), b.stop(), east.stop()]);
  const facts = { writtenMs, keys: KEYS, catalogKeys: CATALOG_KEYS, hosts: await deploy() };
  writeFileSync(join(directory, "facts.json"), JSON.stringify(facts));
  const contents = ["a", "b", "east", "prod", "facts.json"];
  execFileSync("tar", ["--sparse", "--owner=0", "--group=0", "-czf", archive, ...contents], { cwd: directory });
} finally {
  for (const child of children) await child.stop();
  rmSync(directory, { recursive: true });
}
