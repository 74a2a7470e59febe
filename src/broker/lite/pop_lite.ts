// SPDX-License-Identifier: Apache-2.0
/** POP_LITE_MESSAGE (200070): messages of any lite topics that a client subscribes to. [RMQ PopLiteMessageProcessor] */
import { getLogger } from "@logtape/logtape";
import type { PopLiteRequest } from "../../protocol/headers/lite.ts";
import { ALL_QUEUES } from "../../protocol/headers/pop.ts";
import { isWildcardGroup } from "../../protocol/lite.ts";
import { CURSOR_REVIVE_QUEUE } from "../../protocol/pop_receipt.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { isCongested } from "../../remoting/connection.ts";
import { allowedCount, type Call, resume } from "../call.ts";
import { holderOf, leaseMsOf } from "../pop/cursors/lease.ts";
import { deliverWhenStored } from "../pop/deliver.ts";
import { type HeldPop, holdTimes } from "../pop/hold.ts";
import type { PopResult } from "../pop/pop_message.ts";
import { requirePopTarget, requireReadableBroker, statedLimitOf } from "../pop/pop_target.ts";
import { Popped, type PopQuery } from "../pop/popped.ts";
import { invalid, type LiteTopics } from "./lite_topics.ts";
import { lineKeyOf, type PopWaitList, type Subscriber } from "./subscribers.ts";

const logger = getLogger(["rmq", "pop"]);

const MAX_COUNT = 32;

export function popLite(lite: LiteTopics, request: PopLiteRequest, call: Call<PopResult>): void {
  const client = lite.subscribers.group(request.consumerGroup)?.clients.get(request.clientId);
  if (client?.lastAttempt !== undefined && client.lastAttempt.id === request.attemptId) {
    for (const queue of client.lastAttempt.queues) lite.offer(client.group, queue);
  }
  new LitePop(lite, request, call).serve();
}

/** One pop, served again each time that it is woken. */
class LitePop implements HeldPop {
  readonly queueId = ALL_QUEUES;
  readonly filter = undefined;
  readonly deadlineMs: number;
  /** The key of its line. */
  group = "";
  readonly #lite: LiteTopics;
  readonly #request: PopLiteRequest;
  readonly #call: Call<PopResult>;

  constructor(lite: LiteTopics, request: PopLiteRequest, call: Call<PopResult>) {
    this.#lite = lite;
    this.#request = request;
    this.#call = call;
    this.deadlineMs = holdTimes(lite.options.clock, call.connection, request).deadlineMs;
  }

  get topic() {
    return this.#request.topic;
  }

  get connection() {
    return this.#call.connection;
  }

  wake(): void {
    resume(this.#call, () => this.serve());
  }

  serve(): void {
    this.#serve().catch((error) => this.#call.fail(error));
  }

  async #serve(): Promise<void> {
    const { topic, consumerGroup, clientId } = this.#request;
    const { hold, subscribers, options: { clock, pop } } = this.#lite;
    const isWildcard = this.#check();
    this.group = isWildcard ? consumerGroup : lineKeyOf(consumerGroup, clientId);
    const group = subscribers.group(consumerGroup);
    // Subscriptions from before a change of the group's binding don't count.
    const client = group?.parent === topic && group.isWildcard === isWildcard
      ? group.clients.get(clientId)
      : undefined;
    const line = isWildcard ? client?.group : client;
    const query = this.#query();
    const popped = new Popped();
    // Messages popped for a closed or congested connection would stay invisible.
    const isUsable = !this.connection.closed && !isCongested(this.connection) && query.maxCount > 0;
    if (client !== undefined && line !== undefined) {
      client.polledMs = clock.nowMs();
      client.renewedMs = clock.monotonicMs();
      if (isUsable) await this.#read(client, line, query, popped);
    }
    const outcome = popped.messageCount > 0 || !isUsable ? undefined : hold.hold(this);
    // Also covers the offers that came while this pop was not in the line.
    if (line !== undefined && pop.cursors.isWritable) this.#lite.wake(topic, line);
    if (outcome === "HELD") return this.#call.release();
    const empty = outcome === "FULL" ? ResponseCode.POLLING_FULL : ResponseCode.POLLING_TIMEOUT;
    const result = {
      code: popped.messageCount > 0 ? ResponseCode.SUCCESS : empty,
      records: popped.records,
      popTime: query.popTimeMs,
      invisibleTime: query.invisibleMs,
      restNum: 0,
      reviveQid: CURSOR_REVIVE_QUEUE,
      orderCountInfo: popped.attempts.join(";"),
    };
    if (popped.messageCount === 0) return this.#call.answer(result);
    pop.lone.note(query, popped);
    deliverWhenStored(pop.cursors, query, popped, this.#call, result);
  }

  /** @returns whether the group is a wildcard group */
  #check(): boolean {
    const { topic, consumerGroup, maxMsgNum, invisibleTime, attemptId } = this.#request;
    const lite = this.#lite;
    lite.requireEnabled();
    requireReadableBroker(lite.options);
    if (maxMsgNum > MAX_COUNT) throw invalid(`maxMsgNum is above ${MAX_COUNT}`);
    if (invisibleTime <= 0) throw invalid("invisibleTime must be positive");
    lite.requireParent(topic);
    const config = lite.requireGroup(consumerGroup, topic);
    requirePopTarget(lite.options, { topic, consumerGroup, queueId: ALL_QUEUES, attemptId });
    lite.options.pop.cursors.requireDisk();
    return isWildcardGroup(config);
  }

  #query(): PopQuery {
    const { topic, consumerGroup: group, maxMsgNum, invisibleTime, attemptId } = this.#request;
    return {
      topic,
      group,
      invisibleMs: leaseMsOf(invisibleTime),
      attemptId,
      maxCount: allowedCount(this.#call, maxMsgNum),
      filter: undefined,
      order: "QUEUE",
      isRenewed: this.#request.renewed ?? false,
      popTimeMs: this.#lite.options.pop.cursors.newToken(),
      holder: holderOf(this.connection.remote, this.#request.clientId, this.#request.renewed),
      maxAttempts: statedLimitOf(this.#lite.options, this.#request),
    };
  }

  /** A queue leaves the line whether or not it had messages: its next ack or message offers it again. */
  async #read(
    client: Subscriber,
    line: PopWaitList,
    query: PopQuery,
    popped: Popped,
  ): Promise<void> {
    const { offsets, pop: { reader, cursors } } = this.#lite.options;
    const { topic, group, attemptId } = query;
    // The queues stay in the line, for the next pop.
    if (!cursors.isWritable) return;
    const taken: string[] = [];
    const again: string[] = [];
    for (const queue of line.ready) {
      if (popped.roomFor(query) <= 0) break;
      line.ready.delete(queue);
      // The attempt id would let this pop take its own batch twice.
      if (this.#lite.children.frozen.has(queue) || taken.includes(queue)) continue;
      const countBefore = popped.messageCount;
      try {
        const position = this.#lite.positionOf(group, topic, queue);
        if (position > cursors.floorOf(queue, group, 0) && position > 0) {
          offsets.advance(group, queue, 0, position);
        }
        const reading = reader.read(query, queue, 0, popped);
        if (reading !== undefined) await reading;
      } catch (error) {
        // The other lite topics go on; the periodic check offers this one again.
        logger.error("{queue} can't be read for {group}: {error}", { queue, group, error });
      }
      if (popped.hasMore) again.push(queue);
      popped.hasMore = false;
      if (popped.messageCount === countBefore) continue;
      taken.push(queue);
    }
    for (const queue of again) this.#lite.offer(client.group, queue);
    if (taken.length === 0) return;
    client.consumedMs = query.popTimeMs;
    client.lastAttempt = attemptId === undefined ? undefined : { id: attemptId, queues: taken };
  }
}
