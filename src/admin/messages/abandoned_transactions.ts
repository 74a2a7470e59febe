// SPDX-License-Identifier: Apache-2.0
/** Decides the transactions that brokers have given up. */
import {
  type AbandonedAction,
  decideAbandonedRequest,
  type DecidedPage,
} from "../../protocol/bodies/abandoned.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { tryJson } from "../../requests/ask.ts";
import type { Broker, BrokerChoice, Cluster } from "../cluster.ts";
import { brokersWith } from "./message_search.ts";

export interface AbandonedDecision {
  readonly topic: string;
  readonly action: AbandonedAction;
  /** Undefined selects all. */
  readonly ids: readonly string[] | undefined;
  readonly producerGroup: string | undefined;
}

export interface DecisionPlan {
  readonly decision: AbandonedDecision;
  readonly messageIds: readonly string[];
  /** For each broker that has some. Transactions that it abandons after the plan lie beyond this offset. */
  readonly endOffsets: ReadonlyMap<Broker, number>;
}

export interface DecisionResult {
  readonly decided: string[];
  readonly failed: { readonly messageId: string; readonly error: string }[];
}

/** @throws Error if nothing is selected, or an id names no abandoned transaction */
export async function planDecision(
  cluster: Cluster,
  decision: AbandonedDecision,
  choice: BrokerChoice,
): Promise<DecisionPlan> {
  const { topic, ids } = decision;
  const messageIds: string[] = [];
  const endOffsets = new Map<Broker, number>();
  await cluster.willChange(choice);
  await cluster.each(await brokersWith(cluster, topic, choice), async (broker) => {
    for await (const { messages, endOffset } of pages(broker, decision, Number.MAX_SAFE_INTEGER, true)) {
      messageIds.push(...messages.map(({ messageId }) => messageId));
      if (messages.length > 0) endOffsets.set(broker, endOffset);
    }
  });
  const found = new Set(messageIds);
  const missing = ids?.find((id) => !found.has(id));
  if (missing !== undefined || found.size === 0) {
    const what = missing === undefined
      ? "matching abandoned transaction"
      : `abandoned transaction ${missing}`;
    throw new Error(cluster.nothing(`${topic} has no ${what}.`, `${topic} has any ${what}`));
  }
  return { decision, messageIds, endOffsets };
}

export async function applyDecision(
  cluster: Cluster,
  { decision, endOffsets }: DecisionPlan,
): Promise<DecisionResult> {
  const result: DecisionResult = { decided: [], failed: [] };
  for (const [broker, endOffset] of endOffsets) {
    await cluster.attempt(broker, async () => {
      for await (const { messages } of pages(broker, decision, endOffset, false)) {
        for (const { messageId, error } of messages) {
          if (error === undefined) result.decided.push(messageId);
          else result.failed.push({ messageId, error });
        }
      }
    });
  }
  return result;
}

async function* pages(
  broker: Broker,
  { ids, ...decision }: AbandonedDecision,
  endOffset: number,
  dryRun: boolean,
): AsyncGenerator<DecidedPage> {
  for (let fromOffset = 0; fromOffset < endOffset;) {
    const fields = decideAbandonedRequest.encode({ ...decision, fromOffset, endOffset, dryRun });
    const page = await tryJson<DecidedPage>(
      broker,
      RequestCode.DECIDE_ABANDONED,
      fields,
      encodeJson({ ids }),
    );
    if (page === undefined) throw new Error("deciding abandoned transactions requires rmq 0.4.0 or later");
    yield page;
    ({ fromOffset, endOffset } = page);
  }
}
