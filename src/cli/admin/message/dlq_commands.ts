// SPDX-License-Identifier: Apache-2.0
import { printable } from "../../../base/text/printable.ts";
import { UsageError } from "../../../base/usage_error.ts";
import { applyResend, HELD_BACK, planResend } from "../../../admin/messages/dead_letter_resend.ts";
import {
  applyDrop,
  deadLetterGroups,
  isOpen,
  noMatchingLetters,
  planDrop,
  requireLetters,
} from "../../../admin/messages/dead_letters.ts";
import {
  type Letter,
  type LetterChoice,
  PagedLetters,
  selectLetters,
} from "../../../admin/messages/letter_selection.ts";
import { describeError } from "../../../admin/checks/sentences.ts";
import { messageJson } from "../../../admin/messages/message_json.ts";
import { Property } from "../../../protocol/message/properties.ts";
import { DEAD_LETTER_CAUSE, letterOriginOf } from "../../../protocol/message/retry_topic.ts";
import type { Given } from "../../command/args.ts";
import type { Surroundings } from "../../command/command.ts";
import { confirm } from "../../command/confirm.ts";
import type { Output } from "../../command/output.ts";
import { counted, formatAge, formatTime, listed } from "../../command/text.ts";
import { timeRange } from "../../command/time_range.ts";
import { adminCommand, brokerOptions, groupOperand, numberOption, yesOption } from "../command.ts";
import { bodyText, MESSAGE_JSON } from "./text.ts";

const DEFAULT_LIMIT = 100;

const operands = [groupOperand, { name: "ID", isOptional: true, isRepeated: true }] as const;

const timeOptions = {
  from: { value: "TIME", help: "Only those dead-lettered since TIME: 2h (ago), 04:30, 2026-11-21T04:30" },
  to: { value: "TIME", help: "Only those dead-lettered before TIME" },
} as const;

const list = adminCommand({
  name: "list",
  summary: "List groups that have dead letters",
  help: "Letters that were resent or dropped do not count, except on Apache brokers.",
  operands: [{ name: "PATTERN", isOptional: true, kind: "group" }],
  options: brokerOptions,
  examples: [
    ["dlq list", "Count the dead letters of each group"],
    ["dlq show billing", "List the dead letters of one group"],
  ],
  json: `{"groups": [{"group", "topic", "messages", "lastMessageMs"}], "failures"}`,
  isListing: true,
  async run({ cluster, given, operands, out }) {
    const groups = await deadLetterGroups(cluster, { ...given, pattern: operands[0] });
    if (out.isJson) return await out.json({ groups, failures: cluster.failures });
    if (groups.length === 0) {
      return await out.line(cluster.nothing("No group has dead letters.", "a group has dead letters"));
    }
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

const show = adminCommand({
  name: "show",
  summary: "List the dead letters of a group",
  help: "Oldest first. `rmq message get ID` shows a letter in full.",
  operands,
  options: {
    ...timeOptions,
    all: { short: "a", help: "Include letters that were resent or dropped" },
    limit: { value: "N", help: `List at most N letters (default ${DEFAULT_LIMIT})` },
  },
  examples: [["dlq show billing --from 2h", "List what billing has given up on in the last two hours"]],
  json: `{"group", "letters": [{"originTopic", "cause", "state": dead|resent|dropped, "settledMs",
  "message": ${MESSAGE_JSON}}],
 "isCut", "failures"}`,
  async run({ cluster, given, operands: [group, ...ids], out }) {
    const limit = numberOption("--limit", given.limit, DEFAULT_LIMIT, { min: 1 });
    const choice = {
      group,
      ids,
      ...timeRange(given, Date.now()),
      includesSettled: given.all,
      maxCount: limit + 1,
    };
    const found = await selectLetters(cluster, choice);
    const [letters, isCut] = [found.slice(0, limit), found.length > limit];
    if (out.isJson) {
      const json = letters.map((letter) => letterJson(group, letter));
      return await out.json({ group, letters: json, isCut, failures: cluster.failures });
    }
    if (letters.length === 0) return await out.line(noMatchingLetters(cluster, group));
    await showLetters(out, group, letters);
    if (isCut) await out.line(`These are the first ${limit}; see --limit and --from.`);
  },
});

function letterJson(group: string, { broker, message, settled }: Letter) {
  return {
    originTopic: letterOriginOf(message.properties, group) ?? null,
    cause: message.properties.get(DEAD_LETTER_CAUSE) ?? null,
    state: settled?.action ?? "dead",
    settledMs: settled?.timeMs ?? null,
    message: messageJson(message, broker.name),
  };
}

async function showLetters(out: Output, group: string, letters: readonly Letter[]): Promise<void> {
  const hasSettled = letters.some(({ settled }) => settled !== undefined);
  await out.table({
    columns: [
      { head: "DIED" },
      { head: "ID" },
      ...hasSettled ? [{ head: "STATE" }] : [],
      { head: "TOPIC", isFlexible: true },
      { head: "KEYS", isFlexible: true, isOptional: true },
      { head: "CAUSE", isFlexible: true, isOptional: true },
      { head: "BODY", isFlexible: true, isOptional: true },
    ],
    rows: letters.map(({ message, settled }) => [
      formatTime(message.storeTimestampMs),
      printable(message.messageId),
      ...hasSettled ? [settled?.action ?? "dead"] : [],
      ...[
        letterOriginOf(message.properties, group),
        message.properties.get(Property.KEYS),
        message.properties.get(DEAD_LETTER_CAUSE),
      ].map((text) => printable(text ?? "-")),
      bodyText(message),
    ]),
  });
}

const resend = adminCommand({
  name: "resend",
  summary: "Redeliver dead letters to a group",
  help: "Only this group gets the copies, also if its consumers start later. A resent letter is done: it " +
    "leaves the list, and is sent again only if you name its ID. Apache brokers keep no such record, so select " +
    "by ID or time there. Since 5.1.1, they also dead-letter the copies again if the group consumes in order " +
    "(MessageListenerOrderly); stop the group a minute earlier, or use --to-topic.",
  operands,
  options: {
    all: { help: "Resend all dead letters" },
    ...timeOptions,
    "to-topic": { help: "Send to the original topic, and thus to all of its groups" },
    "dry-run": { help: "List the letters and where they would go, without sending them" },
    ...yesOption,
  },
  examples: [
    ["dlq resend billing --all --dry-run", "See what would be sent"],
    ["dlq resend billing --from 2h", "Resend the dead letters of the last two hours"],
    ["dlq resend billing AC11000200012A139A5C8E3B7F8C0000", "Resend one message"],
  ],
  json: `{"group", "isDryRun", "resent": [{"messageId", "newMessageId", "topic"}],
 "failed": [{"messageId", "error"}], "failures"}`,
  async run({ cluster, given, operands, out, surroundings }) {
    const request = { ...choiceOf(operands, given), isToTopic: given["to-topic"] };
    const { group } = request;
    const isDryRun = given["dry-run"];
    const selection = new PagedLetters(cluster, request);
    const topics = new Set<string>();
    // Only JSON names each letter.
    const resent: { messageId: string; newMessageId: string | null; topic: string | null }[] = [];
    for await (const page of selection.survey()) {
      if (page === selection.first) await requireLetters(cluster, request, page);
      const { targets } = await planResend(cluster, request, page);
      for (const letter of page) {
        const topic = targets.get(letter) ?? null;
        if (topic !== null) topics.add(topic);
        if (isDryRun && out.isJson) {
          resent.push({ messageId: letter.message.messageId, newMessageId: null, topic });
        }
      }
    }
    if (selection.count === 0) throw new Error(noMatchingLetters(cluster, group));
    const letters = counted(selection.count, "dead letter");
    const receivers = request.isToTopic ? `all groups of ${listed(topics)}` : group;
    if (isDryRun) {
      if (out.isJson) {
        return await out.json({ group, isDryRun, resent, failed: [], failures: cluster.failures });
      }
      await showLetters(out, group, selection.first.slice(0, DEFAULT_LIMIT));
      return await out.line(`Would resend ${letters} to ${receivers}.`);
    }
    await confirm(surroundings, given.yes, `Resend ${letters} to ${receivers}`);
    let count = 0;
    const run = { hasCopyInDoubt: false };
    const failed = await changePages(selection, async (page) => {
      const done = await applyResend(cluster, await planResend(cluster, request, page), run);
      count += done.resent.length;
      if (out.isJson) resent.push(...done.resent);
      return done.failed;
    });
    if (out.isJson) await out.json({ group, isDryRun, resent, failed, failures: cluster.failures });
    else await out.line(`Resent ${count} of ${letters} to ${receivers}.`);
    return complainOf(failed, "resend", surroundings);
  },
});

const drop = adminCommand({
  name: "drop",
  summary: "Give up dead letters for good",
  help:
    "They leave the list and the count. Until they expire, `rmq dlq show --all` lists them, and they can " +
    "be resent by ID. Not supported by Apache brokers.",
  operands,
  options: { all: { help: "Drop all dead letters" }, ...timeOptions, ...yesOption },
  examples: [["dlq drop billing --to 2026-11-21", "Drop the dead letters from before that day"]],
  json: `{"group", "dropped": [ids], "failed": [{"messageId", "error"}], "failures"}`,
  async run({ cluster, given, operands, out, surroundings }) {
    const choice = choiceOf(operands, given);
    const { group } = choice;
    const selection = new PagedLetters(cluster, choice);
    let openCount = 0;
    for await (const page of selection.survey()) {
      const open = page.filter(isOpen);
      if (openCount === 0) await requireLetters(cluster, choice, open);
      await planDrop(group, open);
      openCount += open.length;
    }
    if (openCount === 0) throw new Error(noMatchingLetters(cluster, group));
    const letters = counted(openCount, "dead letter");
    await confirm(surroundings, given.yes, `Drop ${letters} of ${group}`);
    const dropped: string[] = [];
    let count = 0;
    const failed = await changePages(selection, async (page) => {
      const done = await applyDrop({ group, letters: page.filter(isOpen) });
      count += done.dropped.length;
      if (out.isJson) dropped.push(...done.dropped);
      return done.failed;
    });
    if (out.isJson) await out.json({ group, dropped, failed, failures: cluster.failures });
    else await out.line(`Dropped ${count} of ${letters} of ${group}.`);
    return complainOf(failed, "drop", surroundings);
  },
});

interface Failed {
  readonly messageId: string;
  readonly error: string;
}

/** A page that fails as a whole must not hide what was done before it. @returns the letters that have failed */
async function changePages(
  selection: PagedLetters,
  change: (page: readonly Letter[]) => Promise<readonly Failed[]>,
): Promise<Failed[]> {
  const failed: Failed[] = [];
  for await (const page of selection.again()) {
    const allFailed = (error: unknown) =>
      page.map(({ message: { messageId } }) => ({ messageId, error: describeError(error) }));
    failed.push(...await change(page).catch(allFailed));
  }
  return failed;
}

/** @throws UsageError */
function choiceOf(
  [group, ...ids]: readonly string[],
  given: Given<typeof timeOptions> & { all: boolean },
): LetterChoice {
  const range = timeRange(given, Date.now());
  if (ids.length === 0 && !given.all && range.fromMs === undefined && range.toMs === undefined) {
    throw new UsageError("select dead letters by ID, --from, --to or --all.");
  }
  return { group, ids, ...range };
}

/** @returns the exit status, unless that is up to the cluster's failures */
function complainOf(
  failed: readonly Failed[],
  command: string,
  { complain }: Surroundings,
): number | undefined {
  const tried = failed.filter(({ error }) => error !== HELD_BACK);
  for (const { messageId, error } of tried) {
    complain(`rmq dlq ${command}: ${printable(`${messageId}: ${error}`)}\n`);
  }
  const heldCount = failed.length - tried.length;
  if (heldCount > 0) complain(`rmq dlq ${command}: ${counted(heldCount, "dead letter")}: ${HELD_BACK}\n`);
  return failed.length > 0 ? 1 : undefined;
}

export const dlqCommands = [list, show, resend, drop];
