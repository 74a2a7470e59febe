// SPDX-License-Identifier: Apache-2.0
/**
 * Offsets committed on a slave that the master may not have. Offsets restored from a previous run wait for
 * the master's first table, and are dropped unless its version is unchanged: a group may have been reset in
 * the meantime, and would then skip messages.
 */
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { jsonPieces } from "../../protocol/java_json.ts";
import type { JsonFile } from "../state/json_file.ts";
import {
  type CommittedOffset,
  jsonOf,
  NO_OFFSET,
  OffsetTable,
  parseOffsets,
  positionsOf,
  tableOf,
} from "./offset_table.ts";

export class SlaveCommits {
  readonly #file: JsonFile;
  readonly #positions = new OffsetTable();
  /** The previous run's offsets, with the master's table version at that time. */
  #restored: { positions: OffsetTable; version: DataVersion } | undefined;
  #isChanged = false;

  /** Reads the file. @throws ConfigFileError */
  constructor(file: JsonFile) {
    this.#file = file;
    this.#restored = file.load((object) => ({
      positions: tableOf(parseOffsets(object)),
      version: DataVersion.fromJson(object.dataVersion),
    }));
  }

  get isEmpty(): boolean {
    return this.#restored === undefined && this.#positions.isEmpty;
  }

  /** Whether there are unsaved changes. */
  get isChanged(): boolean {
    return this.#isChanged;
  }

  /** The previous run's offsets, until the master's table arrives. */
  restored(): Iterable<CommittedOffset> {
    return this.#restored === undefined ? [] : positionsOf(this.#restored.positions);
  }

  /** Whether the group has a pending commit from this run. */
  has(group: string, topic: string, queueId: number): boolean {
    return this.#positions.get(group, topic, queueId) !== NO_OFFSET;
  }

  set(group: string, topic: string, queueId: number, offset: number): void {
    this.#positions.set(group, topic, queueId, offset);
    this.#isChanged = true;
  }

  /** Removes an offset unless a different one was committed since. */
  remove({ group, topic, queueId, offset }: CommittedOffset): void {
    if (this.#positions.get(group, topic, queueId) !== offset) return;
    this.#positions.remove(group, topic, queueId);
    this.#isChanged = true;
  }

  removeTopic(topic: string): void {
    for (const table of this.#tables()) table.removeTopic(topic);
    this.#isChanged = true;
  }

  removeGroup(group: string): void {
    for (const table of this.#tables()) table.removeGroup(group);
    this.#isChanged = true;
  }

  /** Returns the offsets that are ahead of the master's table, and drops the rest. */
  ahead(masters: OffsetTable, version: DataVersion): CommittedOffset[] {
    this.#takeRestored(version);
    const ahead: CommittedOffset[] = [];
    for (const own of positionsOf(this.#positions)) {
      if (own.offset > masters.get(own.group, own.topic, own.queueId)) ahead.push(own);
      else this.remove(own);
    }
    return ahead;
  }

  /**
   * Writes unsaved changes without blocking the event loop.
   * @param version the last known version of the master's table
   * @throws on an I/O error
   */
  async flush(version: DataVersion): Promise<void> {
    if (!this.#isChanged) return;
    this.#isChanged = false;
    try {
      await this.#file.writeInPieces(jsonPieces(this.#toJson(version)));
    } catch (error) {
      this.#isChanged = true;
      throw error;
    }
  }

  /** Like `flush`, but synchronous. @throws ResponseError if the write fails */
  write(version: DataVersion): void {
    if (this.#isChanged) this.#file.write(this.#toJson(version));
    this.#isChanged = false;
  }

  #toJson(version: DataVersion): Record<string, unknown> {
    const isPlain = this.#restored === undefined;
    const table = isPlain ? this.#positions : tableOf([...this.restored(), ...positionsOf(this.#positions)]);
    return { dataVersion: version.toJson(), offsetTable: jsonOf(table) };
  }

  /** A 4.9 master sends no version, so its table always counts as changed. */
  #takeRestored(version: DataVersion): void {
    const restored = this.#restored;
    if (restored === undefined) return;
    this.#restored = undefined;
    this.#isChanged = true;
    if (version.equals(DataVersion.ZERO) || !version.equals(restored.version)) return;
    for (const { group, topic, queueId, offset } of positionsOf(restored.positions)) {
      if (!this.has(group, topic, queueId)) this.#positions.set(group, topic, queueId, offset);
    }
  }

  #tables(): readonly OffsetTable[] {
    return this.#restored === undefined ? [this.#positions] : [this.#positions, this.#restored.positions];
  }
}
