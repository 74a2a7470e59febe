// SPDX-License-Identifier: Apache-2.0
/**
 * `%DLQ%group` mixes topics, and a response with a letter that its user may not read is refused. Pulls and pops
 * therefore leave such letters out. These stay in the topic; a popped one returns when its lease ends.
 */
import { type Need, onTopic } from "../access/access.ts";
import { onRecords } from "../access/copies.ts";
import { isDlqTopic } from "../protocol/message/retry_topic.ts";
import { ResponseCode } from "../protocol/response_code.ts";
import { type Call, RequestCall } from "./call.ts";
import type { DiagnosticsParts } from "./diagnostics/diagnostics.ts";
import { type MayRead, readablePart, singleRecords } from "./pop/readable_part.ts";
import type { PopOperations } from "./pop/requests.ts";
import type { PullOperation, PullResult } from "./pull/pull_message.ts";

type Parts = Pick<DiagnosticsParts, "allows" | "consumes">;
type Narrow<Result> = (result: Result, mayRead: MayRead) => Result;

interface Reads {
  readonly pull: PullOperation;
  readonly pop: PopOperations["pop"];
}

/** For the remoting handlers. */
export function withoutForbiddenLetters(parts: Parts, { pull, pop }: Reads): Reads {
  return {
    pull(query, call, isLite) {
      pull(query, isDlqTopic(query.topic) ? narrowed(parts, call, narrowPull) : call, isLite);
    },
    pop(query, call) {
      if (!isDlqTopic(query.topic) || query.order) return pop(query, call);
      pop(query, narrowed(parts, call, (result, mayRead) => readablePart(result, mayRead) ?? result));
    },
  };
}

function narrowed<Result>(parts: Parts, call: Call<Result>, narrow: Narrow<Result>): Call<Result> {
  return call instanceof RequestCall ? new LettersCall(parts, call, narrow) : call;
}

class LettersCall<Result> extends RequestCall<Result> {
  constructor(readonly parts: Parts, call: RequestCall<Result>, readonly narrow: Narrow<Result>) {
    super(call.request, call.encode, call.errorFields);
  }

  override answer(result: Result): void {
    const allows = (needs: Need[]) => this.parts.allows(this.request, needs);
    // A user who has lost the whole topic during a long poll must be refused, not moved past its letters.
    if (!allows([onTopic(this.request.fields!.topic, "Sub")])) return super.answer(result);
    try {
      super.answer(
        this.narrow(result, (record) => allows(onRecords([record], ["Sub"], this.parts.consumes))),
      );
    } catch (error) {
      this.fail(error);
    }
  }
}

function narrowPull(result: PullResult, mayRead: MayRead): PullResult {
  const all = singleRecords(result.records);
  const records = all.filter(mayRead);
  if (records.length === all.length) return result;
  if (records.length > 0) return { ...result, records };
  // If the queue has no other letters, the refusal holds up nothing, and names the missing right.
  if (all.length === result.maxOffset - result.minOffset) return result;
  return { ...result, records, code: ResponseCode.PULL_RETRY_IMMEDIATELY, status: "NO_MATCHED_MESSAGE" };
}
