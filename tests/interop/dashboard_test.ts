// SPDX-License-Identifier: Apache-2.0
/**
 * The requests that the RocketMQ Dashboard makes of name server and broker, page by page: `rmq` answers them as Apache
 * 5.5.0 does, although it has a catalog. DASHBOARD_PRINT=1 prints all answers.
 */
import assert from "node:assert/strict";
import process from "node:process";
import type { Child } from "../harness/processes/child.ts";
import { catalogKeys, INNER } from "../harness/closed_broker.ts";
import { Driver, type Held, type Result } from "./driver.ts";
import {
  type Make,
  newBrokerSite,
  startBroker,
  startNameServer,
  Workspace,
} from "../harness/processes/servers.ts";
import { interopTest, lazily } from "./suite.ts";

const CLUSTER = "ClusterD";
const BROKER = "broker-d";
const TOPIC = "TopicD";
const GROUP = "GroupD";
const DEAD_GROUP = "DeadGroupD";
const IDLE_GROUP = "IdleGroupD";

/** Longer than 32 digits where a client has an IPv6 address. */
const ID = /[0-9A-F]{32,}/;

/** `Apache's keys are all there`: more of them do no harm. */
const KEYS = new Set(["runtime statistics", "broker configuration"]);
/** The answers of `rmq`. Apache fails these unless its store of users is configured. */
const OF_USERS = new Map([
  ["users", /"username":"inner"/],
  ["rules", /^(\[\]|null)$/],
  ["make a user", /^"made"$/],
  ["make a rule", /^"made"$/],
  ["change a user", /^"disable"$/],
  ["change a rule", /^\["Sub"\]$/],
  ["delete a rule", /^(\[\]|null)$/],
  ["delete a user", /^(\[\]|null)$/],
]);
/** One holds secrets, one has no value unless it is set; topics of a store that is not here; the catalog's marks. */
const HIDDEN = /metricsGrpcExporterHeader|inSyncReplicas|RMQ_SYS_ROCKSDB_TRANS_|^catalog(Id|Revision)"/;

interface World {
  readonly workspace: Workspace;
  readonly driver: Driver;
  readonly servers: Child[];
  readonly rmq: ReadonlyMap<string, string>;
  readonly apache: ReadonlyMap<string, string>;
}

/** A cluster with every kind of thing that a page shows. */
async function look(make: Make, driver: Driver, workspace: Workspace, servers: Child[]) {
  const nameServer = await startNameServer(make, workspace);
  const namesrv = nameServer.address;
  const properties = { traceTopicEnable: true, ...make === "rmq" && catalogKeys(BROKER) };
  const site = await newBrokerSite(workspace, { name: BROKER, cluster: CLUSTER, namesrv, properties });
  servers.push(await startBroker(make, site, workspace), nameServer.child);
  const common = { namesrv, topic: TOPIC, group: GROUP };
  await driver.mustRun("AwaitQueues", { ...common, topic: BROKER, count: 1 });
  for (const topic of [TOPIC, "DeadD"]) {
    await driver.admin("updateTopic", "-t", topic, "-c", CLUSTER, "-r", "2", "-w", "2", "-n", namesrv);
  }
  for (const group of [GROUP, DEAD_GROUP, IDLE_GROUP]) {
    await driver.admin("updateSubGroup", "-g", group, "-c", CLUSTER, "-n", namesrv);
  }
  const held: Held[] = [];
  try {
    const [{ msgId, offsetMsgId }] = (await driver.mustRun("SendMany", { ...common, prefix: "k", count: 10 }))
      .all("SENT");
    held.push(driver.hold("Traced", common));
    const dead = { namesrv, topic: "DeadD", group: DEAD_GROUP };
    const [{ msgId: deadId }] = (await driver.mustRun("GiveUp", dead)).all("DEAD");
    held.push(driver.hold("HoldClients", dead));
    for (const one of held) await one.printed("RECV");
    // The retry topic is the last to get a consumer offset.
    for (const group of [GROUP, DEAD_GROUP]) {
      const settled = new RegExp(`%RETRY%${group}[^]*Diff Total: 0`);
      await driver.adminUntil(settled, "consumerProgress", "-g", group, "-n", namesrv);
    }
    const tracedId = await tracedMessage(driver, namesrv);
    const result = await driver.mustRun("DashboardPages", {
      ...common,
      ...INNER,
      cluster: CLUSTER,
      broker: site.address,
      deadGroup: DEAD_GROUP,
      idleGroup: IDLE_GROUP,
      msgId,
      offsetMsgId,
      deadId,
      tracedId,
    });
    return answersOf(result, make, [[site.address, "BROKER"], [String(site.port), "PORT"]]);
  } finally {
    for (const one of held) one.release();
    await Promise.all(held.map((one) => one.result));
  }
}

/** The id of a message whose trace can be found: traces are written behind the messages. */
async function tracedMessage(driver: Driver, namesrv: string): Promise<string> {
  const found = await driver.adminUntil(ID, "queryMsgByKey", "-t", TOPIC, "-k", "traced-0", "-n", namesrv);
  const id = ID.exec(found)![0];
  await driver.adminUntil(/Pub/, "queryMsgTraceById", "-i", id, "-n", namesrv);
  return id;
}

function answersOf(result: Result, make: Make, places: [string, string][]): ReadonlyMap<string, string> {
  const answers = new Map<string, string>();
  for (const { name, answer } of result.all("CALL")) {
    const text = places.reduce((text, [from, to]) => text.replaceAll(from, to), answer);
    if (process.env.DASHBOARD_PRINT === "1") console.log(`### ${make} ${name}\n${text}`);
    answers.set(name, text);
  }
  return answers;
}

async function startWorld(): Promise<World> {
  const workspace = await Workspace.create();
  const driver = await Driver.start("5.5.0", workspace, { "rocketmq.client.rebalance.waitInterval": "1000" });
  const servers: Child[] = [];
  const [rmq, apache] = await Promise.all([
    look("rmq", driver, workspace, servers),
    look("apache-5.5.0", driver, workspace, servers),
  ]);
  return { workspace, driver, servers, rmq, apache };
}

/** The parts of an answer in any order, without what differs from run to run. */
function partsOf(answer: string): string[] {
  return answer.replace(/127\.0\.0\.1:\d+/g, "ADDRESS").replace(/\b[0-9A-F]{24,}\b/g, "ID")
    .replace(/@?interop-[\d-]+/g, "CLIENT").replace(/\d+\.\d+(E-?\d+)?/g, "RATE").replace(/\d{9,}|-\d+/g, "N")
    // fastjson refers to a queue that it has written before by its place.
    .split(/[{}[\]]|","|,(?=")|,(?={)/).map((part) => part.replace(/^"|"$/g, "").trim())
    .filter((part) => part !== "" && part !== "," && part !== ":" && !HIDDEN.test(part)).sort();
}

function check(name: string, { rmq, apache }: World): void {
  const said = rmq.get(name);
  const wanted = apache.get(name);
  assert.ok(said !== undefined && wanted !== undefined, `${name} was not asked`);
  if (OF_USERS.has(name)) return assert.match(said, OF_USERS.get(name)!);
  assert.doesNotMatch(wanted, /^failed (?!java.lang.IllegalStateException: no such message)/);
  const parts = partsOf(said);
  const wantedParts = partsOf(wanted);
  if (!KEYS.has(name)) return assert.deepEqual(parts, wantedParts);
  assert.ok(wantedParts.length > 20, wanted);
  assert.deepEqual(
    wantedParts.filter((key) => !parts.includes(key) && !/^commitLogDiskRatio_/.test(key)),
    [],
  );
}

const world = lazily(startWorld);

const PAGES: readonly (readonly [page: string, calls: readonly string[]])[] = [
  ["home", [
    "cluster info",
    "runtime statistics",
    "stored of a topic",
    "got by a group",
    "stored of no topic",
  ]],
  ["cluster", ["broker configuration"]],
  ["topics", [
    ...[
      "topics",
      "system topics",
      "types of topics",
      "status",
      "status of no topic",
      "route",
      "configuration",
    ],
    ...["configuration of no topic", "consumers", "progress on a topic"],
    ...["NORMAL", "FIFO", "DELAY", "TRANSACTION", "UNSPECIFIED", "MIXED"].map((type) =>
      `make a topic of ${type}`
    ),
    ...["make a topic with a bad name", "change a topic", "changed topic", "send", "send in a transaction"],
    ...["delete a topic", "route of a deleted topic"],
  ]],
  ["consumers", [
    "groups",
    ...[GROUP, IDLE_GROUP, "NoGroup"].flatMap((group) => [
      ...[`progress of ${group}`, `progress of ${group} at a broker`, `members of ${group}`],
      ...[`members of ${group} at a broker`, `configuration of ${group}`],
    ]),
    ...["running consumer", "running consumer of nobody", "make a group", "change a group"],
    ...[
      "make a group with a bad name",
      "changed group",
      "reset",
      "reset of an idle group",
      "reset of no group",
    ],
    ...["reset on no topic", "skip what has gathered", "progress after the reset", "delete a group"],
  ]],
  ["producers", ["producers", "producers of nobody"]],
  ["messages", [
    ...[
      "messages of a time",
      "messages of another time",
      "messages by key",
      "messages by no key",
      "message by id",
    ],
    ...["message by no id", "who has it", "consume it directly", "consume it by nobody"],
  ]],
  ["traces", ["trace", "trace of no message"]],
  ["dead letters", [
    ...["route of dead letters", "route of no dead letters", "dead letters", "dead letter by id"],
    "resend a dead letter",
  ]],
  ["access control", [...OF_USERS.keys()]],
];

for (const [page, calls] of PAGES) {
  for (const call of calls) {
    const claim = OF_USERS.has(call) ? "succeeds" : "as Apache answers it";
    interopTest(`Dashboard, ${page}: ${call}: ${claim}`, { needs: ["5.5.0"], isLong: true }, async () => {
      check(call, await world.get());
    });
  }
}

interopTest(
  "every call of the Dashboard's pages is looked at",
  { needs: ["5.5.0"], isLong: true },
  async () => {
    const looked = new Set(PAGES.flatMap(([, calls]) => calls));
    assert.deepEqual([...(await world.get()).apache.keys()].filter((call) => !looked.has(call)), []);
  },
);

world.teardown(async (started) => {
  await started.driver.stop();
  for (const server of started.servers) await server.stop();
  await started.workspace.remove();
});
