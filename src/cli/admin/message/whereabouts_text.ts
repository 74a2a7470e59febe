// SPDX-License-Identifier: Apache-2.0
/** Where a message is and what has become of it, as text and JSON. */
import { rmqCommand } from "../../../base/text/command_line.ts";
import { printable } from "../../../base/text/printable.ts";
import { messageJson } from "../../../admin/messages/message_json.ts";
import type { Located } from "../../../admin/messages/message_locating.ts";
import {
  deliveryDetailTexts,
  STATUS_NAMES,
  whereaboutsTexts,
} from "../../../admin/messages/whereabouts_text.ts";
import type { Output } from "../../command/output.ts";
import { formatTime } from "../../command/text.ts";

/** What `locatedJson` adds to a message, for help texts. */
export const WHEREABOUTS_JSON = `Each message also has these keys, as far as they apply:
"whereabouts": {"topic", "dueMs", "expiresMs", "recalledMs", "recallHandle", "producerGroup", "checkCount",
 "state": stored|scheduled|recalled|undecided|
  rolled-back|abandoned|copy,
 "groups": [{"group", "aheadCount", "filter", "client", "attempts", "untilMs", "timeMs", "cause", "resentMs",
  "state": waiting|filtered|held|acknowledged|passed|
   retrying|dead|resent|dropped|skipped|expired|unknown}]}`;

export function locatedJson({ broker, message, whereabouts }: Located) {
  const { topic, state, dueMs, expiresMs, recalledMs, recallHandle, producerGroup, checkCount } = whereabouts;
  const groups = whereabouts.groups.map(({ place: _, broker: __, ...outcome }) => outcome);
  return {
    ...messageJson(message, broker),
    whereabouts: {
      topic,
      state,
      dueMs,
      expiresMs,
      recalledMs,
      recallHandle,
      producerGroup,
      checkCount,
      groups,
    },
  };
}

export async function showWhereabouts(
  out: Output,
  { broker, whereabouts }: Located,
  indent = "",
): Promise<void> {
  const { state, groups, hasMoreGroups, recallHandle, messageId = "" } = whereabouts;
  const say = (text: string) => out.line(indent + text);
  await say(printable(whereaboutsTexts(whereabouts, broker, formatTime)[0]));
  if (recallHandle !== undefined) await say(`  ${rmqCommand`message recall ${messageId}`}`);
  const width = Math.max(0, ...groups.map(({ group }) => group.length));
  for (const outcome of groups) {
    const [name] = STATUS_NAMES[outcome.state];
    const [detail] = deliveryDetailTexts(outcome, formatTime);
    const shown = outcome.state === "dead" ? out.colour(name, "red") : name;
    await say(`  ${printable(outcome.group).padEnd(width)}  ${shown}${detail && `: ${detail}`}`);
  }
  if (hasMoreGroups) await say("  and more groups");
  if (state === "stored" && groups.length === 0) await say("  No group is known to consume it.");
}
