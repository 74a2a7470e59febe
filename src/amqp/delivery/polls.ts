// SPDX-License-Identifier: Apache-2.0
/** Finds and prepares the masters and queues that a feed polls. */
import { sleep } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { PollLoops } from "../../requests/poll_loops.ts";
import type { Master } from "../channel.ts";
import { fromAny } from "../cluster/durable.ts";
import type { Context } from "../context.ts";

const RETRY_MS = 1000;

/** A master, or one of its queues. */
export interface PollTarget {
  /** Follows a failover. */
  master: Master;
  readonly queueId: number;
  /** Every feed of a topic has the same key. */
  readonly key: string;
}

export interface PollOptions {
  readonly context: Context;
  readonly topic: string;
  /** Names the reader in the log. */
  readonly reader: string;
  readonly waitMs: number;
  queueIdsOf(master: Master): number[];
  wantedCount(target: PollTarget): number;
  /** Called before the first fetch and after each failure. @param isStart false for a target that is found later */
  prepare(target: PollTarget, isStart: boolean): Promise<void>;
  /** @returns whether it got any further */
  fetch(target: PollTarget, maxCount: number, waitMs: number): Promise<boolean>;
}

interface Running extends PollTarget {
  isPrepared: boolean;
  isFailing: boolean;
}

export class Polls {
  readonly #options: PollOptions;
  readonly #loops: PollLoops<Running>;
  readonly #targets = new Map<string, Running>();
  readonly #fetches = new Set<Promise<unknown>>();

  constructor(options: PollOptions) {
    this.#options = options;
    const { clock } = options.context;
    this.#loops = new PollLoops({
      clock,
      pause: (ms) => sleep(clock, ms),
      hasRoom: (target) => options.wantedCount(target) > 0,
      poll: (target) => this.#fetch(target, options.waitMs),
      onFailure: () => RETRY_MS,
    });
  }

  get isFetching(): boolean {
    return this.#fetches.size > 0;
  }

  /** @throws the first error if no target can be prepared */
  async start(masters: readonly Master[]): Promise<void> {
    this.#update(masters);
    await fromAny([...this.#targets.values()].map(async (target) => {
      await this.#options.prepare(target, true);
      target.isPrepared = true;
    }));
  }

  async discover(): Promise<void> {
    const { context, topic } = this.#options;
    this.#update((await context.cluster.topic(topic)).masters);
  }

  poll(): void {
    this.#loops.resume();
  }

  async refresh(): Promise<boolean> {
    const targets = [...this.#targets.values()].filter(({ isPrepared }) => isPrepared);
    const fetches = targets.map((target) => this.#fetch(target, 0).catch(() => false));
    return (await Promise.all(fetches)).includes(true);
  }

  /** Resolves once the fetches in flight have ended. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#fetches);
  }

  /** A target outlives its master's absence from the route, because it may have a position. */
  #update(masters: readonly Master[]): void {
    for (const master of masters) {
      for (const queueId of this.#options.queueIdsOf(master)) {
        const key = `${master.name} ${queueId}`;
        const target = this.#targets.get(key) ??
          { master, queueId, key, isPrepared: false, isFailing: false };
        target.master = master;
        this.#targets.set(key, target);
        this.#loops.add(target);
      }
    }
  }

  #fetch(target: Running, waitMs: number): Promise<boolean> {
    const fetching = this.#attempt(target, waitMs).finally(() => this.#fetches.delete(fetching));
    this.#fetches.add(fetching);
    return fetching;
  }

  async #attempt(target: Running, waitMs: number): Promise<boolean> {
    const { context, topic, reader, prepare, fetch, wantedCount } = this.#options;
    try {
      if (!target.isPrepared) await prepare(target, false);
      target.isPrepared = true;
      const maxCount = wantedCount(target);
      const hasAdvanced = maxCount > 0 && await fetch(target, maxCount, waitMs);
      target.isFailing = false;
      return hasAdvanced;
    } catch (error) {
      if (error instanceof ResponseError && error.code === ResponseCode.TOPIC_NOT_EXIST) {
        context.cluster.forget(topic);
      }
      const isNews = ![...this.#targets.values()].some(({ isFailing, master }) =>
        isFailing && master.name === target.master.name
      );
      if (isNews) {
        context.log(
          "warn",
          `${reader} can't read ${topic} from ${target.master.name}, retrying: ${messageOf(error)}`,
        );
      }
      target.isFailing = true;
      target.isPrepared = false;
      throw error;
    }
  }
}
