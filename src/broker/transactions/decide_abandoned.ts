// SPDX-License-Identifier: Apache-2.0
/** DECIDE_ABANDONED: an operator has abandoned transactions checked again, commits them or drops them. */
import { getLogger } from "@logtape/logtape";
import {
  ABANDONED_ACTIONS,
  type AbandonedAction,
  decideAbandonedRequest,
  type DecidedPage,
} from "../../protocol/bodies/abandoned.ts";
import { asArray } from "../../protocol/bodies/json_fields.ts";
import { encodeJson, parseJsonObject } from "../../protocol/java_json.ts";
import { offsetMessageId } from "../../protocol/message/message_id.ts";
import { Property } from "../../protocol/message/properties.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { refused } from "../../protocol/response_error.ts";
import type { Response } from "../../remoting/command.ts";
import { formatAddress } from "../../remoting/connection.ts";
import type { Request } from "../../remoting/request.ts";
import { statusName } from "../durability/put_outcome.ts";
import type { Abandoned } from "./abandoned.ts";
import type { EndTransactionOptions } from "./end_transaction.ts";
import { type Half, toCommitted, toRenewed } from "./half.ts";

const logger = getLogger(["rmq", "broker"]);

type DecideOptions = Pick<EndTransactionOptions, "abandoned" | "asStored" | "metrics">;

export async function decideAbandoned(options: DecideOptions, request: Request): Promise<Response> {
  return { code: ResponseCode.SUCCESS, body: encodeJson(await decidePage(options, request)) };
}

async function decidePage(options: DecideOptions, request: Request): Promise<DecidedPage> {
  const { abandoned } = options;
  const asked = decideAbandonedRequest.decode(request.fields);
  const { topic, producerGroup, dryRun } = asked;
  const action = ABANDONED_ACTIONS.find((known) => known === asked.action);
  if (action === undefined) throw refused(`the action must be one of ${ABANDONED_ACTIONS.join(", ")}`);
  const { ids } = parseJsonObject(request.body);
  const wanted = ids === undefined ? undefined : new Set(asArray(ids));
  const isSelected = ({ half }: Abandoned) =>
    (wanted?.has(idOf(half)) ?? true) && half.producerGroup === (producerGroup ?? half.producerGroup);
  return await abandoned.inTurn(async (table) => {
    const endOffset = Math.min(asked.endOffset, table.readOffset);
    const page = await abandoned.readPage(table.entriesOf(topic, asked.fromOffset, endOffset));
    const messages = await Promise.all(
      page.filter(isSelected).map(async (one) => {
        return { messageId: idOf(one.half), error: dryRun ? undefined : await decide(options, action, one) };
      }),
    );
    if (!dryRun && messages.length > 0) {
      const [peer, count] = [formatAddress(request.connection.remote), messages.length];
      logger.info("{peer} asked to {action} {count} abandoned transactions of {topic}", {
        peer,
        action,
        count,
        topic,
      });
    }
    return { messages, fromOffset: page.length === 0 ? endOffset : page.at(-1)!.offset + 1, endOffset };
  });
}

function idOf({ properties, record }: Half): string {
  return properties.get(Property.UNIQ_KEY) ?? offsetMessageId(record.storeHost, record.physicalOffset);
}

/** @returns what has gone wrong, if anything */
async function decide(
  { abandoned, asStored, metrics }: DecideOptions,
  action: AbandonedAction,
  one: Abandoned,
): Promise<string | undefined> {
  const { half, topic } = one;
  const successors = {
    check: () => toRenewed(half, 0),
    commit: () => asStored(toCommitted(half)),
    drop: () => undefined,
  };
  try {
    const outcome = await abandoned.decide(one, successors[action]());
    metrics.onBegun(topic);
    if (action !== "check") {
      metrics.onEnded(topic, action === "commit" ? "COMMIT" : "ROLLBACK", half.record.bornTimestampMs);
    }
    if (outcome !== "STORED") {
      return `done, but a crash or a failover could still undo it (${statusName(outcome)})`;
    }
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}
