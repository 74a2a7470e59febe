// SPDX-License-Identifier: Apache-2.0
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { MessageIllegalError, StoreRefusedError } from "../../store/types.ts";
import type { Outcome } from "./durability.ts";

/** Maps a store error to a response code and remark. Other errors pass through. */
export function asResponseError(error: unknown): unknown {
  if (error instanceof MessageIllegalError) {
    return new ResponseError(ResponseCode.MESSAGE_ILLEGAL, error.message, { cause: error });
  }
  if (error instanceof StoreRefusedError) {
    const remark = `service not available now: ${error.message}`;
    return new ResponseError(ResponseCode.SERVICE_NOT_AVAILABLE, remark, { cause: error });
  }
  return error;
}

/**
 * The error for a send whose record was appended. After a failed sync or a change of master the record may survive,
 * whereas producers take SERVICE_NOT_AVAILABLE to mean that they can send again without a duplicate.
 */
export function failedSendError(error: StoreRefusedError): ResponseError {
  if (error.reason !== "SYNC_FAILED" && !isDeposed(error)) return asResponseError(error) as ResponseError;
  const remark = `the message may or may not be stored: ${error.message}`;
  return new ResponseError(ResponseCode.SYSTEM_ERROR, remark, { cause: error });
}

/** Runs `attempt`. @throws ResponseError in place of a store error */
export function mapStoreErrors<T>(attempt: () => T): T {
  try {
    return attempt();
  } catch (error) {
    throw asResponseError(error);
  }
}

/** Outcomes for a message that is stored with less durability than configured. */
const STORED_ONLY = {
  FLUSH_TIMEOUT: {
    code: ResponseCode.FLUSH_DISK_TIMEOUT,
    status: "FLUSH_DISK_TIMEOUT",
    remark: "stored, but not flushed to the disk in time",
  },
  SLAVE_NOT_AVAILABLE: {
    code: ResponseCode.SLAVE_NOT_AVAILABLE,
    status: "SLAVE_NOT_AVAILABLE",
    remark: "stored, but no slave is in sync",
  },
  SLAVE_TIMEOUT: {
    code: ResponseCode.FLUSH_SLAVE_TIMEOUT,
    status: "FLUSH_SLAVE_TIMEOUT",
    remark: "stored, but not acknowledged by slaves in time",
  },
};

/** Apache's name for an unsuccessful outcome. [RMQ PutMessageStatus] */
export function statusName(outcome: Exclude<Outcome, "STORED">): string {
  return typeof outcome === "string" ? STORED_ONLY[outcome].status : outcome.message;
}

/** The response to a send: `stored` with the outcome's code, or an error response. */
export function sendAnswer(outcome: Outcome, stored: Response): Response {
  if (outcome === "STORED") return stored;
  if (typeof outcome === "string") {
    const { code, remark } = STORED_ONLY[outcome];
    return { ...stored, code, remark };
  }
  const { code, remark } = failedSendError(outcome);
  return { code, remark };
}

/** Whether a flush failed only because another master has taken over, which repeats the unsaved work. */
export function isDeposed(error: unknown): boolean {
  return error instanceof StoreRefusedError && error.reason === "REPLACED";
}
