// SPDX-License-Identifier: Apache-2.0
/** Says where a message is, and what has become of it for a group, in English and Chinese. */
import { printable } from "../../base/text/printable.ts";
import type { DeliveryState, DeliveryStatus, Whereabouts } from "../../protocol/bodies/whereabouts.ts";
import { SystemTopic } from "../../protocol/topic_name.ts";
import { durationTexts } from "../duration_texts.ts";
import type { Texts } from "../checks/findings.ts";
import { holderTexts } from "../groups/holder_texts.ts";

/** Writes a time in the reader's zone. */
export type TimeText = (ms: number) => string;

/** `2026-11-21 04:30:00 (in 2 h)`, for a time that may be ahead. */
export function dueTexts(ms: number, timeText: TimeText, nowMs = Date.now()): Texts {
  const time = timeText(ms);
  const [left, leftZh] = durationTexts(ms - nowMs);
  return ms > nowMs ? [`${time} (in ${left})`, `${time}（${leftZh}后）`] : [time, time];
}

export function whereaboutsTexts(whereabouts: Whereabouts, broker: string, timeText: TimeText): Texts {
  const { state, topic, place, dueMs = 0, recalledMs = 0, checkCount = 0 } = whereabouts;
  const queue = `${broker}/${place.queueId}`;
  const producers = printable(whereabouts.producerGroup ?? "");
  const checks = checkCount === 1 ? "1 check" : `${checkCount} checks`;
  const [due, dueZh] = dueTexts(dueMs, timeText);
  const [expiry, expiryZh] = expiryTexts(whereabouts.expiresMs, timeText);
  const wasAbandoned = whereabouts.place.topic === SystemTopic.TRANS_CHECK_MAX_TIME;
  switch (state) {
    case "stored":
      return [
        `Stored in ${topic} ${queue} at offset ${place.queueOffset}.${expiry}`,
        `已存入 ${topic} ${queue}，位点 ${place.queueOffset}。${expiryZh}`,
      ];
    case "scheduled":
      return [`Scheduled for ${due}; it enters ${topic} then.`, `定时消息，将于 ${dueZh}进入 ${topic}。`];
    case "recalled":
      return [
        `Recalled at ${timeText(recalledMs)}; it was due in ${topic} at ${timeText(dueMs)}.`,
        `已于 ${timeText(recalledMs)} 撤回；原定 ${timeText(dueMs)} 进入 ${topic}。`,
      ];
    case "undecided":
      return [
        `In an undecided transaction, after ${checks}; it enters ${topic} when a producer of ${producers} commits.`,
        `事务未决，已回查 ${checkCount} 次；${producers} 的生产者提交后进入 ${topic}。`,
      ];
    case "rolled-back":
      return [
        `Rolled back by a producer of ${producers}${
          wasAbandoned ? " or by an operator" : ""
        }; it never enters ${topic}.`,
        `事务已被 ${producers} 的生产者${wasAbandoned ? "或运维人员" : ""}回滚，不会进入 ${topic}。`,
      ];
    case "abandoned":
      return [
        `Not in ${topic}: ${producers} left its transaction undecided through ${checks}.`,
        `未进入 ${topic}：回查 ${checkCount} 次后，${producers} 仍未决定该事务。`,
      ];
    case "copy":
      return [
        `A copy of a message of ${topic}; the original has expired, or is on another broker.`,
        `${topic} 中某条消息的副本；原消息已过期或位于其他 Broker。`,
      ];
  }
}

function expiryTexts(expiresMs: number | undefined, timeText: TimeText): Texts {
  if (expiresMs === undefined) return ["", ""];
  const [end, endZh] = dueTexts(expiresMs, timeText);
  return [
    ` Its time to live ${expiresMs > Date.now() ? "ends" : "ended"} at ${end}.`,
    `存活时间截至 ${endZh}。`,
  ];
}

export const STATUS_NAMES: Readonly<Record<DeliveryStatus, Texts>> = {
  waiting: ["waiting", "等待消费"],
  filtered: ["filtered out", "已过滤"],
  held: ["held", "处理中"],
  acknowledged: ["acknowledged", "已确认"],
  passed: ["passed", "已越过"],
  retrying: ["waiting for a retry", "等待重试"],
  dead: ["dead-lettered", "已成死信"],
  resent: ["resent", "已重发"],
  dropped: ["dropped", "已丢弃"],
  skipped: ["skipped", "已跳过"],
  expired: ["expired", "已过期"],
  unknown: ["unknown", "未知"],
};

/** What there is to say besides the state's name; may be empty. */
export function deliveryDetailTexts(outcome: DeliveryState, timeText: TimeText): Texts {
  const { resentMs } = outcome;
  const resend: Texts | false = resentMs !== undefined &&
    [`after a resend at ${timeText(resentMs)}`, `曾于 ${timeText(resentMs)} 重发`];
  const parts = [...partsOf(outcome, timeText), resend].filter((part) => part !== false);
  return [parts.map(([english]) => english).join(", "), parts.map(([, chinese]) => chinese).join("，")];
}

function partsOf(outcome: DeliveryState, timeText: TimeText): (Texts | false)[] {
  const { state, aheadCount, attempts = 0, untilMs, timeMs = 0 } = outcome;
  const [filter, cause] = [outcome.filter, outcome.cause].map((text) => printable(text ?? ""));
  const [client, clientZh] = holderTexts(outcome.client ?? "");
  const [until, untilZh] = dueTexts(untilMs ?? 0, timeText);
  const at: Texts = [`at ${timeText(timeMs)}`, timeText(timeMs)];
  switch (state) {
    case "waiting":
      if (aheadCount === undefined) return [];
      return [
        aheadCount === 0
          ? ["next in its queue", "队列中的下一条"]
          : [`behind ${aheadCount} more`, `前面还有 ${aheadCount} 条`],
      ];
    case "filtered":
      return [[`the group subscribes to ${filter}`, `订阅条件为 ${filter}`]];
    case "held":
      return [
        client !== "" && [`by ${client}`, `由 ${clientZh} 持有`],
        untilMs === undefined
          ? ["until it is acknowledged", "直到确认为止"]
          : [`until ${until}`, `直到 ${untilZh}`],
        attempts > 0 && [`attempt ${attempts}`, `第 ${attempts} 次尝试`],
      ];
    case "passed":
      if (outcome.timeMs !== undefined) {
        return [[`acknowledged, unless it expired first, ${at[0]}`, `已确认，也可能先于 ${at[1]} 过期`]];
      }
      return [[
        "acknowledged, unless filtered out or sent before the group began",
        "已确认，也可能被过滤或早于消费组开始消费",
      ]];
    case "retrying":
      return [
        attempts > 0 && [`failed ${attempts === 1 ? "once" : `${attempts} times`}`, `已失败 ${attempts} 次`],
        untilMs === undefined ? ["due now", "已到期"] : [`due at ${until}`, `重试时间 ${untilZh}`],
      ];
    case "dead":
      return [at, cause !== "" && [cause, cause]];
    case "resent":
    case "dropped":
    case "skipped":
      return [at, ["by an operator", "由运维人员操作"]];
    case "expired":
      return [at, ["at the end of its time to live", "存活时间已到"]];
    case "unknown":
      return [["only its broadcasting clients know their offsets", "广播模式下位点只保存在客户端"]];
    case "acknowledged":
      return [];
  }
}
