// SPDX-License-Identifier: Apache-2.0
/** LOCK_BATCH_MQ, UNLOCK_BATCH_MQ: orderly consumers lock and unlock queues. [RMQ AdminBrokerProcessor] */
import { decodeLockBatch, encodeLockedQueues, type LockBatch } from "../../protocol/bodies/lock_batch.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import type { Handler, Request } from "../../remoting/request.ts";
import type { LockQuorum } from "./lock_quorum.ts";
import type { QueueLocks } from "./queue_locks.ts";

export interface QueueLockOptions {
  readonly locks: Pick<QueueLocks, "lock" | "unlock">;
  readonly quorum?: LockQuorum;
}

const MAX_QUEUES = 16_384;

export function queueLockHandlers(options: QueueLockOptions): [number, Handler][] {
  return [
    [RequestCode.LOCK_BATCH_MQ, (request) => handleLock(options, request)],
    [RequestCode.UNLOCK_BATCH_MQ, (request) => handleUnlock(options, request)],
  ];
}

function handleLock({ locks, quorum }: QueueLockOptions, request: Request): Response | Promise<Response> {
  const batch = decode(request);
  const granted = { ...batch, queues: locks.lock(batch.consumerGroup, batch.clientId, batch.queues) };
  const respond = (queues: LockBatch["queues"]) => ({
    code: ResponseCode.SUCCESS,
    body: encodeLockedQueues(queues),
  });
  return quorum?.isNeededFor(granted) ? quorum.lock(granted).then(respond) : respond(granted.queues);
}

function handleUnlock({ locks, quorum }: QueueLockOptions, request: Request): Response | Promise<Response> {
  const batch = decode(request);
  locks.unlock(batch.consumerGroup, batch.clientId, batch.queues);
  const response = { code: ResponseCode.SUCCESS };
  return quorum?.isNeededFor(batch) ? quorum.unlock(batch).then(() => response) : response;
}

function decode(request: Request): LockBatch {
  const batch = decodeLockBatch(request.body);
  if (batch.queues.length > MAX_QUEUES) {
    throw new ResponseError(
      ResponseCode.INVALID_PARAMETER,
      `no more than ${MAX_QUEUES} queues in one request`,
    );
  }
  return batch;
}
