// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq/offset_resets.json`: the consumer offsets that an administrator has reset, each with the first table
 * version that includes the reset. A returning master adopts higher offsets from its slaves, and must not let
 * a slave that missed a reset undo it.
 */
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { asObject, isObject } from "../../protocol/bodies/json_fields.ts";
import { JournaledFile, type TablePlace } from "../state/journaled_file.ts";
import type { TableFormat } from "../state/table_changes.ts";

/** Every live slave knows of a reset this old; slaves copy within a minute. */
const KEPT_MS = 7 * 24 * 3_600_000;
/** Bounds memory and the file. */
const MAX_KEPT = 10_000;

type Reset = readonly [key: string, version: DataVersion];

/** The key under which `forgotten` is loaded; no offset has it. */
const FORGOTTEN = "";

const FORMAT: TableFormat<Reset> = {
  name: "offset_resets",
  rows: "resets",
  fromJson({ resets, forgotten, dataVersion }) {
    const entries = Object.entries({
      ...asObject(resets),
      ...isObject(forgotten) && { [FORGOTTEN]: forgotten },
    });
    return {
      table: new Map(entries.map(([key, value]) => [key, [key, DataVersion.fromJson(value)]])),
      dataVersion: DataVersion.fromJson(dataVersion),
    };
  },
  nameOf: ([key]) => key,
  rowToJson: ([key, version]) => ({ key, version: version.toJson() }),
  rowFromJson: ({ key, version }) => [key as string, DataVersion.fromJson(version)],
};

export class OffsetResets {
  readonly #file: JournaledFile<Reset>;
  readonly #clock: Clock;
  /** Oldest first. */
  readonly #versions = new Map<string, DataVersion>();
  /** The newest version among evicted entries. An older table may have missed a reset of any offset. */
  #forgotten: DataVersion | undefined;
  /** The version of this table, which ties the journal to the file. */
  #ownVersion: DataVersion;
  /** Resets that the file has not been given; a deletion notes many in one turn. */
  #unsaved: Reset[] = [];
  #saveTimer: Timer | undefined;
  #isDurable = true;

  /** Reads the file. @param place its directory is the store's `rmq` @throws ConfigFileError */
  constructor(place: TablePlace) {
    this.#clock = place.clock;
    this.#file = new JournaledFile(place, FORMAT, {
      rowCount: () => this.#versions.size,
      dataVersion: () => this.#ownVersion,
      toJson: () => this.#toJson(),
    });
    const loaded = this.#file.load();
    for (const [key, version] of loaded?.table.values() ?? []) {
      if (key === FORGOTTEN) this.#forgotten = version;
      else this.#versions.set(key, version);
    }
    this.#ownVersion = loaded?.dataVersion ?? DataVersion.initial(place.clock.nowMs());
  }

  /** Records a reset. */
  note(group: string, topic: string, queueId: number, version: DataVersion): void {
    const key = keyOf(group, topic, queueId);
    this.#versions.delete(key);
    this.#versions.set(key, version);
    this.#unsaved.push([key, version]);
    this.#isDurable = false;
    this.#saveTimer ??= this.#clock.after(0, () => this.#save(true));
  }

  /** @param soon defer the sync, which then can't fail */
  #save(soon: boolean): void {
    this.#saveTimer?.cancel();
    this.#saveTimer = undefined;
    const changed = this.#unsaved.splice(0);
    const from = this.#ownVersion;
    this.#ownVersion = from.next(this.#clock.nowMs());
    // A slave may record all its offsets at once, most of which the table evicts.
    if (changed.length > MAX_KEPT) this.#file.saveAll(soon);
    // Removed first, so that replay moves a key to the end.
    else this.#file.saveChange({ from, changed, gone: changed.map(([key]) => key) }, soon);
  }

  /** Evicts on write instead of in `note`, which must stay cheap. */
  #toJson(): Record<string, unknown> {
    const oldestMs = this.#clock.nowMs() - KEPT_MS;
    for (const [key, version] of this.#versions) {
      if (version.timestampMs >= oldestMs && this.#versions.size <= MAX_KEPT) continue;
      this.#versions.delete(key);
      if (this.#forgotten === undefined || version.compare(this.#forgotten) > 0) this.#forgotten = version;
    }
    return {
      dataVersion: this.#ownVersion.toJson(),
      resets: new Map([...this.#versions].map(([key, version]) => [key, version.toJson()])),
      forgotten: this.#forgotten?.toJson(),
    };
  }

  /** Whether an offset was reset or deleted recently. */
  has(group: string, topic: string, queueId: number): boolean {
    return this.#versions.has(keyOf(group, topic, queueId));
  }

  /** Whether `version` predates an offset's last reset. A table without a version (4.9) is assumed to. */
  isUnknownTo(version: DataVersion, group: string, topic: string, queueId: number): boolean {
    const moved = this.#versions.get(keyOf(group, topic, queueId));
    if (version.equals(DataVersion.ZERO)) return moved !== undefined;
    return isOlder(version, moved) || isOlder(version, this.#forgotten);
  }

  /** Makes all resets durable. @throws ResponseError if the write fails */
  flush(): void {
    if (this.#isDurable) return;
    this.#save(false);
    this.#isDurable = true;
  }

  /** Flushes, and leaves no journal. Rejects with ResponseError if the write fails. */
  async close(): Promise<void> {
    if (!this.#isDurable) this.#save(true);
    await this.#file.close();
  }
}

/** Compares timestamps too: after a crash, the master's counter may restart below the slave's. */
function isOlder(version: DataVersion, other: DataVersion | undefined): boolean {
  return other !== undefined && (version.compare(other) < 0 || version.timestampMs < other.timestampMs);
}

/** Topic names can't contain `@`. */
function keyOf(group: string, topic: string, queueId: number): string {
  return `${queueId}@${topic}@${group}`;
}
