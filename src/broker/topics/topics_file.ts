// SPDX-License-Identifier: Apache-2.0
/** Persists the topic table in `config/topics.json`, plus a journal if the table is large. */
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { storedTable } from "../../protocol/bodies/json_fields.ts";
import {
  type TopicConfig,
  topicConfigFromJson,
  topicConfigTableFromJson,
  topicConfigTableToJson,
  topicConfigToJson,
} from "../../protocol/bodies/topic_config.ts";
import { JournaledFile, type TablePlace } from "../state/journaled_file.ts";
import type { TableFormat, VersionedTable } from "../state/table_changes.ts";

export const TOPICS_FORMAT: TableFormat<TopicConfig> = {
  name: "topics",
  rows: "topics",
  fromJson: (object) => ({
    table: topicConfigTableFromJson(storedTable(object, "topicConfigTable")),
    dataVersion: DataVersion.fromJson(object.dataVersion),
  }),
  nameOf: (config) => config.topicName,
  rowToJson: topicConfigToJson,
  rowFromJson: topicConfigFromJson,
};

export interface TopicsFileOptions extends TablePlace {
  readonly current: () => VersionedTable<TopicConfig>;
  /** Tests lower this limit. */
  readonly maxPlainTopics?: number | undefined;
}

export class TopicsFile extends JournaledFile<TopicConfig> {
  constructor({ files, clock, directory, current, maxPlainTopics }: TopicsFileOptions) {
    super({ files, clock, directory }, TOPICS_FORMAT, {
      maxPlainRows: maxPlainTopics,
      rowCount: () => current().table.size,
      dataVersion: () => current().dataVersion,
      toJson: () => ({
        dataVersion: current().dataVersion.toJson(),
        topicConfigTable: topicConfigTableToJson(current().table),
      }),
    });
  }
}
