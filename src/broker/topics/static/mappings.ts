// SPDX-License-Identifier: Apache-2.0
/** The mappings of static topics, in `config/topicQueueMapping.json`. A change is durable when the call returns. */
import { join } from "node:path";
import type { Clock } from "../../../base/loop/clock.ts";
import { DataVersion } from "../../../protocol/bodies/data_version.ts";
import {
  mappingInfoOf,
  mappingsFromJson,
  type MappingTable,
  type TopicQueueMapping,
  topicQueueMappingToJson,
} from "../../../protocol/bodies/topic_queue_mapping.ts";
import type { Files } from "../../../store/files/files.ts";
import { JsonFile } from "../../state/json_file.ts";

export class Mappings {
  readonly #file: JsonFile;
  readonly #clock: Clock;
  #table: MappingTable;
  readonly #leading = new WeakMap<TopicQueueMapping, ReadonlySet<number>>();

  /** @param directory the store's `config` directory @throws ConfigFileError */
  constructor(files: Files, clock: Clock, directory: string) {
    this.#clock = clock;
    this.#file = new JsonFile(files, clock, join(directory, "topicQueueMapping.json"));
    this.#table = this.#file.load((object) => ({
      dataVersion: DataVersion.fromJson(object.dataVersion),
      mappings: mappingsFromJson(object.topicQueueMappingInfoMap),
    })) ?? { dataVersion: DataVersion.ZERO, mappings: new Map() };
  }

  get dataVersion(): DataVersion {
    return this.#table.dataVersion;
  }

  get all(): ReadonlyMap<string, TopicQueueMapping> {
    return this.#table.mappings;
  }

  /** Undefined for a topic that is not static. */
  get(topic: string): TopicQueueMapping | undefined {
    const { mappings } = this.#table;
    return mappings.size === 0 ? undefined : mappings.get(topic);
  }

  /** The physical queues of a static topic that take new messages; undefined for other topics. */
  leadingQueueIds(topic: string): ReadonlySet<number> | undefined {
    const mapping = this.get(topic);
    if (mapping === undefined) return undefined;
    let queueIds = this.#leading.get(mapping);
    if (queueIds === undefined) {
      queueIds = new Set(mappingInfoOf(mapping).currIdMap.values());
      this.#leading.set(mapping, queueIds);
    }
    return queueIds;
  }

  /** Whether a physical queue of this broker continues a logical queue that began in another one. */
  isContinuation(topic: string, queueId: number): boolean {
    const mapping = this.get(topic);
    if (mapping === undefined) return false;
    return [...mapping.hostedQueues.values()].some((history) =>
      history.slice(1).some((item) => item.bname === mapping.bname && item.queueId === queueId)
    );
  }

  /** @param mapping undefined removes it @throws ResponseError if the write fails */
  set(topic: string, mapping: TopicQueueMapping | undefined): void {
    if (mapping === this.get(topic)) return;
    const mappings = new Map(this.all);
    if (mapping === undefined) mappings.delete(topic);
    else mappings.set(topic, mapping);
    this.#write({ dataVersion: this.dataVersion.next(this.#clock.nowMs()), mappings });
  }

  /** Replaces the table with another broker's. @throws ResponseError if the write fails */
  adopt(table: MappingTable | undefined): void {
    if (table === undefined || table.dataVersion.equals(this.dataVersion)) return;
    if (table.mappings.size === 0 && this.all.size === 0) this.#table = table;
    else this.#write(table);
  }

  /** The value for `stringifyJson`. @param isWanted selects the topics */
  toJson(isWanted: (topic: string) => boolean): Map<string, unknown> {
    return jsonOf([...this.all].filter(([topic]) => isWanted(topic)));
  }

  #write(table: MappingTable): void {
    this.#file.write({
      dataVersion: table.dataVersion.toJson(),
      topicQueueMappingInfoMap: jsonOf([...table.mappings]),
    });
    this.#table = table;
  }
}

function jsonOf(mappings: readonly [string, TopicQueueMapping][]): Map<string, unknown> {
  return new Map(mappings.map(([topic, mapping]) => [topic, topicQueueMappingToJson(mapping)]));
}
