// SPDX-License-Identifier: Apache-2.0
/**
 * Consumers that pull read `%RETRY%group`, and those that pop read `%RETRY%group_topic`. When a group changes from
 * one way to the other, this moves the copies that it has left behind. It goes by the group's requests, because an
 * application can change its client without any command.
 *
 * A copy is passed only once its new record is durable, so a crash can repeat it and never loses it.
 */
import { getLogger } from "@logtape/logtape";
import type { Timer } from "../../base/loop/clock.ts";
import { Slices } from "../../base/loop/slices.ts";
import type { PopRequest } from "../../protocol/headers/pop.ts";
import type { PullRequest } from "../../protocol/headers/pull.ts";
import { popRetryTopicsOf } from "../../protocol/message/copies.ts";
import { isRetryTopic, retryTopicOf } from "../../protocol/message/retry_topic.ts";
import { MessageIllegalError } from "../../store/types.ts";
import { appendDeadLetter } from "../send/send_back.ts";
import type { CopyParts } from "./parts.ts";
import { Replays } from "./replays.ts";
import { storeForPops, storeForPulls } from "./store_copy.ts";
import { copiesIn, type Copy, pass, type Unfinished, unfinishedRetries } from "./unfinished.ts";

const logger = getLogger(["rmq", "broker"]);

const PERIOD_MS = 2000;
const AFTER_ERROR_MS = 30_000;
const COPIES_PER_FLUSH = 1024;

/** The topics that a group has asked for in one period. */
interface Requests {
  readonly pulled: Set<string>;
  readonly popped: Set<string>;
}

export class Leftovers {
  readonly #parts: CopyParts;
  readonly #replays: Replays;
  #requests = new Map<string, Requests>();
  /** Set from the first request of a period until that period has been examined. */
  #timer: Timer | undefined;
  #isRunning = false;

  constructor(parts: CopyParts) {
    this.#parts = parts;
    this.#replays = new Replays(parts);
  }

  start(): void {
    this.#isRunning = true;
  }

  stop(): void {
    this.#isRunning = false;
    this.#timer?.cancel();
  }

  notePull(pull: PullRequest, connectionId: number): void {
    this.#replays.notePull(pull, connectionId);
    this.#note(pull.consumerGroup, pull.topic, "pulled");
  }

  notePop({ consumerGroup, topic }: PopRequest): void {
    this.#note(consumerGroup, topic, "popped");
  }

  #note(group: string, topic: string, way: keyof Requests): void {
    let requests = this.#requests.get(group);
    if (requests?.[way].has(topic)) return;
    const { groups, topics, clock } = this.#parts;
    if (!this.#isRunning || !groups.table.groups.has(group) || !topics.table.has(topic)) return;
    requests ??= { pulled: new Set(), popped: new Set() };
    requests[way].add(topic);
    this.#requests.set(group, requests);
    this.#timer ??= clock.after(PERIOD_MS, () => void this.#examine());
  }

  async #examine(): Promise<void> {
    const { clock, store, pop } = this.#parts;
    const slices = new Slices(clock);
    const period = this.#requests;
    this.#requests = new Map();
    let hasFailed = false;
    for (const [group, requests] of period) {
      if (!this.#isRunning || store.refusal !== undefined || !pop.cursors.isWritable) break;
      try {
        await this.#moveToPulls(group, requests);
        await this.#moveToPops(group, requests);
      } catch (error) {
        hasFailed = true;
        if (this.#isRunning) logger.warn("can't move the retries of {group} yet: {error}", { group, error });
      }
      if (slices.isOver) await slices.pause();
    }
    const isDue = this.#isRunning && this.#requests.size > 0;
    const waitMs = hasFailed ? AFTER_ERROR_MS : PERIOD_MS;
    this.#timer = isDue ? clock.after(waitMs, () => void this.#examine()) : undefined;
  }

  async #moveToPulls(group: string, { pulled, popped }: Requests): Promise<void> {
    const parts = this.#parts;
    const online = parts.clients.consumerGroup(group);
    const readsRetries = online?.subscription(retryTopicOf(group)) !== undefined;
    if (!readsRetries && !(online?.isActive && !online.isBroadcast)) return;
    for (const topic of pulled.difference(popped)) {
      const retries = unfinishedRetries(parts, group, popRetryTopicsOf(topic, group));
      if (readsRetries) {
        for (const queue of retries) {
          await this.#move(queue, ({ record }) => storeForPulls(parts, group, topic, record));
        }
      } else await this.#replay(group, topic, retries);
    }
  }

  async #replay(group: string, topic: string, retries: readonly Unfinished[]): Promise<void> {
    const replayed = await this.#replays.advance(group, topic, retries);
    if (replayed === undefined) return;
    for (const queue of replayed.retries) {
      await this.#move(queue, (copy) => {
        if (!replayed.orphans.has(copy.record.physicalOffset)) return;
        this.#giveUp(group, copy, "its group reads no retry topic, and its original can't be read again");
      });
    }
  }

  async #moveToPops(group: string, { pulled, popped }: Requests): Promise<void> {
    const parts = this.#parts;
    const retryTopic = retryTopicOf(group);
    if (popped.size === 0 || pulled.size > 0) return;
    const online = parts.clients.consumerGroup(group);
    if (online?.subscription(retryTopic) !== undefined) return;
    if (popped.has(retryTopic) || !Iterator.from(parts.pop.cursors.ofGroup(retryTopic, group)).next().done) {
      return;
    }
    for (const queue of unfinishedRetries(parts, group, [retryTopic])) {
      await this.#move(queue, (copy) => {
        const { record, origin } = copy;
        if (origin !== undefined && parts.topics.has(origin) && !isRetryTopic(origin)) {
          storeForPops(parts, group, origin, record);
        } else this.#giveUp(group, copy, "its group pops, and this broker does not have its topic");
      });
    }
  }

  async #move(queue: Unfinished, storeCopy: (copy: Copy) => void): Promise<void> {
    const { topic, group } = queue;
    const { cursors } = this.#parts.pop;
    let [count, endOffset] = [0, 0];
    const passMoved = async () => {
      await cursors.flush();
      if (this.#isRunning && endOffset > 0) pass(this.#parts, queue, endOffset);
    };
    try {
      for await (const copy of copiesIn(this.#parts, queue)) {
        if (!this.#isRunning) return;
        try {
          storeCopy(copy);
        } catch (error) {
          if (!(error instanceof MessageIllegalError)) throw error;
          this.#giveUp(group, copy, `its retry can't be moved: ${error.message}`);
        }
        endOffset = copy.record.queueOffset + 1;
        if (++count % COPIES_PER_FLUSH === 0) await passMoved();
      }
      endOffset = queue.end;
    } finally {
      await passMoved();
    }
    if (count === 0) return;
    logger.info("moved {count} retries of {group} from {topic}, which it does not read", {
      count,
      group,
      topic,
    });
  }

  /** @throws ResponseError */
  #giveUp(group: string, { record, origin }: Copy, cause: string): void {
    appendDeadLetter(this.#parts, { group, cause, originTopic: origin ?? record.topic }, record);
  }
}
