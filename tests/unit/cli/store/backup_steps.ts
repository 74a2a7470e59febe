// SPDX-License-Identifier: Apache-2.0
/** What the tests of backup and restore share. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { run } from "../../../../src/cli/run.ts";
import { updateOffsetRequest } from "../../../../src/protocol/headers/offset.ts";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import { RequestCode } from "../../../../src/protocol/request_code.ts";
import { RemotingClient } from "../../../../src/remoting/client.ts";
import { type BrokerSet, type Member, newBrokerSet, positionAt } from "../../../harness/broker_set.ts";
import { bodiesOf, draft, openStore, temporaryDirectory } from "../../../harness/store.ts";

export async function tool(...args: string[]): Promise<{ status: number; text: string }> {
  let text = "";
  const print = (more: string) => void (text += more);
  return {
    status: await run(["store", ...args], { print, complain: print, stopRequested: new Promise(() => {}) }),
    text,
  };
}

export async function facts(...args: string[]): Promise<unknown> {
  const { status, text } = await tool(...args, "--json");
  assert.equal(status, 0, text);
  return JSON.parse(text);
}

export async function fails(pattern: RegExp, ...args: string[]): Promise<void> {
  const { status, text } = await tool(...args);
  assert.match(text, pattern);
  assert.equal(status, 1);
}

export async function withSet(check: (set: BrokerSet, backups: string) => Promise<void>, ...pairs: string[]) {
  const set = await newBrokerSet(...pairs);
  try {
    mkdirSync(join(set.directory, "backups"));
    await set.master.start();
    await set.master.admin.createTopic("T", 1);
    await check(set, join(set.directory, "backups"));
  } finally {
    await set.stop();
  }
}

export async function withDirectories(
  check: (store: string, backups: string, target: string) => Promise<void>,
) {
  const directory = temporaryDirectory();
  const [store, backups, target] = ["store", "backups", "target"].map((name) => join(directory.path, name));
  mkdirSync(backups);
  await check(store, backups, target).finally(directory.remove);
}

/** Appends incompressible messages to a stopped store. */
export async function grow(path: string, count: number, given = {}, bytes = 1500): Promise<string[]> {
  const store = await openStore(path, given);
  const bodies = Array.from({ length: count }, () => randomBytes(bytes).toString("base64"));
  for (const body of bodies) store.append(draft("T", body));
  await store.close();
  return bodies;
}

export async function contentsOf(path: string, given = {}): Promise<string[]> {
  const store = await openStore(path, given);
  return await bodiesOf(store, "T").finally(() => store.close());
}

export async function messagesAt(set: BrokerSet, member: Member, topic: string): Promise<string[]> {
  const bodies: string[] = [];
  while (bodies.length < await member.admin.maxOffset(topic, 0)) {
    const { body } = await set.pull(member, "looker", topic, bodies.length);
    bodies.push(...decodeRecords([body!]).map(({ body }) => Buffer.from(body).toString()));
  }
  return bodies;
}

/** Commits the end of a topic for a group, and restarts the broker so that the offset is on the disk. */
export async function consume({ master }: BrokerSet, topic: string, consumerGroup: string): Promise<void> {
  await master.makeGroup(consumerGroup);
  const commitOffset = await master.admin.maxOffset(topic, 0);
  const fields = updateOffsetRequest.encode({ consumerGroup, topic, queueId: 0, commitOffset });
  const client = new RemotingClient();
  await client.request(master.address, { code: RequestCode.UPDATE_CONSUMER_OFFSET, fields }, 60_000);
  client.close();
  assert.equal(await positionAt(master, topic, consumerGroup), commitOffset);
  await master.stop();
  await master.start();
}
