// SPDX-License-Identifier: Apache-2.0
/**
 * POP_ROLLBACK (200056), which `mqadmin exportPopRecord` sends before a store moves to Apache. Each pending message
 * of an unordered pop becomes a checkpoint, so that the consumer offset can pass it and what was acknowledged after
 * it. Its receipt no longer counts.
 */
import type { Clock } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import { isMemberName } from "../../protocol/broadcast.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import type { Response } from "../../remoting/command.ts";
import { asResponseError } from "../durability/put_outcome.ts";
import type { ConsumerOffsets } from "../offsets/consumer_offsets.ts";
import type { PopConsumption } from "./consumption.ts";
import type { Cursor } from "./cursors/cursor.ts";
import { attemptsAfter, dueMsOf } from "./cursors/lease.ts";

export interface ExportOptions {
  readonly clock: Clock;
  readonly pop: Pick<PopConsumption, "cursors" | "reviveLog" | "retryCarried">;
  readonly offsets: Pick<ConsumerOffsets, "flush">;
  readonly settings: () => {
    readonly brokerName: string;
    readonly timerMaxDelayMs: number;
  };
}

export async function exportPending(options: ExportOptions): Promise<Response> {
  const { clock, pop: { cursors }, offsets } = options;
  try {
    cursors.requireWritable();
    for (const cursor of [...cursors.all()]) {
      options.pop.retryCarried(cursor);
      await eachSliced(clock, [...cursor.pending.keys()], (offset) => exportOne(options, cursor, offset));
    }
    await cursors.flush();
    await offsets.flush();
  } catch (error) {
    throw asResponseError(error);
  }
  return { code: ResponseCode.SUCCESS };
}

function exportOne({ clock, pop, settings }: ExportOptions, cursor: Cursor, offset: number): void {
  pop.cursors.requireWritable();
  const { topic, group, queueId, isOrdered, isDropped } = cursor;
  const lease = cursor.pending.get(offset);
  if (lease === undefined || isOrdered || isDropped || isMemberName(group)) return;
  const { brokerName, timerMaxDelayMs } = settings();
  const leftMs = Math.ceil(dueMsOf(lease) - clock.monotonicMs());
  pop.reviveLog.appendCheckPoint({
    topic,
    group,
    queueId,
    brokerName,
    startOffset: offset,
    offsets: [offset],
    popTimeMs: clock.nowMs(),
    invisibleMs: Math.min(Math.max(0, leftMs), timerMaxDelayMs),
    acked: 0,
    rePutTimes: 0,
    ...attemptsAfter(lease) === 0 && { isSuspended: true },
  }, 0);
  pop.cursors.finish(cursor, offset);
}
