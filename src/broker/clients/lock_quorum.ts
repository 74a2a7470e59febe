// SPDX-License-Identifier: Apache-2.0
/**
 * `lockInStrictMode`: a queue lock counts only if most of `totalReplicas` brokers grant it, so the broker that
 * takes over from a master does not give the queue to a second client. [RMQ AdminBrokerProcessor.lockBatchMQ]
 */
import type { LentRequests } from "../../access/lending.ts";
import type { Clock } from "../../base/loop/clock.ts";
import { successful } from "../../requests/answer.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { decodeLockedQueues, encodeLockBatch, type LockBatch } from "../../protocol/bodies/lock_batch.ts";
import type { MessageQueue } from "../../protocol/bodies/message_queue.ts";
import { RequestCode } from "../../protocol/request_code.ts";

/** Clients wait for one second. */
const TIMEOUT_MS = 800;
const MEMBERS_FRESH_MS = 5000;

export interface LockQuorumOptions {
  clock: Clock;
  client: LentRequests;
  /** The addresses of the other brokers with this name; undefined if no name server responds. Never rejects. */
  others: () => Promise<readonly string[] | undefined>;
  settings: () => Pick<BrokerSettings, "locksNeedMajority" | "totalReplicas">;
}

export class LockQuorum {
  readonly #options: LockQuorumOptions;
  #known: readonly string[] = [];
  #lookup: Promise<void> | undefined;
  #lookedUpMs = -Infinity;

  constructor(options: LockQuorumOptions) {
    this.#options = options;
  }

  isNeededFor({ onlyThisBroker, queues }: LockBatch): boolean {
    return this.#neededVotes > 0 && !onlyThisBroker && queues.length > 0;
  }

  /** @param batch the queues that this broker has granted @returns those that a majority has granted */
  async lock(batch: LockBatch): Promise<MessageQueue[]> {
    const needed = this.#neededVotes;
    const votes = new Map(batch.queues.map((queue) => [keyOf(queue), 0]));
    const granted = () => batch.queues.filter((queue) => votes.get(keyOf(queue))! >= needed);
    const answers = await this.#askOthers(RequestCode.LOCK_BATCH_MQ, batch);
    // A member that hangs must not delay a majority.
    await new Promise<unknown>((resolve) => {
      const counted = answers.map(async (answer) => {
        for (const key of new Set(decodeLockedQueues(await answer).map(keyOf))) {
          if (votes.has(key)) votes.set(key, votes.get(key)! + 1);
        }
        if (granted().length === batch.queues.length) resolve(undefined);
      });
      void Promise.allSettled(counted).then(resolve);
    });
    return granted();
  }

  /** A member that misses this keeps the locks until they expire. */
  async unlock(batch: LockBatch): Promise<void> {
    await Promise.allSettled(await this.#askOthers(RequestCode.UNLOCK_BATCH_MQ, batch));
  }

  /** Beside this broker's own. */
  get #neededVotes(): number {
    const { locksNeedMajority, totalReplicas } = this.#options.settings();
    return locksNeedMajority ? Math.floor(totalReplicas / 2) : 0;
  }

  async #askOthers(code: number, batch: LockBatch): Promise<Promise<Uint8Array | null>[]> {
    const body = encodeLockBatch({ ...batch, onlyThisBroker: true });
    return (await this.#others()).map((address) => {
      const answer = this.#options.client.request(address, { code, body }, TIMEOUT_MS)
        .then((response) => successful(response).body);
      // It may fail before the caller looks at it.
      answer.catch(() => {});
      return answer;
    });
  }

  /** Waits for the name servers only while too few members are known. */
  async #others(): Promise<readonly string[]> {
    const { clock, others } = this.#options;
    const areTooFew = this.#known.length < this.#neededVotes;
    if (areTooFew || clock.monotonicMs() - this.#lookedUpMs >= MEMBERS_FRESH_MS) {
      this.#lookup ??= others().then((addresses) => {
        this.#known = addresses ?? this.#known;
        this.#lookedUpMs = clock.monotonicMs();
        this.#lookup = undefined;
      });
    }
    if (areTooFew) await this.#lookup;
    return this.#known;
  }
}

function keyOf({ topic, brokerName, queueId }: MessageQueue): string {
  return JSON.stringify([topic, brokerName, queueId]);
}
