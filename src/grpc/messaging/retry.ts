// SPDX-License-Identifier: Apache-2.0
/** What a consumer does with a message that it has not finished: postpone it, or make it a dead letter. */
import { durationMs } from "@bufbuild/protobuf/wkt";
import type { GrpcCall } from "../call.ts";
import { type Resource } from "../generated/definition_pb.ts";
import {
  ChangeInvisibleDurationRequestSchema,
  ForwardMessageToDeadLetterQueueRequestSchema,
} from "../generated/service_pb.ts";
import { decode } from "../wire/codec.ts";
import { authorize, clientKeyOf, consumerNeeds } from "./caller.ts";
import type { Context } from "./context.ts";
import { isInvalidHandle, parseHandle } from "./handles.ts";
import {
  asHandleError,
  changeLease,
  deadLetter,
  isFinished,
  type Lease,
  parseLease,
  requireLive,
} from "./lease.ts";
import { validInvisibleMs } from "./receive.ts";
import { nameOf, validGroup, validTopic } from "./resources.ts";
import { OK, respond, startResponse, statusOf } from "./status.ts";

const RESPONSE_HANDLE = 2;

interface LeaseRequest {
  $typeName: string;
  topic?: Resource | undefined;
  group?: Resource | undefined;
  receiptHandle: string;
  messageId: string;
}

export async function changeInvisibleDuration(
  context: Context,
  call: GrpcCall,
  bytes: Uint8Array,
): Promise<void> {
  const { broker } = context;
  const request = decode(ChangeInvisibleDurationRequestSchema, bytes);
  let status = OK;
  // Clients adopt the handle of the response even after an error.
  let handle = request.receiptHandle;
  try {
    const wantedMs = request.invisibleDuration && durationMs(request.invisibleDuration);
    const invisibleMs = validInvisibleMs(wantedMs, 0, broker.settings().grpcMaxInvisibleMs);
    handle = await changeLease(
      broker,
      call,
      requireLive(broker, await takeLease(context, call, request)),
      invisibleMs,
      { suspend: request.suspend },
    );
    // A simple consumer may only be asking for more time.
    const isPush = context.traces &&
      context.sessions.of(call)?.channel.consumer?.consumeType === "CONSUME_PASSIVELY";
    if (isPush) traceFailure(context, call, request);
  } catch (error) {
    status = statusOf(call, asHandleError(error));
  }
  respond(call, status, startResponse(status).string(RESPONSE_HANDLE, handle));
}

export async function forwardToDeadLetterQueue(
  context: Context,
  call: GrpcCall,
  bytes: Uint8Array,
): Promise<void> {
  const request = decode(ForwardMessageToDeadLetterQueueRequestSchema, bytes);
  const lease = await takeLease(context, call, request);
  const { broker } = context;
  try {
    requireLive(broker, lease);
    if (!await isFinished(broker, call, lease)) await deadLetter(broker, call, lease, request.messageId);
  } catch (error) {
    // A FIFO consumer repeats this call until it succeeds, and takes no later message meanwhile. Its lease is not
    // renewed any more, so an unfinished message is delivered again.
    const failure = asHandleError(error);
    if (!isInvalidHandle(failure) || !broker.groups.get(lease.group)?.consumeMessageOrderly) throw failure;
  }
  traceFailure(context, call, request);
  respond(call, OK);
}

function traceFailure({ traces }: Context, call: GrpcCall, request: LeaseRequest): void {
  traces?.of(nameOf(request.topic))?.onSettled(
    call,
    nameOf(request.group),
    request.messageId,
    parseHandle(request.receiptHandle),
    false,
  );
}

async function takeLease(
  { broker, renewals }: Context,
  call: GrpcCall,
  request: LeaseRequest,
): Promise<Lease> {
  const topic = validTopic(nameOf(request.topic));
  const group = validGroup(nameOf(request.group));
  authorize(broker, call, { typeName: request.$typeName }, () => consumerNeeds(topic, group));
  return parseLease(
    topic,
    group,
    await renewals.take(clientKeyOf(call), topic, group, request.receiptHandle),
  );
}
