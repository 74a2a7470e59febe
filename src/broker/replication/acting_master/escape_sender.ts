// SPDX-License-Identifier: Apache-2.0
import type { LentRequests } from "../../../access/lending.ts";
import type { Fields } from "../../../protocol/header.ts";
import { encodeSendV2, sendOutcomeOf } from "../../../protocol/headers/send.ts";
import { RequestCode } from "../../../protocol/request_code.ts";
import { ResponseError } from "../../../protocol/response_error.ts";
import type { MessageDraft } from "../../../store/types.ts";
import { type EscapedMessage, escaping, sendRequestOf } from "./escape_message.ts";
import type { EscapeRoutes, EscapeTarget } from "./escape_routes.ts";

export interface EscapeSenderOptions {
  client: LentRequests;
  routes: EscapeRoutes;
  reviveTopic: string;
  /** The producer group for messages that have none. */
  group: string;
}

/** [RMQ EscapeBridge.SEND_TIMEOUT] */
const TIMEOUT_MS = 3000;
const MAX_TRIES = 3;

/** Where a message was forwarded. */
export interface StoredElsewhere {
  readonly address: string;
  /** The fields of the send response. */
  readonly fields: Fields | null;
}

/** Forwards messages to other masters in the cluster. */
export class EscapeSender {
  readonly #options: EscapeSenderOptions;
  #queueTurn = 0;

  constructor(options: EscapeSenderOptions) {
    this.#options = options;
  }

  /** Resolves when another master has stored the message. Rejects with the last target's error. */
  async send(draft: MessageDraft): Promise<StoredElsewhere> {
    const { routes, reviveTopic } = this.#options;
    const message = escaping(draft, reviveTopic);
    const targets = await this.#targetsOf(message);
    if (targets.length === 0) {
      throw new Error(`no other master of the cluster has the topic ${message.topic}`);
    }
    let failure: unknown;
    for (const target of targets.slice(0, MAX_TRIES)) {
      try {
        const stored = await this.#sendTo(target, draft, message);
        if (message.affinityKey !== undefined) routes.noteAnswer(target, message.affinityKey, true);
        return stored;
      } catch (error) {
        failure = error;
        if (message.affinityKey !== undefined) routes.noteAnswer(target, message.affinityKey, false);
        for (const topic of [message.topic, ...message.fallbackTopics]) routes.expire(topic);
      }
    }
    throw failure;
  }

  async #targetsOf(message: EscapedMessage): Promise<EscapeTarget[]> {
    const { routes } = this.#options;
    const { topic, affinityKey, fallbackTopics } = message;
    let targets = await routes.targets(topic);
    for (const other of fallbackTopics) if (targets.length === 0) targets = await routes.targets(other);
    if (affinityKey === undefined) return routes.inTurn(targets);
    if (affinityKey !== topic) targets = await this.#withTopic(targets, affinityKey);
    const chosen = routes.stickyTarget(targets, affinityKey);
    return chosen === undefined ? [] : [chosen];
  }

  /** The targets that also have `topic`, or all of them if none has it. */
  async #withTopic(targets: readonly EscapeTarget[], topic: string): Promise<readonly EscapeTarget[]> {
    const names = new Set((await this.#options.routes.targets(topic)).map(({ brokerName }) => brokerName));
    const both = targets.filter(({ brokerName }) => names.has(brokerName));
    return both.length > 0 ? both : targets;
  }

  async #sendTo(
    target: EscapeTarget,
    draft: MessageDraft,
    message: EscapedMessage,
  ): Promise<StoredElsewhere> {
    const { client, group } = this.#options;
    const queueId = (message.queueId ?? this.#queueTurn++) % target.writeQueueCount;
    // The target picks the queue if it may have to create the topic.
    const request = sendRequestOf(draft, message, message.fallbackTopics.length > 0 ? -1 : queueId, group);
    const answer = await client.request(target.address, {
      code: RequestCode.SEND_MESSAGE_V2,
      fields: encodeSendV2(request),
      body: draft.body,
    }, TIMEOUT_MS);
    if (sendOutcomeOf(answer.code) === undefined) throw new ResponseError(answer.code, answer.remark ?? "");
    return { address: target.address, fields: answer.fields };
  }
}
