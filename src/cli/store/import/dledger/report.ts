// SPDX-License-Identifier: Apache-2.0
/** The preview of a DLedger import. */
import { printable } from "../../../../base/text/printable.ts";
import { counted, formatBytes, listed } from "../../../command/text.ts";
import { type Survey, unlistedTopics } from "./survey.ts";

/** What `--json` prints. @param peerCount the size of the group, by its configuration */
export function factsOf(survey: Survey, peerCount: number) {
  const { member, tablesFrom, ends } = survey;
  const lastIndex = survey.runs.at(-1)?.last.index ?? -1;
  return {
    members: Array.from(ends, ([{ directory, id, committedIndex }, last]) => ({
      directory,
      id,
      lastTerm: last?.term ?? -1,
      lastIndex: last?.index ?? -1,
      committedIndex,
    })),
    logFrom: member.directory,
    tablesFrom: tablesFrom.directory,
    messageCount: survey.messageCount,
    byteCount: survey.byteCount,
    uncommittedCount: Math.max(0, lastIndex - member.committedIndex),
    queueCount: survey.queues.length,
    topicCount: tablesFrom.tables.topics?.size ?? 0,
    offsetCount: tablesFrom.tables.consumerOffsets.length,
    warnings: [...warningsOf(survey, lastIndex, peerCount)],
  };
}

export function describe(facts: ReturnType<typeof factsOf>): string {
  const { members, uncommittedCount } = facts;
  const uncommitted = `${uncommittedCount} of them beyond the checkpoint, which may have been acknowledged`;
  return [
    ...members.map(({ id, directory, lastTerm, lastIndex, committedIndex }) =>
      `DLedger member ${id} in ${directory}: last term ${lastTerm}, last index ${lastIndex}, ` +
      `committed ${committedIndex}`
    ),
    `To import from ${facts.logFrom}${members.length > 1 ? ", the most complete:" : ":"}`,
    `  ${counted(facts.messageCount, "message")} (${formatBytes(facts.byteCount)})`,
    ...uncommittedCount > 0 ? [`  ${uncommitted}`] : [],
    `  ${counted(facts.queueCount, "queue")}`,
    ...facts.tablesFrom === facts.logFrom ? [] : [`From ${facts.tablesFrom}, whose tables are used:`],
    `  ${counted(facts.topicCount, "topic")}`,
    `  ${counted(facts.offsetCount, "consumer offset")}`,
    ...facts.warnings.map((warning) => `Warning: ${warning}.`),
  ].map((line) => `${printable(line)}\n`).join("");
}

function* warningsOf(survey: Survey, lastIndex: number, peerCount: number) {
  const { member, tablesFrom, ends } = survey;
  const majority = Math.floor(peerCount / 2) + 1;
  if (ends.size < majority) {
    yield `another member may have more. Compare at least ${majority} of the ${peerCount}: the highest term ` +
      "wins, then the highest index";
  }
  if (lastIndex < member.committedIndex) {
    yield `the log ends at entry ${lastIndex}, but ${member.committedIndex} was committed; another member has more`;
  }
  if (tablesFrom.hasCrashed) {
    yield "Apache did not stop cleanly, so consumers and delayed messages may repeat its last seconds";
  }
  if (tablesFrom.tables.consumerOffsets.length === 0) {
    yield "there are no consumer offsets. If the last leader has some, name its store with --tables-from";
  }
  const unlisted = unlistedTopics(survey);
  if (unlisted.length > 0) {
    yield `the tables lack ${listed(unlisted)}. Create these topics afterwards to read their messages`;
  }
}
