// SPDX-License-Identifier: Apache-2.0
/** A group's status as text and JSON, for `rmq group show` and `rmq group lag`. */
import { holdupOf, isHarmless, isSkippable } from "../../../admin/groups/group_holdup.ts";
import { type GroupStatus, modeText, sortedMembers } from "../../../admin/groups/group_status.ts";
import { rmqCommand } from "../../../base/text/command_line.ts";
import { brokerOfJmsMember } from "../../../protocol/jms_groups.ts";
import type { Output } from "../../command/output.ts";
import { formatDuration } from "../../command/text.ts";

/** Keys of a status in JSON, for help texts. */
export const STATUS_JSON =
  `"ready", "unacknowledged", "retrying", "dead", "oldestUnacknowledgedMs", "isExact",
  "holdup": {"code": idle|moving|unknown|paused|no-consumer|stranded|quota|
   at-limit|blocked|unacknowledged|not-fetched|retrying, "text",
   "message": {"topic", "broker", "queueId", "offset", "messageId", "client", "attempts"}}`;

export function statusJson(status: GroupStatus) {
  const { ready, unacknowledged, retrying, dead, oldestUnacknowledgedMs = null, isExact } = status;
  const { code, sentence: [text], message: head } = holdupOf(status);
  const message = head === undefined ? null : {
    topic: head.topic,
    broker: head.broker,
    queueId: head.queueId,
    offset: head.offset,
    messageId: head.messageId ?? null,
    client: head.client ?? null,
    attempts: head.attempts ?? null,
  };
  return {
    ready,
    unacknowledged,
    retrying,
    dead,
    oldestUnacknowledgedMs,
    isExact,
    holdup: { code, text, message },
  };
}

/** The age of the oldest unacknowledged message. */
export function oldestText({ oldestUnacknowledgedMs }: GroupStatus): string {
  return formatDuration(oldestUnacknowledgedMs && Date.now() - oldestUnacknowledgedMs);
}

export async function showStatus(out: Output, status: GroupStatus): Promise<void> {
  const { ready, unacknowledged, retrying, dead, oldestUnacknowledgedMs } = status;
  const oldest = oldestUnacknowledgedMs === undefined ? "" : `, the oldest is ${oldestText(status)} old`;
  await out.facts([
    ["Consumes", modeText(status)],
    ["Ready", ready],
    ["Unacknowledged", `${unacknowledged}${oldest}`],
    ["Retrying", retrying],
    ["Dead letters", dead],
  ]);
  const { code, sentence: [sentence] } = holdupOf(status);
  await out.line();
  await out.line(isHarmless(code) ? sentence : out.colour(sentence, "yellow"));
  for (const command of nextCommands(status)) await out.line(`  ${command}`);
}

const MAX_SHOWN_MEMBERS = 50;

/** The members of a broadcasting group, if it has any. */
export async function showMembers(out: Output, status: GroupStatus): Promise<void> {
  const members = sortedMembers(status);
  if (members.length === 0) return;
  await out.line();
  await out.table({
    columns: [
      { head: "MEMBER", isFlexible: true },
      ...["READY", "UNACKED", "RETRYING"].map((head) => ({ head, isNumber: true } as const)),
      { head: "STATE" },
    ],
    rows: members.slice(0, MAX_SHOWN_MEMBERS).map((member) => {
      const { clientId, ready, unacknowledged, retrying, keptUntilMs } = member;
      const state = keptUntilMs === undefined
        ? "present"
        : `left, kept for ${formatDuration(Math.max(0, keptUntilMs - Date.now()))}`;
      return [clientId, ready, unacknowledged, retrying, state];
    }),
  });
  if (members.length > MAX_SHOWN_MEMBERS) {
    await out.line(`${MAX_SHOWN_MEMBERS} of ${members.length} members; --json lists all.`);
  }
}

function nextCommands(status: GroupStatus): string[] {
  const { group } = status;
  const { code, message } = holdupOf(status);
  if (code === "paused") return [rmqCommand`group resume ${group}`];
  if (code === "stranded") return [rmqCommand`topic show ${status.stranded!.topic}`];
  if (code === "quota") return ["rmq quota list"];
  if (message === undefined) return [];
  const place = [message.topic, message.queueId, message.offset];
  const look = rmqCommand`message at ${place} -b ${message.broker}`;
  const skip = status.mode === "mqtt"
    ? rmqCommand`group skip ${group} ${place} -b ${message.broker}`
    : rmqCommand`group skip ${group} ${place} -b ${message.broker} --dead-letter`;
  const isWithJms = brokerOfJmsMember(message.client ?? "") !== undefined;
  return [
    look,
    ...isWithJms ? ["rmq client list --protocol jms"] : [],
    ...isSkippable(status) ? [skip] : [],
  ];
}
