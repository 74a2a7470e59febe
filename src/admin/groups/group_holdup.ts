// SPDX-License-Identifier: Apache-2.0
/** Says in one sentence what holds a group up. */
import { printable } from "../../base/text/printable.ts";
import { Suspicion, suspicionOf } from "../../protocol/bodies/group_status.ts";
import { isJmsGroup } from "../../protocol/jms_groups.ts";
import { durationTexts } from "../duration_texts.ts";
import type { Texts } from "../checks/findings.ts";
import { type GroupStatus, unfinishedCount } from "./group_status.ts";
import { holderTexts } from "./holder_texts.ts";

export type HoldupCode =
  /** The group has finished all messages. */
  | "idle"
  /** The group has messages, and nothing points to a fault. */
  | "moving"
  /** The brokers can't tell: they are Apache's, or the group's clients keep their own offsets. */
  | "unknown"
  | "paused"
  | "no-consumer"
  /** Messages lie in queues beyond their topic's read queues. */
  | "stranded"
  /** A quota delays its reads. */
  | "quota"
  /** The group has too many unacknowledged messages to get new ones. */
  | "at-limit"
  /** Later messages wait for one that keeps failing or is not acknowledged. */
  | "blocked"
  /** A message has been with a consumer for long. */
  | "unacknowledged"
  /** Consumers are connected, and leave a queue alone. */
  | "not-fetched"
  /** Messages fail and are retried, while others go on. */
  | "retrying";

export interface Holdup {
  readonly code: HoldupCode;
  readonly sentence: Texts;
  /** Since when it has lasted, at least; undefined if that is unknown. */
  readonly sinceMs?: number | undefined;
  /** The message that the sentence names. */
  readonly message?: GroupStatus["head"];
}

type Head = NonNullable<GroupStatus["head"]>;

/** The codes that need no attention. */
export function isHarmless(code: HoldupCode): boolean {
  return code === "idle" || code === "moving" || code === "unknown";
}

/** Whether skipping the message that the holdup names is a remedy. */
export function isSkippable(status: GroupStatus): boolean {
  const { code, message } = holdupOf(status);
  return message !== undefined && code !== "not-fetched";
}

export function holdupOf(status: GroupStatus, nowMs = Date.now()): Holdup {
  const { mode, head, isPaused, memberCount, unacknowledged } = status;
  const [left, leftZh] = messages(unfinishedCount(status));
  if (isPaused) {
    return { code: "paused", sentence: [`It is paused, with ${left} left.`, `已暂停，剩余 ${leftZh}。`] };
  }
  if (mode === "broadcast") {
    return {
      code: "unknown",
      sentence: ["It broadcasts, so only its clients know their offsets.", "广播模式下位点只保存在客户端。"],
    };
  }
  if (unfinishedCount(status) === 0) {
    return { code: "idle", sentence: ["It has finished all its messages.", "所有消息均已处理完毕。"] };
  }
  if (status.stranded !== undefined) {
    const [count, countZh] = messages(status.stranded.count);
    const { topic } = status.stranded;
    return {
      code: "stranded",
      sentence: [
        `It can't reach ${count}, because ${topic} has too few read queues.`,
        `${topic} 的读队列过少，有 ${countZh}无法消费。`,
      ],
    };
  }
  // A gRPC consumer without a telemetry stream is no member, but holds messages.
  if (memberCount === 0 && (unacknowledged === 0 || mode === "mqtt" || isJmsGroup(status.group))) {
    return {
      code: "no-consumer",
      sentence: [`No consumer is connected, with ${left} left.`, `没有消费者在线，剩余 ${leftZh}。`],
    };
  }
  if (status.quota !== undefined && status.ready > 0) {
    const quota = printable(status.quota);
    return {
      code: "quota",
      sentence: [
        `A quota holds it back, with ${left} left: ${quota}.`,
        `受配额限制，剩余 ${leftZh}：${quota}。`,
      ],
    };
  }
  if (head !== undefined) return holdupAt(status, head, nowMs);
  if (status.isExact) return status.retrying > 0 ? retrying(status) : MOVING;
  return {
    code: "unknown",
    sentence: [
      `It has ${left} left; Apache brokers don't tell which one holds it up.`,
      `剩余 ${leftZh}；Apache Broker 无法指出是哪条消息造成阻塞。`,
    ],
  };
}

const MOVING: Holdup = { code: "moving", sentence: ["Nothing holds it up.", "没有阻塞。"] };

function holdupAt(status: GroupStatus, message: Head, nowMs: number): Holdup {
  const { sinceMs, isOrdered, laterCount, state } = message;
  const suspicion = suspicionOf(message, nowMs);
  const [time, timeZh] = durationTexts(nowMs - sinceMs);
  const [place, placeZh] = placeOf(message);
  const [outcome, outcomeZh] = state === "retrying" ? failureOf(message) : holdingOf(message, nowMs);
  const [held, heldZh] = messages(status.unacknowledged);
  const holdup = (code: HoldupCode, ...sentence: Texts): Holdup => ({ code, sentence, sinceMs, message });
  if (status.isAtLimit) {
    return holdup(
      "at-limit",
      `It gets no new messages until it acknowledges some of its ${held}; ${place} ${outcome}.`,
      `${heldZh}未确认，已达上限，不再投递新消息；${placeZh}${outcomeZh}。`,
    );
  }
  if (isOrdered && suspicion >= Suspicion.HELD_LONG) {
    const [later, laterZh] = messages(laterCount);
    return holdup(
      "blocked",
      `It consumes in order, and ${place} ${outcome}, with ${later} after it in that queue.`,
      `顺序消费被阻塞：${placeZh}${outcomeZh}，该队列其后还有 ${laterZh}。`,
    );
  }
  if (suspicion === Suspicion.HELD_LONG) {
    return holdup(
      "unacknowledged",
      `It has not acknowledged ${held}; ${place} ${outcome}.`,
      `${heldZh}未确认；${placeZh}${outcomeZh}。`,
    );
  }
  if (suspicion === Suspicion.NOT_FETCHED && message.member !== undefined) {
    const member = printable(message.member);
    return holdup(
      "not-fetched",
      `For ${time}, the member ${member} has not fetched ${place}.`,
      `成员 ${member} 已有 ${timeZh}未拉取${placeZh}。`,
    );
  }
  if (suspicion === Suspicion.NOT_FETCHED) {
    return holdup(
      "not-fetched",
      `Consumers are connected, but for ${time} none has fetched ${place}.`,
      `消费者在线，但已有 ${timeZh}无人拉取 ${placeZh.trimEnd()}。`,
    );
  }
  if (suspicion === Suspicion.FAILS) {
    return holdup(
      "retrying",
      `Messages fail and are retried; ${place} ${outcome}.`,
      `消息消费失败，正在重试；${placeZh}${outcomeZh}。`,
    );
  }
  return status.retrying > 0 ? retrying(status) : MOVING;
}

function retrying({ retrying: count }: GroupStatus): Holdup {
  const [failed, failedZh] = messages(count);
  return {
    code: "retrying",
    sentence: [`It waits to retry ${failed} that failed.`, `${failedZh}消费失败，等待重试。`],
  };
}

function placeOf({ topic, broker, queueId, offset }: Head): Texts {
  return [
    `message ${offset} of ${topic} ${broker}/${queueId}`,
    `${topic} ${broker}/${queueId} 的消息 ${offset} `,
  ];
}

function failureOf({ attempts = 0 }: Head): Texts {
  if (attempts === 0) return ["waits for its next attempt", "等待再次投递"];
  return [`has failed ${attempts === 1 ? "once" : `${attempts} times`}`, `已失败 ${attempts} 次`];
}

function holdingOf({ client, attempts = 0, sinceMs, state }: Head, nowMs: number): Texts {
  if (state === "ready") return ["is next", "是下一条"];
  const [who, whoZh] = client === undefined
    ? ["a consumer", "消费者"]
    : [holderTexts(client)[0], ` ${holderTexts(client)[1]} `];
  if (attempts > 1) return [`is with ${who} at attempt ${attempts}`, `由${whoZh}持有，第 ${attempts} 次尝试`];
  const [time, timeZh] = durationTexts(nowMs - sinceMs);
  return [`has been with ${who} for ${time}`, `已由${whoZh}持有 ${timeZh}`];
}

function messages(count: number): Texts {
  const number = count.toLocaleString("en");
  return [`${number} message${count === 1 ? "" : "s"}`, `${number} 条消息`];
}
