// SPDX-License-Identifier: Apache-2.0
/**
 * EndTransaction. Clients treat a transaction id as opaque, so it carries the position of the half message.
 * The server keeps nothing in memory, and a commit also works after a restart.
 */
import { onTopic } from "../../access/access.ts";
import { parseProperties, Property } from "../../protocol/message/properties.ts";
import { SysFlag } from "../../protocol/message/sys_flag.ts";
import type { GrpcCall } from "../call.ts";
import { Code, TransactionResolution, TransactionSource } from "../generated/definition_pb.ts";
import { EndTransactionRequestSchema } from "../generated/service_pb.ts";
import { decode } from "../wire/codec.ts";
import { perform } from "./broker_call.ts";
import { authorize } from "./caller.ts";
import type { Context } from "./context.ts";
import { nameOf, validTopic } from "./resources.ts";
import { OK, respond, StatusError } from "./status.ts";

const DECISIONS = new Map<TransactionResolution, number>([
  [TransactionResolution.COMMIT, SysFlag.TRANSACTION_COMMIT],
  [TransactionResolution.ROLLBACK, SysFlag.TRANSACTION_ROLLBACK],
]);

export function transactionIdOf(messageId: string, queueOffset: number, physicalOffset: number): string {
  return `${queueOffset}-${physicalOffset}-${messageId}`;
}

export async function endTransaction({ broker }: Context, call: GrpcCall, bytes: Uint8Array): Promise<void> {
  const request = decode(EndTransactionRequestSchema, bytes);
  const topic = validTopic(nameOf(request.topic));
  authorize(broker, call, EndTransactionRequestSchema, () => [onTopic(topic, "Pub")]);
  const [, queueOffset, physicalOffset, id] = /^(\d{1,16})-(\d{1,16})-(.+)$/s.exec(request.transactionId) ??
    [];
  const half = id === undefined ? undefined : broker.messageAt(Number(physicalOffset));
  const properties = parseProperties(half?.properties ?? "");
  if (properties.get(Property.REAL_TOPIC) !== topic || properties.get(Property.UNIQ_KEY) !== id) {
    throw new StatusError(Code.INVALID_TRANSACTION_ID, `this broker has no such transaction in ${topic}`);
  }
  await perform(call, broker.endTransaction, {
    topic,
    producerGroup: topic,
    tranStateTableOffset: Number(queueOffset),
    commitLogOffset: Number(physicalOffset),
    commitOrRollback: DECISIONS.get(request.resolution) ?? 0,
    fromTransactionCheck: request.source === TransactionSource.SOURCE_SERVER_CHECK,
    msgId: id,
    transactionId: id,
  });
  respond(call, OK);
}
