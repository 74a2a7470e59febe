// SPDX-License-Identifier: Apache-2.0
/** Reads the members' tables and topics into the history. */
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { adminPeer } from "../../../../src/requests/ask.ts";
import { brokerConfig } from "../../../../src/requests/brokers.ts";
import { groupConfigs } from "../../../../src/requests/groups.ts";
import { maxOffset } from "../../../../src/requests/offsets.ts";
import { parseSettings } from "../../../../src/requests/settings_text.ts";
import { topicConfigs } from "../../../../src/requests/topics.ts";
import { listAcls, listUsers } from "../../../../src/admin/users.ts";
import { messagesOf, withPlainBody } from "../../../../src/requests/received_message.ts";
import { ResponseCode } from "../../../../src/protocol/response_code.ts";
import { pullCommand } from "../../../harness/requests.ts";
import { SETTINGS } from "./administrator.ts";
import type { Rows } from "./history.ts";
import { idOf, type Member, type Stage } from "./stage.ts";
import { QUEUE_COUNT } from "./streams.ts";

const TIMEOUT_MS = 10_000;
/** Tables that clients change are copied in the background, so members may differ for a moment. */
const COMPARISON_COUNT = 30;
const COMPARISON_PAUSE_MS = 500;

const textOf = (value: object) =>
  JSON.stringify(value, (_key, item) => item instanceof Map ? [...item].sort() : item);

export async function readTables(stage: Stage): Promise<void> {
  for (let count = 1;; count++) {
    const tables = await stage.site.until(
      "the members' tables",
      () => Promise.all(stage.members.map((member) => rowsOf(stage, member))),
    );
    const members = Object.fromEntries(stage.members.map(({ name }, index) => [name, tables[index]]));
    const isSteady = count === COMPARISON_COUNT || tables.every((rows) => isDeepStrictEqual(rows, tables[0]));
    if (count === 1 || isSteady) stage.history.add({ type: "tables", members, isSteady });
    if (isSteady) return;
    await setTimeout(COMPARISON_PAUSE_MS);
  }
}

async function rowsOf(stage: Stage, member: Member): Promise<Rows> {
  const broker = adminPeer(stage.site.client, stage.serverOf(member).address, TIMEOUT_MS);
  const rows: Record<string, string> = {};
  for (const [name, topic] of await topicConfigs(broker)) {
    rows[`topic ${name}`] = textOf(topic);
    rows[`topic ${name} queues`] = String(topic.writeQueueNums);
  }
  for (const [name, group] of await groupConfigs(broker)) {
    rows[`group ${name}`] = textOf(group);
    rows[`group ${name} retries`] = String(group.retryMaxTimes);
  }
  for (const { username, userStatus } of await listUsers(broker)) {
    rows[`user ${username} status`] = userStatus!;
  }
  for (const { username, rules } of await listAcls(broker)) {
    rows[`rules ${username}`] = textOf(rules);
    rows[`rules ${username} count`] = String(rules.length);
  }
  const settings = parseSettings(await brokerConfig(broker));
  for (const key of SETTINGS) rows[`setting ${key}`] = settings.get(key)!;
  return rows;
}

/** Reads a topic from its first message, which is in tiered storage, as far as the master has it now. */
export async function readLogs(stage: Stage, topic: string): Promise<void> {
  const { site, members, history } = stage;
  const master = adminPeer(site.client, (await site.master()).address, TIMEOUT_MS);
  const queueIds = Array.from({ length: QUEUE_COUNT }, (_, queueId) => queueId);
  const ends = await site.until(
    `the end of ${topic}`,
    () => Promise.all(queueIds.map((queueId) => maxOffset(master, topic, queueId))),
  );
  await Promise.all(members.map(async (member) => {
    const copies = [];
    for (const queueId of queueIds) {
      copies.push(await readQueue(stage, member, topic, queueId, ends[queueId]));
    }
    history.add({ type: "log", member: member.name, topic, copies: copies.flat() });
  }));
}

async function readQueue(stage: Stage, member: Member, topic: string, queueId: number, endOffset: number) {
  const copies: [id: number, storedMs: number][] = [];
  let offset = 0;
  await stage.expect(`${member.name} to show ${topic} ${queueId} up to ${endOffset}`, async () => {
    while (offset < endOffset) {
      const header = { queueId: String(queueId), queueOffset: String(offset), subscription: "*" };
      const request = pullCommand({ group: "TOOLS_CONSUMER", topic, header });
      const answer = await stage.site.client.request(stage.serverOf(member).address, request, TIMEOUT_MS);
      const nextOffset = Number(answer.fields?.nextBeginOffset);
      if (!(nextOffset > offset)) throw new Error(`at ${offset}: code ${answer.code} ${answer.remark}`);
      for (const message of answer.code === ResponseCode.SUCCESS ? messagesOf(answer.body!) : []) {
        if (message.queueOffset < endOffset) {
          copies.push([idOf(withPlainBody(message).body), message.storeTimestampMs]);
        }
      }
      offset = nextOffset;
    }
    return true;
  });
  return copies;
}
