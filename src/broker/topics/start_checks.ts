// SPDX-License-Identifier: Apache-2.0
import { join } from "node:path";
import type { Clock } from "../../base/clock.ts";
import { asObject } from "../../protocol/bodies/json_fields.ts";
import type { Files } from "../../store/files/files.ts";
import { ConfigFileError, JsonFile } from "../files/json_file.ts";
import { getLogger } from "@logtape/logtape";

const logger = getLogger(["rmq", "broker"]);

const MAX_NAMED = 10;

/**
 * Warns of topics that have messages but are not in the table: the table was lost, belongs to another store,
 * or a crash interrupted their deletion.
 * @param path the table's file
 */
export function warnOfUnknownTopics(
  stored: readonly string[],
  topics: { has(topic: string): boolean },
  path: string,
  isSlave: boolean,
): void {
  // The MQTT server keeps its own records in queues without a topic.
  const unknown = stored.filter((topic) => !topics.has(topic) && !topic.startsWith("rmq_sys_mqtt~")).sort();
  if (unknown.length === 0) return;
  logger.warn(
    "{path}: topics that have messages in the store are not in it ({count}), and can't be consumed until {remedy}: {names}",
    {
      ...{ path, count: unknown.length, names: unknown.slice(0, MAX_NAMED).join(", ") },
      remedy: isSlave
        ? "they are copied from the master"
        : "they are recreated (rmq topic create NAME, with as many queues as before)",
    },
  );
}

/**
 * Rejects a store that hosts Apache's static topics. Their queue ids are cluster-wide and mapped to local
 * queues by `config/topicQueueMapping.json`; ignoring the mapping would put messages in the wrong queues.
 * @param directory the store's `config` directory
 * @throws ConfigFileError, without changing anything
 */
export function refuseStaticTopics(files: Files, clock: Clock, directory: string): void {
  // A bad store path is reported when the store is opened.
  if (files.stat(directory) === undefined) return;
  const path = join(directory, "topicQueueMapping.json");
  const hosted =
    new JsonFile(files, clock, path).load((object) =>
      Object.entries(asObject(object.topicQueueMappingInfoMap))
        .filter(([, mapping]) => Object.keys(asObject(asObject(mapping).hostedQueues)).length > 0)
        .map(([topic]) => topic)
    ) ?? [];
  if (hosted.length === 0) return;
  throw new ConfigFileError(
    path,
    `the store holds queues of static topics, which this broker does not support; nothing was changed. ` +
      `Topics: ${hosted.slice(0, MAX_NAMED).join(", ")}${hosted.length > MAX_NAMED ? ", …" : ""}`,
  );
}
