// SPDX-License-Identifier: Apache-2.0
/**
 * Every sub-command of the stock mqadmin that makes sense on a live cluster, given to `rmq` and to Apache 5.5.0 in
 * turn: both make it print the same. The tool of 4.9.7 runs against `rmq`. With RMQ_LONG=1 it is compared with
 * the servers of its own release, and so is that of 5.4.0. The broker for the tool of 5.5.0 has a catalog.
 *
 * One JVM runs the tool of a version, as its start costs more than most commands. MQADMIN_PRINT=1 prints all answers.
 */
import assert from "node:assert/strict";
import { mkdir, readFile, rm, rmdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import process from "node:process";
import { Perm } from "../../src/protocol/bodies/topic_config.ts";
import type { ApacheVersion } from "../harness/processes/apache.ts";
import type { Child } from "../harness/processes/child.ts";
import { catalogKeys } from "../harness/closed_broker.ts";
import { Driver, type Held } from "./driver.ts";
import {
  BROKER,
  CLUSTER,
  GROUP,
  LEFT_OUT,
  type Side,
  type Step,
  STEPS,
  STEPS_497,
  TOPIC,
} from "./mqadmin_steps.ts";
import {
  type Make,
  newBrokerSite,
  startBroker,
  startNameServer,
  Workspace,
} from "../harness/processes/servers.ts";
import { ALL_VERSIONS, interopTest, lazily } from "./suite.ts";

const isLong = process.env.RMQ_LONG === "1";

/** Topics of Apache's for what `rmq` does not build; the group of the tool itself, which a broker knows for a moment. */
const IGNORED = /RMQ_SYS_ROCKSDB_TRANS_|TOOLS_CONSUMER/;

/** Keys that `rmq` does not show: one holds secrets, one has no value unless it is set. */
const HIDDEN_KEYS = ["metricsGrpcExporterHeader", "inSyncReplicas"];

/** The tool's output for Apache or rmq, by step. */
interface Session {
  readonly side: Side;
  readonly printed: Map<Step, string>;
  readonly files: Map<Step, unknown>;
}

/** What the tool of one release printed. */
interface Comparison {
  readonly help: string;
  readonly rmq: Session;
  readonly apache: Session | undefined;
}

interface World {
  readonly workspace: Workspace;
  readonly comparisons: ReadonlyMap<ApacheVersion, Comparison>;
}

const STEPS_OF: Readonly<Record<ApacheVersion, readonly Step[]>> = {
  "5.5.0": STEPS,
  "5.4.0": STEPS,
  "4.9.7": STEPS_497,
};

/** A name server, a broker, messages and clients that stay. */
interface Cluster {
  readonly side: Side;
  readonly broker: Child;
  readonly nameServer: Child;
  readonly held: Held;
}

async function startCluster(make: Make, driver: Driver, workspace: Workspace): Promise<Cluster> {
  const nameServer = await startNameServer(make, workspace);
  const namesrv = nameServer.address;
  const properties = make === "rmq" && driver.version === "5.5.0" ? catalogKeys(BROKER) : {};
  const site = await newBrokerSite(workspace, { name: BROKER, cluster: CLUSTER, namesrv, properties });
  const broker = await startBroker(make, site, workspace);
  const common = { namesrv, topic: TOPIC, group: GROUP };
  await driver.mustRun("AwaitQueues", { ...common, topic: BROKER, count: 1 });
  await driver.admin("updateTopic", "-t", TOPIC, "-c", CLUSTER, "-r", "2", "-w", "2", "-n", namesrv);
  await driver.admin("updateSubGroup", "-g", GROUP, "-c", CLUSTER, "-n", namesrv);
  const sent = await driver.mustRun("SendMany", { ...common, prefix: "k", count: 10 });
  const held = driver.hold("HoldClients", common);
  await held.printed("RECV");
  // The retry topic is the last to get a consumer offset.
  const settled = new RegExp(`%RETRY%${GROUP}[^]*Diff Total: 0`);
  await driver.adminUntil(settled, "consumerProgress", "-g", GROUP, "-n", namesrv);
  await driver.adminUntil(/ JAVA /, "producerConnection", "-g", `p_${TOPIC}`, "-t", TOPIC, "-n", namesrv);
  const [{ msgId, offsetMsgId }] = sent.all("SENT");
  const directory = await filesFor(workspace);
  const side = { make, namesrv, broker: site.address, msgId, offsetMsgId, directory };
  return { side, broker, nameServer: nameServer.child, held };
}

async function filesFor(workspace: Workspace): Promise<string> {
  const directory = await workspace.directory("files");
  await mkdir(directory, { recursive: true });
  const topic = {
    topicName: "Listed",
    readQueueNums: 3,
    writeQueueNums: 3,
    perm: Perm.READ | Perm.WRITE,
    attributes: {},
  };
  await writeFile(join(directory, "topics.json"), JSON.stringify([topic]));
  const group = { groupName: "ListedGroup", retryMaxTimes: 3 };
  await writeFile(join(directory, "groups.json"), JSON.stringify([group]));
  return directory;
}

async function startWorld(): Promise<World> {
  const workspace = await Workspace.create();
  const comparisons = new Map<ApacheVersion, Comparison>();
  const add = async (version: ApacheVersion) =>
    void comparisons.set(version, await compare(version, workspace));
  // Three Apache clusters at once need too much memory.
  if (isLong) { for (const version of ALL_VERSIONS) await add(version); }
  else await Promise.all(ALL_VERSIONS.map(add));
  return { workspace, comparisons };
}

async function compare(version: ApacheVersion, workspace: Workspace): Promise<Comparison> {
  const driver = await Driver.start(version, workspace);
  const hasPeer = version === "5.5.0" || isLong;
  const makes: Make[] = hasPeer ? ["rmq", `apache-${version}`] : ["rmq"];
  const clusters = await Promise.all(makes.map((make) => startCluster(make, driver, workspace)));
  const sessions = clusters.map(({ side }): Session => ({ side, printed: new Map(), files: new Map() }));
  for (const step of STEPS_OF[version]) {
    for (const session of sessions) await take(step, session, driver);
  }
  const help = await driver.admin();
  await release(clusters);
  await Promise.all([driver, ...clusters.map(({ broker }) => broker)].map((process) => process.stop()));
  await Promise.all(clusters.map(({ nameServer }) => nameServer.stop()));
  return { help, rmq: sessions[0], apache: sessions[1] };
}

async function release(clusters: readonly Cluster[]): Promise<void> {
  for (const { held } of clusters) held.release();
  await Promise.all(clusters.map(({ held }) => held.result));
}

async function take(step: Step, { side, printed, files }: Session, driver: Driver): Promise<void> {
  const output = await driver.admin(...step.words(side), "-n", side.namesrv);
  printed.set(step, output);
  if (process.env.MQADMIN_PRINT === "1") console.log(`### ${side.make} ${nameOf(step)}\n${output}`);
  if (!step.leaves) return;
  const text = await readFile(join(side.directory, step.leaves), "utf8").catch(() => "{}");
  files.set(step, parseLoosely(text));
}

/** Java leaves numeric keys without quotes. */
function parseLoosely(text: string): unknown {
  return JSON.parse(text.replace(/([{,]\s*)(\d+):/g, '$1"$2":'));
}

/** The words of a step without what differs from run to run. */
function nameOf(step: Step): string {
  const placeholders = {
    msgId: "ID",
    offsetMsgId: "ID",
    broker: "BROKER",
    namesrv: "NAMESRV",
    directory: "DIR",
  };
  return step.words({ make: "rmq", ...placeholders }).join(" ");
}

/** What is compared: lines without addresses, ids, times, stack frames and blanks, sorted. */
function linesOf(step: Step, { side, printed }: Session): string[] {
  const text = printed.get(step)!.replaceAll(side.broker, "BROKER").replaceAll(side.namesrv, "NAMESRV")
    .replaceAll(side.directory, "DIR")
    .replace(/\S+\/driver-[^/]+\//g, "TOOL/")
    .replace(/\{\s+\}/g, "{}")
    .replaceAll("MessageTrack [", "\nMessageTrack [")
    .replace(/127\.0\.0\.1:\d+/g, "CLIENT")
    .replace(/\b[0-9A-F]{16,}\b/g, "ID")
    .replace(step.agreement === "values" ? /\d{6,}/g : /\d+(\.\d+)?(E-?\d+)?/g, "N");
  const lines = text.split("\n").map((line) => line.replace(/\s+/g, " ").trim())
    .filter((line) => line !== "" && !/^at \S+\(|^\.\.\. \S+ more$/.test(line) && !IGNORED.test(line))
    .filter((line) => step.lines?.test(line) ?? true)
    .sort();
  return step.agreement === "kinds" ? [...new Set(lines)] : lines;
}

/** The keys of lines `key = value` and `key : value`. */
function keysOf(text: string): string[] {
  return text.split("\n").map((line) => /^(?:\S+:\d+ +)?(\S+?)\s*[=:] /.exec(line)?.[1] ?? "")
    .filter((key) => key !== "" && !key.startsWith("commitLogDiskRatio_"));
}

function pathsOf(value: unknown, path = ""): string[] {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return [path];
  return Object.entries(value).flatMap(([key, inner]) => pathsOf(inner, `${path}/${key}`));
}

function check(step: Step, rmq: Session, apache: Session | undefined): void {
  const said = rmq.printed.get(step)!;
  if (step.agreement === "refused") return assertRefused(said);
  if (!step.fails) assert.doesNotMatch(said, /Exception/);
  else assert.match(said, /Exception/);
  assert.ok(said.trim() !== "" || step.agreement !== "outcome");
  if (apache === undefined) return;
  if (step.agreement === "outcome") {
    return assert.equal(
      /Exception/.test(apache.printed.get(step)!),
      step.fails ?? false,
      apache.printed.get(step),
    );
  }
  if (step.agreement === "better") return assert.match(apache.printed.get(step)!, /Exception/);
  if (step.agreement === "keys") {
    const shown = new Set([...keysOf(said), ...HIDDEN_KEYS]);
    const wanted = keysOf(apache.printed.get(step)!);
    assert.ok(wanted.length > 20, apache.printed.get(step));
    return assert.deepEqual(wanted.filter((key) => !shown.has(key)), []);
  }
  const lines = linesOf(step, rmq);
  assert.deepEqual(lines, linesOf(step, apache));
  if (!step.leaves) return;
  const paths = new Set(pathsOf(rmq.files.get(step)));
  const wanted = pathsOf(apache.files.get(step));
  assert.ok(wanted.length > 10, `${step.leaves} has ${wanted.length} values`);
  assert.deepEqual(wanted.filter((path) => !paths.has(path)), []);
}

function assertRefused(said: string): void {
  assert.match(said, /CODE: 3 +DESC: .*(not support|does not)/);
  assert.doesNotMatch(said, /NullPointer|ClassCast|JSONException|NumberFormat/);
}

const world = lazily(startWorld);

const CLAIMS = {
  text: "prints what it prints of Apache",
  values: "prints what it prints of Apache, with the same numbers",
  kinds: "prints the kinds of lines that it prints of Apache",
  keys: "prints every key that it prints of Apache",
  outcome: "succeeds or fails as with Apache",
  refused: "is refused with a sentence",
  better: "is answered, where it throws at Apache",
};

const NEEDS = { needs: ALL_VERSIONS, isLong: true };

for (const version of ALL_VERSIONS) {
  const steps = STEPS_OF[version];
  for (const step of steps) {
    interopTest(`mqadmin ${version} ${nameOf(step)}: ${CLAIMS[step.agreement]}`, NEEDS, async () => {
      const { comparisons } = await world.get();
      const { rmq, apache } = comparisons.get(version)!;
      check(step, rmq, apache);
    });
  }

  interopTest(`every sub-command of mqadmin ${version} is tried, or there is a reason`, NEEDS, async () => {
    const { help } = (await world.get()).comparisons.get(version)!;
    const all = [...help.matchAll(/^ {3}(\w+) +\S/gm)].map(([, name]) => name);
    assert.ok(all.length >= 50, help);
    const known = new Set([...steps.map((step) => nameOf(step).split(" ")[0]), ...Object.keys(LEFT_OUT)]);
    assert.deepEqual(all.filter((name) => !known.has(name)), []);
  });
}

world.teardown(async (started) => {
  await started.workspace.remove();
  const sessions = [...started.comparisons.values()].flatMap(({ rmq, apache }) =>
    apache ? [rmq, apache] : [rmq]
  );
  await removeBodies(sessions.flatMap(({ printed }) => [...printed.values()]));
});

/** The tool leaves the bodies of messages that it shows in a directory for all. */
async function removeBodies(outputs: readonly string[]): Promise<void> {
  const paths = outputs.flatMap((text) => [...text.matchAll(/^Message Body Path: +(\S+)$/gm)]).map((
    [, path],
  ) => path);
  for (const path of paths) await rm(path, { force: true });
  for (const path of paths.slice(0, 1)) {
    await rmdir(dirname(path)).catch(() => {}); // others' files keep it
    await rmdir(dirname(dirname(path))).catch(() => {});
  }
}
