// SPDX-License-Identifier: Apache-2.0
/**
 * Senders and readers that use every broker of a set all the time, whatever the routes say: a deposed master is
 * never short of clients. All messages go to one queue, whose offsets therefore order them.
 */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { NameServerApi } from "../../../src/requests/name_server_api.ts";
import { RequestCode } from "../../../src/protocol/request_code.ts";
import { ResponseCode } from "../../../src/protocol/response_code.ts";
import type { RemotingClient } from "../../../src/remoting/client.ts";
import { bodyOf, pullCommand, recordsIn, sendRequest } from "../../harness/requests.ts";
import type { Server } from "./server.ts";
import { SET, type Site, TOPIC } from "./site.ts";

/** As in Java producers. */
const SEND_TIMEOUT_MS = 3000;

interface Sighting {
  readonly queueOffset: number;
  readonly serial: number;
}

export interface Verdict {
  readonly acknowledged: number;
  /** Acknowledged, but missing from a broker in the end. */
  readonly lost: number;
  /** Acknowledged with an offset below that of a message acknowledged before it was sent: a second master. */
  readonly outOfTurn: number;
  /** Offsets at which a reader saw another message than the final one. */
  readonly revoked: number;
}

export class Load {
  readonly #site: Site;
  readonly #retryMs: number;
  readonly #acknowledged: Sighting[] = [];
  readonly #read: Sighting[] = [];
  readonly #attempts = new Map<Server, number>();
  readonly #served = new Map<Server, number>();
  /** When a broker that a name server listed as master acknowledged a message. */
  readonly #servedMs: number[] = [];
  readonly #routed = new Map<Server, string | undefined>();
  readonly #loops: Promise<void>[];
  #serial = 0;
  #highestOffset = -1;
  #outOfTurn = 0;
  #isPaused = false;
  #isStopped = false;

  /** Each sender waits `pauseMs` after an acknowledgement. `retryMs` also paces the polls of routes and queues. */
  constructor(site: Site, { senders = 2, pauseMs = 5, retryMs = 25 } = {}) {
    this.#site = site;
    this.#retryMs = retryMs;
    this.#loops = [
      ...site.nameServers.map((server) => this.#loop((client) => this.#pollRoute(client, server))),
      ...site.brokers.flatMap((broker) => {
        const reader = { offset: 0 };
        return [
          this.#loop((client) => this.#pull(client, broker, reader, this.#read).then(() => 4 * retryMs)),
          ...Array.from(
            { length: senders },
            () => this.#loop((client) => this.#send(client, broker, pauseMs)),
          ),
        ];
      }),
    ];
  }

  /** Waits for more acknowledgements from `master`, or from any broker, while the routes show it as master. */
  served(master?: Server): Promise<void> {
    const count = () => master === undefined ? this.#servedMs.length : this.#served.get(master) ?? 0;
    return this.#more(`acknowledgements from ${master?.name ?? "any broker"}`, count, 20);
  }

  /** Waits until `broker` has answered more sends, with any code, or has let them time out. */
  answered(broker: Server, more = 4): Promise<void> {
    return this.#more(`answers from ${broker.name}`, () => this.#attempts.get(broker) ?? 0, more);
  }

  /** The longest time since `startMs` in which no master in the routes acknowledged a message. */
  longestGapMs(startMs: number): number {
    const times = [startMs, ...this.#servedMs.filter((ms) => ms > startMs)];
    return times.reduce((longest, ms, index) => Math.max(longest, (times[index + 1] ?? ms) - ms), 0);
  }

  /** Runs `step` while no send is under way. */
  async pausedFor(step: () => Promise<void>): Promise<void> {
    this.#isPaused = true;
    const endedCount = () => this.#attempts.values().reduce((sum, count) => sum + count, 0);
    await this.#site.until("the sends under way", () => endedCount() === this.#serial);
    await step();
    this.#isPaused = false;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }

  /** Stops, and compares what clients were told with the queue of each of `brokers`, which must be in sync. */
  async verdict(brokers: readonly Server[] = this.#site.brokers): Promise<Verdict> {
    await this.served();
    await this.stop();
    const endOffset = this.#acknowledged.at(-1)!.queueOffset;
    const queues: Map<number, number>[] = [];
    for (const broker of brokers) {
      const reader = { offset: 0 };
      const messages: Sighting[] = [];
      await this.#site.until(`${broker.name} to show offset ${endOffset}`, async () => {
        await this.#pull(this.#site.client, broker, reader, messages);
        return reader.offset > endOffset;
      });
      queues.push(new Map(messages.map(({ queueOffset, serial }) => [queueOffset, serial])));
    }
    const differs = ({ queueOffset, serial }: Sighting) =>
      queues.some((queue) => queue.get(queueOffset) !== serial);
    // A slave may not yet show the last few messages.
    const isSettled = ({ queueOffset }: Sighting) => queueOffset <= endOffset;
    const isLost = (one: Sighting) =>
      isSettled(one) ? differs(one) : queues.every((queue) => queue.get(one.queueOffset) !== one.serial);
    return {
      acknowledged: this.#acknowledged.length,
      lost: this.#acknowledged.filter(isLost).length,
      outOfTurn: this.#outOfTurn,
      revoked: this.#read.filter(isSettled).filter(differs).length,
    };
  }

  async #more(what: string, count: () => number, more: number): Promise<void> {
    const target = count() + more;
    await this.#site.until(what, () => count() >= target);
  }

  /** `step` returns how long to wait before the next one. Each loop has its own connection. */
  async #loop(step: (client: RemotingClient) => Promise<number>): Promise<void> {
    const client = this.#site.newClient();
    while (!this.#isStopped && !this.#site.isClosed) {
      const waitMs = await step(client).catch(() => this.#retryMs);
      if (waitMs > 0) await setTimeout(waitMs);
    }
    client.close();
  }

  async #pollRoute(client: RemotingClient, server: Server): Promise<number> {
    const group = await NameServerApi.at(client, server.address, 1000).memberGroup(
      SET.clusterName,
      SET.brokerName,
    )
      .catch(() => undefined);
    this.#routed.set(server, group?.brokerAddrs.get(0));
    return 2 * this.#retryMs;
  }

  async #send(client: RemotingClient, broker: Server, pauseMs: number): Promise<number> {
    if (this.#isPaused) return this.#retryMs;
    const serial = this.#serial++;
    const highestBefore = this.#highestOffset;
    const { code, fields, body } = sendRequest({
      topic: TOPIC,
      body: String(serial),
      properties: { WAIT: "true" },
    });
    const answer = await client.request(broker.address, { code, fields, body: body! }, SEND_TIMEOUT_MS)
      .finally(() => this.#attempts.set(broker, (this.#attempts.get(broker) ?? 0) + 1));
    if (answer.code !== ResponseCode.SUCCESS) return this.#retryMs;
    const queueOffset = Number(answer.fields!.queueOffset);
    if (queueOffset <= highestBefore) this.#outOfTurn++;
    this.#highestOffset = Math.max(this.#highestOffset, queueOffset);
    this.#acknowledged.push({ queueOffset, serial });
    if (![...this.#routed.values()].includes(broker.address)) return pauseMs;
    this.#servedMs.push(performance.now());
    this.#served.set(broker, (this.#served.get(broker) ?? 0) + 1);
    return pauseMs;
  }

  /** Reads to the end of the broker's queue. */
  async #pull(
    client: RemotingClient,
    broker: Server,
    reader: { offset: number },
    into: Sighting[],
  ): Promise<void> {
    for (let isFull = true; isFull;) {
      const header = { queueOffset: String(reader.offset), maxMsgNums: "32", subscription: "*" };
      const request = pullCommand({
        group: "TOOLS_CONSUMER",
        topic: TOPIC,
        header,
        code: RequestCode.PULL_MESSAGE,
      });
      const { code, body } = await client.request(broker.address, request, SEND_TIMEOUT_MS);
      if (code !== ResponseCode.SUCCESS) return;
      const records = recordsIn({ code, body: body ?? undefined });
      for (const record of records) {
        into.push({ queueOffset: record.queueOffset, serial: Number(bodyOf(record)) });
      }
      reader.offset = records.at(-1)!.queueOffset + 1;
      isFull = records.length >= 8;
    }
  }
}

/** @throws AssertionError unless the set kept its promises */
export function assertSafe({ lost, outOfTurn, revoked }: Verdict): void {
  assert.deepEqual({ lost, outOfTurn, revoked }, { lost: 0, outOfTurn: 0, revoked: 0 });
}
