// SPDX-License-Identifier: Apache-2.0
/** RecallMessage. Clients send it to their configured endpoint, so it may belong to another broker. */
import { onTopic } from "../../access/access.ts";
import { decodeRecallHandle } from "../../broker/schedule/recall_handle.ts";
import type { GrpcCall } from "../call.ts";
import { Code } from "../generated/definition_pb.ts";
import { RecallMessageRequestSchema, RecallMessageResponseSchema } from "../generated/service_pb.ts";
import { decode, encode } from "../wire/codec.ts";
import { perform } from "./broker_call.ts";
import { authorize } from "./caller.ts";
import type { Context } from "./context.ts";
import { nameOf, validTopic } from "./resources.ts";
import { OK, StatusError } from "./status.ts";

export async function recallMessage(
  { broker, cluster }: Context,
  call: GrpcCall,
  bytes: Uint8Array,
): Promise<void> {
  const request = decode(RecallMessageRequestSchema, bytes);
  const topic = validTopic(nameOf(request.topic));
  authorize(broker, call, RecallMessageRequestSchema, () => [onTopic(topic, "Pub")]);
  const handle = decodeRecallHandle(request.recallHandle);
  if (handle?.topic !== topic) throw new StatusError(Code.BAD_REQUEST, `not a recall handle of ${topic}`);
  const recall = { producerGroup: topic, topic, recallHandle: request.recallHandle };
  const own = cluster.ownMaster(handle.brokerName);
  if (own !== undefined) await perform(call, own.recall, recall);
  else await cluster.recall(handle.brokerName, recall);
  call.end(encode(RecallMessageResponseSchema, { status: OK, messageId: handle.uniqueKey }));
}
