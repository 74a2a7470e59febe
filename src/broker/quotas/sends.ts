// SPDX-License-Identifier: Apache-2.0
/**
 * Applies quotas to sends. A message above a rate is stored at once and answered late, which slows its sender,
 * keeps the order, and keeps no message waiting in memory.
 */
import { MAX_SEND_DELAY_MS, type Meter, REJECTION_DELAY_MS } from "../../access/quotas/meter.ts";
import type { Quotas } from "../../access/quotas/quotas.ts";
import { batchCount } from "../../protocol/batch_body.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { userOf } from "../call.ts";
import type { FastSendOperations } from "../send/fast/fast_operation.ts";
import type { SendCall, SendOperation } from "../send/send_message.ts";
import type { Statistics } from "../stats/statistics.ts";
import type { SendHoldings } from "./send_holdings.ts";

export function meteredSend(
  { quotas, statistics }: { quotas: Quotas; statistics: Pick<Statistics, "onSendRefused"> },
  holdings: SendHoldings,
  send: SendOperation,
): SendOperation {
  return (message, body, clientVersion, call) => {
    if (!quotas.isActive) return send(message, body, clientVersion, call);
    const user = userOf(call);
    const meter = quotas.meter("send", user, message.topic);
    const waitMs = meter?.waitMs ?? 0;
    if (waitMs > MAX_SEND_DELAY_MS && !call.isUnrejectable) {
      const refusal = meter!.reject(ResponseCode.SYSTEM_BUSY);
      statistics.onSendRefused(message.topic, user, refusal);
      return delayed(quotas, meter!, REJECTION_DELAY_MS, call).fail(refusal);
    }
    let inner = waitMs === 0 ? call : delayed(quotas, meter!, Math.min(waitMs, MAX_SEND_DELAY_MS), call);
    try {
      inner = holdings.take(user, message, inner);
    } catch (error) {
      statistics.onSendRefused(message.topic, user, error);
      return inner.fail(error);
    }
    meter?.add(message.batch ? batchCount(body) : 1, body.length);
    if (meter !== undefined) pauseIfOver(quotas, meter, call);
    send(message, body, clientVersion, inner);
  };
}

/** Leaves a send above its rate to the ordinary operation. */
export function meteredEncodedSend(
  quotas: Quotas,
  encodedSend: FastSendOperations["encodedSend"],
): FastSendOperations["encodedSend"] {
  return (send, call) => {
    const meter = quotas.isActive ? quotas.meter("send", userOf(call), send.topic) : undefined;
    if ((meter !== undefined && meter.waitMs > 0) || !encodedSend(send, call)) return false;
    meter?.add(1, send.bodyEnd - send.bodyStart);
    return true;
  };
}

/** For a message that is stored apart from these operations. @throws QuotaExceeded if it is far above a rate */
export function countUndelayed(
  quotas: Quotas,
  user: string | undefined,
  topic: string,
  byteCount: number,
): void {
  const meter = quotas.meter("send", user, topic);
  meter?.requireSendable();
  meter?.add(1, byteCount);
}

function pauseIfOver(quotas: Quotas, meter: Meter, call: SendCall): void {
  const { waitMs } = meter;
  const resume = waitMs > 0 ? call.pauseSender?.() : undefined;
  if (resume !== undefined) quotas.delay(meter, waitMs, resume, call.connection);
}

/** A call that ends `call` no sooner than after `delayMs`. */
function delayed(quotas: Quotas, meter: Meter, delayMs: number, call: SendCall): SendCall {
  let isDue = false;
  let pending: (() => void) | undefined;
  const whenDue = (end: () => void) => {
    if (isDue) return end();
    pending = end;
    call.dropBody?.();
  };
  call.onDelayed?.();
  quotas.delay(meter, delayMs, () => {
    isDue = true;
    pending?.();
  });
  return {
    connection: call.connection,
    answer: (result) => whenDue(() => call.answer(result)),
    fail: (error) => whenDue(() => call.fail(error)),
    release: () => call.release(),
  };
}
