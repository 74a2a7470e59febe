// SPDX-License-Identifier: Apache-2.0
/** Applies `protocol/namespace.ts` to remoting requests, and notes which namespaces use each topic. */
import type { Clock } from "../../base/loop/clock.ts";
import { MAX_NAMESPACE_LENGTH, NAMESPACE_FIELD, requireNamespace } from "../../protocol/namespace.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { isUserTopic } from "../../protocol/topic_rules.ts";
import type { Dispatch } from "../../remoting/dispatch.ts";
import type { Groups } from "../groups/groups.ts";
import type { Topics } from "../topics/topics.ts";

/** A namespace counts for this long after its last request. */
const KEPT_MS = 600_000;
const MAX_NAMESPACES_PER_TOPIC = 4;

/** Heartbeats have their own check. With GET_TOPIC_CONFIG, a gRPC server reports the namespace of a client. */
const CHECKED_CODES = [
  RequestCode.SEND_MESSAGE,
  RequestCode.SEND_MESSAGE_V2,
  RequestCode.SEND_BATCH_MESSAGE,
  RequestCode.PULL_MESSAGE,
  RequestCode.LITE_PULL_MESSAGE,
  RequestCode.POP_MESSAGE,
  RequestCode.UPDATE_CONSUMER_OFFSET,
  RequestCode.GET_TOPIC_CONFIG,
];

export class NamespaceUses {
  readonly #clock: Clock;
  /** By topic and namespace: the last use, by the monotonic clock. */
  readonly #topics = new Map<string, Map<string, number>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @param topic must exist */
  note(topic: string, namespace: string): void {
    if (!isUserTopic(topic) || namespace.length > MAX_NAMESPACE_LENGTH) return;
    const uses = this.#topics.get(topic) ?? new Map<string, number>();
    if (uses.size >= MAX_NAMESPACES_PER_TOPIC && !uses.has(namespace)) return;
    this.#topics.set(topic, uses.set(namespace, this.#clock.monotonicMs()));
  }

  /** The topics that several namespaces use. */
  *shared(): Iterable<[topic: string, namespaces: string[]]> {
    for (const [topic, uses] of this.#topics) if (uses.size > 1) yield [topic, [...uses.keys()].sort()];
  }

  *removeExpired(): Iterable<void> {
    for (const [topic, uses] of this.#topics) {
      for (const [namespace, usedMs] of uses) {
        if (this.#clock.monotonicMs() - usedMs >= KEPT_MS) uses.delete(namespace);
      }
      if (uses.size === 0) this.#topics.delete(topic);
      yield;
    }
  }
}

interface NamespaceParts {
  readonly topics: Pick<Topics, "table">;
  readonly groups: Pick<Groups, "get">;
  readonly clients: { readonly namespaces: NamespaceUses };
}

/** Call it before the fast paths are added. They leave a request with a namespace to the handlers. */
export function checkNamespaces({ topics, groups, clients }: NamespaceParts, dispatch: Dispatch): void {
  dispatch.wrap(CHECKED_CODES, (handler) => (request) => {
    const { fields } = request;
    const namespace = fields?.[NAMESPACE_FIELD];
    if (!namespace) return handler(request);
    // Most sends have one letter for each field.
    const topic = topics.table.get(fields.topic ?? fields.b);
    requireNamespace(namespace, topic, groups.get(fields.consumerGroup ?? ""));
    if (topic !== undefined) clients.namespaces.note(topic.topicName, namespace);
    return handler(request);
  });
}
