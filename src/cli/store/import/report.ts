// SPDX-License-Identifier: Apache-2.0
/** The preview of an import. */
import type { BrokerSettings } from "../../../config/broker_settings.ts";
import { isLightQueue } from "../../../store/dispatch/light_queues.ts";
import { counted } from "../../command/text.ts";
import type { TableName } from "./metadata.ts";
import type { Survey } from "./survey.ts";

/** What `--json` prints. A table's count is null if its JSON file is current. */
export function factsOf(survey: Survey, settings: BrokerSettings, wasClean: boolean) {
  const rows = (wanted: TableName) => survey.tables.find(({ name }) => name === wanted)?.rowCount ?? null;
  return {
    databases: [...survey.databases.keys()],
    topicCount: rows("topics"),
    groupCount: rows("groups"),
    offsetCount: rows("offsets"),
    queueCount: survey.queues.queues.length,
    timerCount: survey.timers.count,
    transactionCount: survey.halves.length,
    poppedCount: survey.pops.length,
    userCount: survey.userCount,
    rebuildsIndex: survey.hasIndex,
    warnings: [...warningsOf(survey, settings, wasClean)],
  };
}

export function describe(facts: ReturnType<typeof factsOf>): string {
  const parts = [
    [facts.topicCount, "topic"],
    [facts.groupCount, "group"],
    [facts.offsetCount, "consumer offset"],
    [facts.queueCount, "queue"],
    [facts.timerCount, "pending timed message"],
    [facts.transactionCount, "open transaction"],
    [facts.poppedCount, "unacknowledged popped message"],
    [facts.userCount, "user"],
  ] as const;
  const lines = parts.flatMap(([count, noun]) => count ? [counted(count, noun)] : []);
  if (facts.rebuildsIndex) lines.push("the index");
  return [
    `RocksDB in ${facts.databases.join(", ")}. To import:`,
    ...lines.length === 0 ? ["  nothing; the files are current"] : lines.map((line) => `  ${line}`),
    ...facts.warnings.map((warning) => `Warning: ${warning}.`),
    "",
  ].join("\n");
}

function* warningsOf({ timers, damageCount, queues }: Survey, settings: BrokerSettings, wasClean: boolean) {
  if (!wasClean) {
    yield "Apache did not stop cleanly, so its last changes to offsets, timers and POP state may be missing";
  }
  if (damageCount > 0) yield `the log is damaged in ${counted(damageCount, "place")}; see rmq store verify`;
  if (timers.lostCount > 0) yield `the log lacks ${counted(timers.lostCount, "pending timed message")}`;
  const lightCount = queues.queues.filter(({ topic }) => isLightQueue(topic)).length;
  if (lightCount > 0 && !settings.multiDispatch) {
    yield "the store has light queues; the broker needs enableLmq=true and enableMultiDispatch=true";
  }
  if (lightCount > settings.maxLightQueueCount) {
    yield `the store has ${lightCount} light queues; raise maxLmqConsumeQueueNum to create more`;
  }
}
