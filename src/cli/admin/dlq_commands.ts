// SPDX-License-Identifier: Apache-2.0
import { UsageError } from "../../base/usage_error.ts";
import { counted, formatAge } from "../command/text.ts";
import { adminCommand, brokerOptions, groupOperand, yesOption } from "./command.ts";
import { confirm } from "../command/confirm.ts";
import { timeRange } from "../command/time_range.ts";
import { applyResend, deadLetterGroups, previewResend } from "../../client/admin/dead_letters.ts";

const list = adminCommand({
  name: "list",
  summary: "List groups that have dead letters",
  operands: [{ name: "PATTERN", isOptional: true, kind: "group" }],
  options: brokerOptions,
  examples: [
    ["dlq list", "Count the dead letters of each group"],
    ["message tail '%DLQ%billing'", "Read the dead letters of one group"],
  ],
  json: `{"groups": [{"group", "topic", "messages", "lastMessageMs"}], "failures"}`,
  async run({ cluster, given, operands, out }) {
    const groups = await deadLetterGroups(cluster, { ...given, pattern: operands[0] });
    if (out.isJson) return await out.json({ groups, failures: cluster.failures });
    if (groups.length === 0) return await out.line("No group has dead letters.");
    const nowMs = Date.now();
    await out.table({
      columns: [
        { head: "GROUP", isFlexible: true },
        { head: "MESSAGES", isNumber: true },
        { head: "LAST", isNumber: true },
        { head: "TOPIC", isFlexible: true, isOptional: true },
      ],
      rows: groups.map((one) => [one.group, one.messages, formatAge(one.lastMessageMs, nowMs), one.topic]),
    });
  },
});

const resend = adminCommand({
  name: "resend",
  summary: "Redeliver dead letters to a group",
  help: "Sends copies to the group's retry topic, so no other group receives them. The dead letters " +
    "remain until they expire: select them by ID or time to avoid resending them twice. Apache " +
    "brokers since 5.1.1 dead-letter the copies again if the group consumes in order " +
    "(MessageListenerOrderly); stop the group a minute earlier, or use --to-topic.",
  operands: [groupOperand, { name: "ID", isOptional: true, isRepeated: true }],
  options: {
    all: { help: "Resend all dead letters" },
    from: { value: "TIME", help: "Only those dead-lettered since TIME: 2h (ago), 04:30, 2026-11-21T04:30" },
    to: { value: "TIME", help: "Only those dead-lettered before TIME" },
    "to-topic": { help: "Send to the original topic, and thus to all of its groups" },
    ...yesOption,
  },
  examples: [
    ["dlq resend billing --from 2h", "Resend the dead letters of the last two hours"],
    ["dlq resend billing AC11000200012A139A5C8E3B7F8C0000", "Resend one message"],
  ],
  json: `{"group", "resent": [{"messageId", "newMessageId", "topic"}], "failed": [{"messageId", "error"}],
 "failures"}`,
  async run({ cluster, given, operands, out, surroundings }) {
    const [group, ...ids] = operands;
    const range = timeRange(given, Date.now());
    if (ids.length === 0 && !given.all && range.fromMs === undefined && range.toMs === undefined) {
      throw new UsageError("select dead letters by ID, --from, --to or --all.");
    }
    const plan = await previewResend(cluster, { group, ids, ...range, isToTopic: given["to-topic"] });
    const letters = counted(plan.letters.length, "dead letter");
    await confirm(surroundings, given.yes, `Resend ${letters} to ${group}`);
    const { resent, failed } = await applyResend(cluster, plan);
    if (out.isJson) await out.json({ group, resent, failed, failures: cluster.failures });
    else await out.line(`Resent ${resent.length} of ${letters} to ${group}.`);
    for (const { messageId, error } of failed) {
      surroundings.complain(`rmq dlq resend: ${messageId}: ${error}\n`);
    }
    return failed.length > 0 ? 1 : 0;
  },
});

export const dlqCommands = [list, resend];
