// SPDX-License-Identifier: Apache-2.0
/** How soon a new master does the work that fell due while the set had none. */
import { setTimeout } from "node:timers/promises";
import { AdminApi } from "../../src/client/admin_api.ts";
import { type AdminPeer, adminPeer } from "../../src/requests/ask.ts";
import { maxOffset } from "../../src/requests/offsets.ts";
import { producerHeartbeat } from "../../src/requests/heartbeats.ts";
import { checkHandler } from "../../src/client/transactions.ts";
import { RemotingClient } from "../../src/remoting/client.ts";
import { Dispatch } from "../../src/remoting/dispatch.ts";
import {
  commitTransactions,
  deliverTimers,
  masterPeer,
  pop,
  popMessages,
  send,
  sendHalf,
} from "../system/failover/past.ts";
import type { Site } from "../system/failover/site.ts";
import { PATIENCE_MS } from "../harness/processes/child.ts";

export interface Takeover {
  readonly timerMs: number;
  readonly retryMs: number;
  readonly checkMs: number;
}

/** Longer than `transactionTimeOut`. */
const DUE_AFTER_MS = 7000;
/** The master is frozen so long before the work is due, so that it can't do it. */
const FROZEN_MS = 500;
const POLL_MS = 10;
const TIMEOUT_MS = 1000;

/** So many delivered timers, committed transactions and acknowledged messages each. */
export async function age(site: Site, count: number): Promise<void> {
  await deliverTimers(site, count);
  await commitTransactions(site, count);
  await popMessages(site, count);
}

/** Kills the master when a timer, a retry and a transaction check are due. Times count from the election. */
export async function takeOver(site: Site, name: string): Promise<Takeover> {
  const master = await site.inSync();
  const [timers, retries, halves] = ["timers", "retries", "halves"].map((kind) => `${name}-${kind}`);
  for (const topic of [timers, retries, halves]) {
    await new AdminApi(master.address, site.client).createTopic(topic, 1);
  }
  const former = await masterPeer(site);
  await sendHalf(former, halves, halves);
  await send(former, { topic: retries });
  const dueMs = Math.ceil((Date.now() + DUE_AFTER_MS) / 1000) * 1000;
  await send(former, { topic: timers, properties: { TIMER_DELIVER_MS: String(dueMs) } });
  await site.until(
    "the first delivery",
    async () => (await pop(former, retries, dueMs - Date.now())).length > 0,
  );
  await setTimeout(dueMs - FROZEN_MS - Date.now());
  master.freeze();
  await setTimeout(dueMs - Date.now());
  await master.kill();

  let address = master.address;
  let electedMs = 0;
  await poll(async () => {
    const { masterAddress, election } = (await site.state())!;
    [address, electedMs] = [masterAddress ?? master.address, election!.timeMs];
    return address !== master.address;
  });
  const successor = adminPeer(site.client, address, TIMEOUT_MS);
  const [timerMs, retryMs, checkMs] = (await Promise.all([
    poll(async () => await maxOffset(successor, timers, 0) > 0),
    poll(async () => (await pop(successor, retries, PATIENCE_MS)).length > 0),
    firstCheck(successor, halves),
  ])).map((ms) => ms - electedMs);
  await site.heal();
  return { timerMs, retryMs, checkMs };
}

/** A producer that is there at once. Stock clients first have to learn the new route. */
async function firstCheck({ address }: AdminPeer, group: string): Promise<number> {
  let isChecked = false;
  const handler = checkHandler(() => (isChecked = true, "COMMIT"), console.error);
  const client = new RemotingClient({ dispatch: new Dispatch(new Map([handler])) });
  try {
    return await poll(async () => {
      if (!isChecked) await client.request(address, producerHeartbeat(group, group), TIMEOUT_MS);
      return isChecked;
    });
  } finally {
    client.close();
  }
}

/** Returns the time at which the condition was first met. */
async function poll(isMet: () => Promise<boolean>): Promise<number> {
  const endMs = Date.now() + PATIENCE_MS;
  while (!await isMet().catch(() => false)) {
    if (Date.now() > endMs) throw new Error(`waited in vain for ${isMet}`);
    await setTimeout(POLL_MS);
  }
  return Date.now();
}
