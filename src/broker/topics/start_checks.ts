// SPDX-License-Identifier: Apache-2.0
import { getLogger } from "@logtape/logtape";
import { isPrivateQueueName } from "../../protocol/message/private_topics.ts";
import type { Topics } from "./topics.ts";

const logger = getLogger(["rmq", "broker"]);

const MAX_NAMED = 10;

/**
 * Warns of topics that have messages but are not in the table: the table was lost, belongs to another store,
 * or a crash interrupted their deletion.
 * @param path the table's file
 */
export function warnOfUnknownTopics(
  stored: readonly string[],
  topics: Pick<Topics, "has">,
  path: string,
  isSlave: boolean,
): void {
  const unknown = stored.filter((topic) => !topics.has(topic) && !isPrivateQueueName(topic)).sort();
  if (unknown.length === 0) return;
  logger.warn(
    "{path}: topics that have messages in the store are not in it ({count}), and can't be consumed until {remedy}: {names}",
    {
      path,
      count: unknown.length,
      names: unknown.slice(0, MAX_NAMED).join(", "),
      remedy: isSlave
        ? "they are copied from the master"
        : "they are recreated (rmq topic create NAME, with as many queues as before)",
    },
  );
}
