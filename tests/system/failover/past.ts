// SPDX-License-Identifier: Apache-2.0
/** Gives a set a past: work that is long done, and only fills its log. */
import { AdminApi } from "../../../src/client/admin_api.ts";
import { type AdminPeer, adminPeer, ask } from "../../../src/requests/ask.ts";
import { maxOffset } from "../../../src/requests/offsets.ts";
import { PopApi, type Popped } from "../../../src/requests/pop_api.ts";
import { endRequest } from "../../../src/client/transactions.ts";
import { sendResponse } from "../../../src/protocol/headers/send.ts";
import { parseOffsetMessageId } from "../../../src/protocol/message/message_id.ts";
import { SysFlag } from "../../../src/protocol/message/sys_flag.ts";
import { type Sending, sendRequest } from "../../harness/requests.ts";
import { SET, type Site } from "./site.ts";

const TOPIC = "Past";
const WINDOW = 500;
const POP_COUNT = 32;
const TIMEOUT_MS = 30_000;

export async function masterPeer(site: Site): Promise<AdminPeer> {
  return adminPeer(site.client, (await site.master()).address, TIMEOUT_MS);
}

export async function send(broker: AdminPeer, sending: Sending) {
  const { code, fields, body } = sendRequest(sending);
  return sendResponse.decode((await ask(broker, code, fields, body!)).fields);
}

export function sendHalf(broker: AdminPeer, topic: string, producerGroup: string) {
  const header = { producerGroup, sysFlag: String(SysFlag.TRANSACTION_PREPARED) };
  return send(broker, { topic, header, properties: { TRAN_MSG: "true", PGROUP: producerGroup } });
}

/** Pops what is visible now. The group is named after the topic. */
export function pop(broker: AdminPeer, topic: string, invisibleMs: number): Promise<Popped[]> {
  return new PopApi(topic, topic).pop(broker, {
    brokerName: SET.brokerName,
    subscription: { expressionType: "TAG", subString: "*" },
    from: "first",
    maxCount: POP_COUNT,
    invisibleMs,
    waitMs: 0,
    nowMs: Date.now(),
  });
}

/** Sends so many timed messages, and waits until they are delivered. */
export function deliverTimers(site: Site, count: number): Promise<void> {
  return fill(site, count, (broker) => send(broker, { topic: TOPIC, properties: { TIMER_DELAY_SEC: "2" } }));
}

export function commitTransactions(site: Site, count: number): Promise<void> {
  return fill(site, count, async (broker) => {
    const { msgId, queueOffset } = await sendHalf(broker, TOPIC, TOPIC);
    const { code, fields } = endRequest("COMMIT", {
      topic: TOPIC,
      producerGroup: TOPIC,
      tranStateTableOffset: queueOffset,
      commitLogOffset: parseOffsetMessageId(msgId)!.physicalOffset,
      fromTransactionCheck: false,
      msgId,
      transactionId: msgId,
    });
    await ask(broker, code, fields);
  });
}

/** Pops and acknowledges so many of the messages that the functions above have left. */
export function popMessages(site: Site, count: number): Promise<void> {
  return repeat(site, Math.ceil(count / POP_COUNT), async (broker) => {
    const receipts = (await pop(broker, TOPIC, TIMEOUT_MS)).map(({ receipt }) => receipt);
    if (receipts.length === 0) throw new Error("nothing was popped");
    await new PopApi(TOPIC, TOPIC).ackBatch(broker, receipts);
  });
}

type Step = (broker: AdminPeer) => Promise<unknown>;

/** Each step brings one message into the topic, at once or later. */
async function fill(site: Site, count: number, step: Step): Promise<void> {
  await repeat(site, 1, ({ address }) => new AdminApi(address, site.client).createTopic(TOPIC, 1));
  const storedCount = async () => maxOffset(await masterPeer(site), TOPIC, 0);
  const endOffset = await site.until("the topic's end", storedCount) + count;
  await repeat(site, count, step);
  await site.until(`${count} more messages`, async () => await storedCount() >= endOffset);
}

async function repeat(site: Site, count: number, step: Step): Promise<void> {
  for (let left = count; left > 0;) {
    left -= await site.until("the past to grow", async () => {
      const broker = await masterPeer(site);
      const results = await Promise.allSettled(
        Array.from({ length: Math.min(left, WINDOW) }, () => step(broker)),
      );
      const failures = results.filter((result) => result.status === "rejected");
      if (failures.length === results.length) throw failures[0].reason;
      return results.length - failures.length;
    });
  }
}
