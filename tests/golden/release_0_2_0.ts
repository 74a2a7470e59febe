// SPDX-License-Identifier: Apache-2.0
/**
 * How `release_0_2_0.tar.gz` was written: `bun tests/golden/release_0_2_0.ts EXECUTABLE ARCHIVE`. Never regenerate
 * that archive; copy this file for a later release. `tests/unit/store/release_0_2_0_test.ts` opens it.
 *
 * It holds the stores of two masters, `a` killed and `b` stopped, and the folder of a cluster with throwaway keys.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import process from "node:process";
import { eventually, until } from "../harness/until.ts";
import { Child } from "../harness/processes/child.ts";
import { PopRequests } from "../harness/pop_requests.ts";
import { freePort } from "../harness/processes/ports.ts";
import { Client, KEPT } from "../unit/mqtt/client.ts";

const KEYS = `bindAddress=127.0.0.1 brokerIP1=127.0.0.1 brokerIP2=127.0.0.1 mappedFileSizeCommitLog=8192
  maxMessageSize=4096 mappedFileSizeConsumeQueue=2000 maxHashSlotNum=100 maxIndexNum=400
  mappedFileSizeTimerLog=53248 diskSpaceWarningLevelRatio=99 cleanFileForciblyEnable=false`.split(/\s+/);

const [executable, archive] = process.argv.slice(2).map((path) => resolve(path));
const directory = mkdtempSync(join(tmpdir(), "rmq-release-"));
const children: Child[] = [];
const nameServerPort = await freePort();
const env = { HOME: directory, NAMESRV_ADDR: `127.0.0.1:${nameServerPort}` };
const rmq = (line: string) =>
  execFileSync(executable, line.split(" "), { cwd: directory, env, encoding: "utf8" });

async function start(command: string, name: string, keys: string[]): Promise<Child> {
  const file = join(directory, `${name}.properties`);
  writeFileSync(file, keys.join("\n"));
  const child = new Child(executable, [command, "-c", file], { name, env });
  children.push(child);
  await child.waitForLine(/boot success/);
  return child;
}

async function startMaster(name: string, ...keys: string[]) {
  const port = await freePort([-2, 0, 1, 2]);
  const child = await start("broker", name, [
    ...KEYS,
    `brokerName=broker-${name}`,
    `listenPort=${port}`,
    `mqttPort=${port + 2}`,
    `storePathRootDir=${join(directory, name)}`,
    ...keys,
  ]);
  const mqtt = (clientId: string, options = {}) => Client.to(`127.0.0.1:${port + 2}`).connect(clientId, options);
  return { child, mqtt, requests: new PopRequests(`127.0.0.1:${port}`, `broker-${name}`) };
}

type Master = Awaited<ReturnType<typeof startMaster>>;

/** Leaves the first messages of `audit` only in `retained/`. */
async function outliveTheLog(): Promise<void> {
  const { child, requests } = await startMaster("a", "fileReservedTime=0");
  rmq("topic create audit -q 1 --retention 365d");
  rmq("topic create filler -q 1");
  for (let index = 0; index < 6; index++) {
    await requests.send("audit", [`entry ${index}`], { KEYS: `entry-${index}` });
    await requests.send("filler", ["x".repeat(3000)]);
  }
  await eventually(async () => {
    rmq("broker clean log --yes");
    return readdirSync(join(directory, "a", "commitlog")).every((name) => Number(name) >= 16_384);
  });
  requests.close();
  await child.stop();
}

async function holdMessages({ requests }: Master) {
  await requests.send("jobs", ["acknowledged", "held", "changed", "forgotten"]);
  const jobs = await requests.popAll("jobs", "workers", 4);
  await requests.ack(jobs[0], "workers");
  await requests.changeInvisibleTime(jobs[2], "workers", 900_000);
  await requests.send("jobs", ["unread"]);
  await requests.send("steps", ["first", "second", "third"]);
  const steps = await requests.popAll("steps", "ordered", 2, { order: "true", maxMsgNums: "2" });
  await requests.ack(steps[0], "ordered");
  await requests.send("payments", ["paid"], { UNIQ_KEY: "0A".repeat(16), DEDUP_KEY: "payment-7" });
  return { ...jobs[1], properties: undefined };
}

/** Each master keeps a session, which has received one message and misses one from either master. */
async function keepSessions(a: Master, b: Master): Promise<void> {
  const subscribers = [await a.mqtt("on-a", KEPT), await b.mqtt("on-b", KEPT)];
  for (const subscriber of subscribers) await subscriber.subscribe("sensors/#");
  const member = await a.mqtt("member", KEPT);
  await member.subscribe("$share/backend/sensors/#");
  const publishers = [await a.mqtt(""), await b.mqtt("")];
  await publishers[0].publish("sensors/1", "received");
  for (const subscriber of [...subscribers, member]) {
    await subscriber.received(1);
    await subscriber.ping();
    await subscriber.disconnect();
  }
  for (const [index, name] of ["a", "b"].entries()) {
    await publishers[index].publish("sensors/1", `missed from ${name}`);
    await publishers[index].publish(`state/${name}`, `retained on ${name}`, { retain: true });
  }
  for (const publisher of publishers) {
    await publisher.subscribe("state/#");
    await until(() => publisher.messages.length === 2);
    await publisher.disconnect();
  }
}

try {
  await start("namesrv", "namesrv", [`listenPort=${nameServerPort}`, "bindAddress=127.0.0.1"]);
  await outliveTheLog();
  const [a, b] = [await startMaster("a"), await startMaster("b")];
  for (const topic of ["jobs", "steps", "sensors", "state"]) rmq(`topic create ${topic} -q 1`);
  rmq("topic create payments -q 1 --dedup-window 1h");
  rmq("group create workers --dlq-retention 30d");
  rmq("quota set --topic payments --send-messages 500");
  rmq("quota set --user alice --connections 7 --sessions 3");
  await keepSessions(a, b);
  const held = { a: await holdMessages(a), b: await holdMessages(b) };
  const writtenMs = Date.now();
  // Longer than the intervals at which a broker saves offsets and MQTT positions.
  await new Promise((resolve) => setTimeout(resolve, 12_000));
  for (const { requests } of [a, b]) requests.close();
  await a.child.kill();
  await b.child.stop();
  rmq("cluster init prod --hosts 192.0.2.1,192.0.2.2,192.0.2.3 --brokers-per-host 2");
  writeFileSync(join(directory, "facts.json"), JSON.stringify({ writtenMs, keys: KEYS, held }));
  const contents = ["a", "b", "prod", "facts.json"];
  execFileSync("tar", ["--sparse", "--owner=0", "--group=0", "-czf", archive, ...contents], { cwd: directory });
} finally {
  for (const child of children) await child.stop();
  rmSync(directory, { recursive: true });
}
