// SPDX-License-Identifier: Apache-2.0
/**
 * `rmq/offset_resets.json`: the consumer offsets that an administrator has reset, each with the first table
 * version that includes the reset. A returning master adopts higher offsets from its slaves, and must not let
 * a slave that missed a reset undo it.
 */
import type { Clock } from "../../base/clock.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { asObject, isObject } from "../../protocol/bodies/json_fields.ts";
import type { JsonFile } from "../files/json_file.ts";

/** Every live slave knows of a reset this old; slaves copy within a minute. */
const KEPT_MS = 7 * 24 * 3_600_000;
/** Bounded because each change rewrites the file. */
const MAX_KEPT = 10_000;

export class OffsetResets {
  readonly #file: JsonFile;
  readonly #clock: Clock;
  /** Oldest first. */
  readonly #versions = new Map<string, DataVersion>();
  /** The newest version among evicted entries. An older table may have missed a reset of any offset. */
  #forgotten: DataVersion | undefined;

  /** Reads the file. @throws ConfigFileError */
  constructor(file: JsonFile, clock: Clock) {
    this.#file = file;
    this.#clock = clock;
    const loaded = file.load((object) => ({
      versions: Object.entries(asObject(object.resets))
        .map(([key, value]) => [key, DataVersion.fromJson(value)] as const),
      forgotten: isObject(object.forgotten) ? DataVersion.fromJson(object.forgotten) : undefined,
    }));
    for (const [key, version] of loaded?.versions ?? []) this.#versions.set(key, version);
    this.#forgotten = loaded?.forgotten;
  }

  /** Records a reset. */
  note(group: string, topic: string, queueId: number, version: DataVersion): void {
    const key = keyOf(group, topic, queueId);
    this.#versions.delete(key);
    this.#versions.set(key, version);
    this.#file.writeSoon(this.#content);
  }

  /** Evicts on write instead of in `note`, because a slave may record all its offsets at once. */
  readonly #content = (): unknown => {
    const oldestMs = this.#clock.nowMs() - KEPT_MS;
    for (const [key, version] of this.#versions) {
      if (version.timestampMs >= oldestMs && this.#versions.size <= MAX_KEPT) continue;
      this.#versions.delete(key);
      if (this.#forgotten === undefined || version.compare(this.#forgotten) > 0) this.#forgotten = version;
    }
    return {
      resets: new Map([...this.#versions].map(([key, version]) => [key, version.toJson()])),
      forgotten: this.#forgotten?.toJson(),
    };
  };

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

  /** Writes pending changes. @throws ResponseError if the write fails */
  flush(): Promise<void> {
    return this.#file.flush();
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
