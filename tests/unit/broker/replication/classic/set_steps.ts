// SPDX-License-Identifier: Apache-2.0
/** Steps shared by the tests of a real master and slave. */
import assert from "node:assert/strict";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { messagesOf } from "../../../../../src/requests/received_message.ts";
import { Producer } from "../../../../../src/client/producer.ts";
import { type BrokerSet, type Member, newBrokerSet } from "../../../../harness/broker_set.ts";
import { ResponseCode } from "../../../../../src/protocol/response_code.ts";
import { eventually } from "../../../../harness/until.ts";

/** Allows for a busy machine. */
export const TIMEOUT_MS = 300_000;

export async function withSet(run: (set: BrokerSet) => Promise<void>, ...pairs: string[]): Promise<void> {
  const set = await newBrokerSet(...pairs);
  try {
    await run(set);
  } finally {
    await set.stop();
  }
}

export async function send(set: BrokerSet, topic: string, ...bodies: string[]): Promise<void> {
  const producer = new Producer({ nameServers: set.nameServer.address, group: "p" });
  for (const body of bodies) {
    const { status } = await producer.send({ topic, body, queueId: 0 });
    assert.equal(status, "SEND_OK");
  }
  producer.stop();
}

/** Master and slave, both with three messages in T/0. */
export async function startWithMessages(set: BrokerSet): Promise<void> {
  await set.master.start();
  await send(set, "T", "a", "b", "c");
  await set.slave.start();
  await set.caughtUp();
}

/** Runs `work` on the master and rolls its disk back, like a power failure before a sync. */
export async function lostAgain(set: BrokerSet, work: () => Promise<void>): Promise<void> {
  const { master } = set;
  const kept = join(set.directory, "kept");
  await master.stop();
  cpSync(master.store, kept, { recursive: true });
  await master.start();
  await work();
  await master.stop();
  rmSync(master.store, { recursive: true });
  cpSync(kept, master.store, { recursive: true });
}

/** The result of a pull from T/0. */
export async function pull(set: BrokerSet, member: Member, queueOffset = 0) {
  return await set.pull(member, "g", "T", queueOffset);
}

/** All messages of T/0. */
export async function bodiesAt(set: BrokerSet, member: Member): Promise<string[]> {
  const bodies: string[] = [];
  for (;;) {
    const { code, body } = await pull(set, member, bodies.length);
    if (code !== ResponseCode.SUCCESS) return bodies;
    bodies.push(...messagesOf(body!).map((message) => new TextDecoder().decode(message.body)));
  }
}

/** Triggers a metadata copy by sending to an unknown topic. */
export async function copyTables(set: BrokerSet): Promise<void> {
  const topic = `New_${Date.now()}`;
  await send(set, topic, "new");
  await eventually(async () => (await set.slave.api.topics()).topics.has(topic));
}
