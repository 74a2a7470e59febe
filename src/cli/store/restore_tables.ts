// SPDX-License-Identifier: Apache-2.0
/** Brings the tables of a backup up to a later moment, using those of the backup after that moment. */
import { rmSync } from "node:fs";
import { basename, join } from "node:path";
import { topicKey } from "../../broker/catalog/definitions.ts";
import { CATALOG_FORMAT } from "../../broker/catalog/row_file.ts";
import { encodeChange, type TableFormat } from "../../broker/state/table_changes.ts";
import { TableJournal } from "../../broker/state/table_journal.ts";
import { GROUPS_FORMAT } from "../../broker/groups/groups_format.ts";
import { jsonOf, NO_OFFSET, tableOf } from "../../broker/offsets/offset_table.ts";
import { TOPICS_FORMAT } from "../../broker/topics/topics_file.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import type { TopicConfig } from "../../protocol/bodies/topic_config.ts";
import { encodeJson } from "../../protocol/java_json.ts";
import { isBrokerGroup } from "../../protocol/topic_name.ts";
import { diskFiles as files } from "../../store/files/disk_files.ts";
import { makeDurableDirectory } from "../../store/files/make_directory.ts";
import { OwnFiles, ownPath } from "../../store/files/own_files.ts";
import { diskReader } from "../../store/inspect/reader.ts";
import { isStorableName } from "../../store/queues/queue_files.ts";
import { readJournaled, readTables } from "./tables.ts";

/**
 * Adds later topics and groups, applies the deletions that the restored log has passed, and starts later
 * consumer offsets at 0: a group without an offset would skip to the end.
 * @param later a directory with the later backup's `config` and `rmq`
 */
export function advanceTables(directory: string, later: string, logEnd: number): void {
  makeDurableDirectory(files, join(directory, "config"));
  const [ours, theirs] = [directory, later].map((path) => readTables(diskReader(), path));
  const ends = new Map(ours.deletedUpTo);
  const deleted = [...theirs.deletedUpTo ?? []].filter(([topic, end]) =>
    end < logEnd && end !== ends.get(topic)
  );
  for (const [topic, end] of deleted) ends.set(topic, end);
  const gone = new Set(deleted.map(([topic]) => topic));
  if (gone.size > 0) files.replace(ownPath(directory, OwnFiles.deletedTopics), encodeJson({ ends }));
  // A topic of the same name would inherit the keys.
  for (const topic of [...gone].filter(isStorableName)) {
    for (const part of ["compactionLog", "compactionCq"]) {
      const parent = join(directory, "compaction", part);
      if (files.stat(join(parent, topic)) === undefined) continue;
      rmSync(join(parent, topic), { recursive: true });
      files.syncDirectory(parent);
    }
  }
  addRows(TOPICS_FORMAT, directory, later, gone, unlisted);
  addRows(GROUPS_FORMAT, directory, later, new Set());
  addRows(CATALOG_FORMAT, directory, later, new Set([...gone].map(topicKey)));

  const offsets = tableOf(ours.consumerOffsets.filter(({ topic }) => !gone.has(topic)));
  for (const { group, topic, queueId } of theirs.consumerOffsets) {
    const isNew = offsets.get(group, topic, queueId) === NO_OFFSET && !isBrokerGroup(group);
    if (isNew) offsets.set(group, topic, queueId, 0);
  }
  // A journal of offsets applies only to the file that it was written for, so the old one is ignored.
  const table = {
    offsetTable: new Map(jsonOf(offsets)),
    dataVersion: DataVersion.fromJson(undefined).next(Date.now()).toJson(),
  };
  files.replace(join(directory, "config", basename(theirs.consumerOffsetFile)), encodeJson(table));
}

/**
 * The catalog may be recovered from a set whose backups end before this topic's creation. A topic with an id but no
 * row would be closed as deleted; one without an id stays open, and takes that of its row if there is one.
 */
function unlisted(config: TopicConfig): TopicConfig {
  const { catalogId: _, ...withoutId } = config;
  return config.closedPerm === undefined ? withoutId : config;
}

/** Appends the change to the table's journal, which the broker replays when it starts. */
function addRows<Row>(
  format: TableFormat<Row>,
  directory: string,
  later: string,
  deleted: ReadonlySet<string>,
  adapt = (row: Row) => row,
): void {
  const [ours, theirs] = [directory, later].map((path) => readJournaled(diskReader(), path, format));
  if (theirs === undefined) return;
  const changed = [...theirs.table].filter(([name]) => !ours?.table.has(name) || deleted.has(name)).map((
    [, row],
  ) => adapt(row));
  const gone = [...deleted].filter((name) => !theirs.table.has(name));
  if (changed.length + gone.length === 0) return;
  const from = ours?.dataVersion ?? DataVersion.fromJson(undefined);
  const journal = new TableJournal(files, join(directory, "rmq"), format.name);
  try {
    journal.append(encodeChange(format, { from, changed, gone }, from.next(Date.now())), true);
  } finally {
    journal.close();
  }
}
