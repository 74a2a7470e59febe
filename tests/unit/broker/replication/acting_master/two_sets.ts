// SPDX-License-Identifier: Apache-2.0
/** Two masters, and a slave that can act for one of them, over real sockets. */
import { cpSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { messagesOf } from "../../../../../src/requests/received_message.ts";
import { Producer, type ProducerOptions } from "../../../../../src/client/producer.ts";
import { Property } from "../../../../../src/protocol/message/properties.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../../../harness/broker_set.ts";
import { eventually } from "../../../../harness/until.ts";

/** Allows for a busy machine. */
export const TIMEOUT_MS = 300_000;
export const QUEUE_COUNT = 2;

const ACTING = [
  "enableSlaveActingMaster=true",
  "enableRemoteEscape=true",
  "brokerHeartbeatInterval=100",
  "brokerNotActiveTimeoutMillis=1000",
  "syncBrokerMemberGroupPeriod=100",
  // Every level but the first leaves enough time to stop a master.
  "messageDelayLevel=1s 5s 5s 6s",
  "timerPrecisionMs=100",
];

/** Settings for early transaction checks. */
export const ASKING_SOON = ["transactionTimeOut=300", "transactionCheckInterval=300"];
/** Properties of a half message that may be checked after a second. */
export const HALF = { TRAN_MSG: "true", PGROUP: "transactions", CHECK_IMMUNITY_TIME_IN_SECONDS: "1" };

export interface TwoSets {
  set: BrokerSet;
  master: Member;
  slave: Member;
  /** The master of the other set. */
  other: Member;
}

/** Wraps a test with two fresh replica sets. */
export function withTwoSets(run: (sets: TwoSets) => Promise<void>, ...pairs: string[]): () => Promise<void> {
  return async () => {
    const set = await newBrokerSet(...ACTING, ...pairs);
    try {
      const { master, slave } = set;
      const other = await set.member("other", "brokerName=broker-b");
      // This master never checks transactions, so every check comes from another broker.
      await master.start({}, "transactionCheckInterval=3600000");
      for (const member of [slave, other]) await member.start();
      for (const member of [master, other]) await member.admin.createTopic("T", QUEUE_COUNT);
      await run({ set, master, slave, other });
    } finally {
      await set.stop();
    }
  };
}

/** Resolves when the slave has its master's log and progress. */
export async function followed(set: BrokerSet, isSo = () => Promise.resolve(true)): Promise<void> {
  let rounds = 0;
  await eventually(async () => {
    // A message for an unknown topic triggers a metadata copy, which applies once the log has caught up.
    const topic = `New_${performance.now()}`.replace(".", "_");
    await set.send(set.master, topic);
    await set.caughtUp();
    await eventually(async () => (await set.slave.api.topics()).topics.has(topic));
    return ++rounds > 1 && await isSo();
  });
}

/** Stops the master once its slave has caught up. @returns the end of the log */
export async function stopMaster({ master, slave, caughtUp }: BrokerSet): Promise<number> {
  await caughtUp();
  const end = await slave.logEnd();
  await master.stop();
  return end;
}

/** Resolves when the master is back and its slave has stopped acting. */
export async function returnMaster(set: BrokerSet): Promise<void> {
  await set.master.start();
  await eventually(async () => !await isActing(set));
}

/** A transactional producer known to both masters. */
export async function newProducer(set: BrokerSet, decide: ProducerOptions["decide"]): Promise<Producer> {
  const producer = new Producer({ nameServers: set.nameServer.address, group: HALF.PGROUP, decide });
  for (let i = 0; i < 2 * QUEUE_COUNT; i++) await producer.send({ topic: "T", body: "plain" });
  return producer;
}

export async function bodiesAt(set: BrokerSet, member: Member, topic = "T"): Promise<string[]> {
  const bodies: string[] = [];
  for (let queueId = 0; queueId < QUEUE_COUNT; queueId++) {
    for (let offset = 0;;) {
      const answer = await set.pull(member, "g", topic, offset, queueId);
      if (answer.code !== ResponseCode.SUCCESS) break;
      const messages = messagesOf(answer.body!);
      bodies.push(...messages.map(({ body }) => new TextDecoder().decode(body)));
      offset += messages.length;
    }
  }
  return bodies.sort();
}

export async function isActive(member: Member): Promise<boolean> {
  return (await member.api.runtimeInfo()).get("brokerActive") === "true";
}

export function isActing({ slave }: BrokerSet): Promise<boolean> {
  return isActive(slave);
}

/** The bytes of all log files. */
export function logOf(member: Member): Buffer {
  const directory = join(member.store, "commitlog");
  return Buffer.concat(readdirSync(directory).sort().map((name) => readFileSync(join(directory, name))));
}

export const send = (set: BrokerSet, body: string, properties: Record<string, string> = {}, topic = "T") =>
  set.send(set.master, topic, {
    body,
    properties: { [Property.UNIQ_KEY]: body, ...properties },
    header: { bornTimestamp: String(Date.now()) },
  });

/** Simulates a kill: the disk keeps its content of this moment. */
export async function kill(set: BrokerSet, member: Member): Promise<void> {
  const kept = join(set.directory, "kept");
  cpSync(member.store, kept, { recursive: true });
  await member.stop();
  rmSync(member.store, { recursive: true });
  renameSync(kept, member.store);
}
