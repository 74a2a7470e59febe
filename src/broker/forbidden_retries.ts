// SPDX-License-Identifier: Apache-2.0
/**
 * `%RETRY%group` mixes topics, and the gate refuses a response with a retry that its user may not read. Such a retry
 * would hold up all later ones, so the pull of a group's own consumer makes it a dead letter.
 */
import { onGroup } from "../access/access.ts";
import { onMessage } from "../access/copies.ts";
import { pullRequest } from "../protocol/headers/pull.ts";
import { parseProperties, Property } from "../protocol/message/properties.ts";
import { mapRecords, requireRecord } from "../protocol/message/records.ts";
import { isRetryTopic, retryTopicOf } from "../protocol/message/retry_topic.ts";
import { RequestCode } from "../protocol/request_code.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { refused } from "../protocol/response_error.ts";
import { type Handler, LATER, type Request } from "../remoting/request.ts";
import { RequestCall } from "./call.ts";
import type { DiagnosticsParts } from "./diagnostics/diagnostics.ts";
import { statusName } from "./durability/put_outcome.ts";
import { encodePullResult, pullHandlers, type PullOperation, type PullResult } from "./pull/pull_message.ts";
import { appendDeadLetter, type DeadLetterOptions } from "./send/send_back.ts";

type Parts =
  & DeadLetterOptions
  & Pick<DiagnosticsParts, "allows" | "consumes" | "clients" | "durability" | "isSlave" | "store">;

/** Like `pullHandlers`, with that rule. Lite pull consumers read no retries. */
export function screenedPullHandlers(parts: Parts, pull: PullOperation): Iterable<[number, Handler]> {
  const handlers = new Map(pullHandlers(pull));
  const plain = handlers.get(RequestCode.PULL_MESSAGE)!;
  return handlers.set(RequestCode.PULL_MESSAGE, (request) => {
    if (parts.isSlave || !isRetryTopic(request.fields?.topic ?? "")) return plain(request);
    pull(pullRequest.decode(request.fields), new RetriesCall(parts, request));
    return LATER;
  });
}

class RetriesCall extends RequestCall<PullResult> {
  readonly #parts: Parts;

  constructor(parts: Parts, request: Request) {
    super(request, encodePullResult);
    this.#parts = parts;
  }

  override answer(result: PullResult): void {
    try {
      if (result.records.length > 0 && this.#isOfConsumer()) this.#answerScreened(result);
      else super.answer(result);
    } catch (error) {
      this.fail(error);
    }
  }

  /** False for a tool that only looks, and for a user who has lost the group itself. */
  #isOfConsumer(): boolean {
    const { consumerGroup: group, topic } = this.request.fields!;
    const { clients, allows } = this.#parts;
    return topic === retryTopicOf(group) &&
      clients.consumerGroup(group)?.hasConnection(this.connection.id) === true &&
      allows(this.request, [onGroup(group, "Sub")]);
  }

  #answerScreened(result: PullResult): void {
    const { allows, consumes, durability } = this.#parts;
    const { consumerGroup: group } = this.request.fields!;
    let endOffset = 0;
    const records = mapRecords(result.records, (bytes, at) => {
      const record = requireRecord(bytes, at, false);
      const properties = parseProperties(record.properties);
      const originTopic = properties.get(Property.RETRY_TOPIC);
      // A popping group's retry topic may have the same name.
      const isOwn = originTopic !== undefined && (properties.get(Property.ORIGIN_GROUP) ?? group) === group;
      if (!isOwn || allows(this.request, onMessage(record, ["Sub"], consumes))) {
        return [bytes.subarray(at, at + bytes.readInt32BE(at))];
      }
      const cause = `its consumer lacks the right Sub on ${originTopic}`;
      appendDeadLetter(this.#parts, { group, cause, originTopic }, record);
      endOffset = this.#parts.store.maxPhysicalOffset;
      return [];
    }).flat();
    if (endOffset === 0) return super.answer(result);
    const none = { code: ResponseCode.PULL_RETRY_IMMEDIATELY, status: "NO_MATCHED_MESSAGE" } as const;
    // The read's memory may be reused before the dead letters are durable.
    const rest = {
      ...result,
      records: records.map((bytes) => Uint8Array.from(bytes)),
      ...records.length === 0 && none,
    };
    durability.when(endOffset, true, (outcome) => {
      if (outcome === "STORED") super.answer(rest);
      else this.fail(refused(`a forbidden retry can't become a dead letter: ${statusName(outcome)}`));
    });
  }
}
