// SPDX-License-Identifier: Apache-2.0
/** Pending messages per topic, saved in Apache's format. [RMQ TimerMetrics, TransactionMetrics] */
import { getLogger } from "@logtape/logtape";
import type { Clock } from "../../base/loop/clock.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { asInteger, asObject } from "../../protocol/bodies/json_fields.ts";
import { jsonPieces } from "../../protocol/java_json.ts";
import { ConfigFileError, type JsonFile } from "../state/json_file.ts";

const logger = getLogger(["rmq", "broker"]);

interface Metric {
  count: number;
  timestampMs: number;
}

export class TopicCounts {
  #file: JsonFile;
  #clock: Clock;
  #table: string;
  #metrics: Map<string, Metric>;
  #dataVersion: DataVersion;
  #isChanged = false;

  /** @param table the JSON key that holds the counts */
  constructor(file: JsonFile, clock: Clock, table: string) {
    this.#file = file;
    this.#clock = clock;
    this.#table = table;
    const stored = load(file, table);
    this.#metrics = new Map(stored?.metrics);
    this.#dataVersion = stored?.dataVersion ?? DataVersion.initial(clock.nowMs());
  }

  add(topic: string, step: number): void {
    const nowMs = this.#clock.nowMs();
    const metric = this.#metrics.get(topic);
    if (metric === undefined) this.#metrics.set(topic, { count: step, timestampMs: nowMs });
    else {
      metric.count += step;
      metric.timestampMs = nowMs;
    }
    this.#isChanged = true;
  }

  countOf(topic: string): number {
    return this.#metrics.get(topic)?.count ?? 0;
  }

  *counts(): Generator<[topic: string, count: number]> {
    for (const [topic, { count }] of this.#metrics) yield [topic, count];
  }

  /** The sum over all topics. */
  get total(): number {
    return this.#metrics.values().reduce((sum, { count }) => sum + count, 0);
  }

  /** Replaces all counts. A topic that is not named has none. */
  replace(counts: ReadonlyMap<string, number>): void {
    for (const topic of new Set([...this.#metrics.keys(), ...counts.keys()])) {
      const step = (counts.get(topic) ?? 0) - this.countOf(topic);
      if (step !== 0) this.add(topic, step);
    }
  }

  /** Drops deleted topics. */
  keepOnly(exists: (topic: string) => boolean): void {
    for (const topic of this.#metrics.keys()) {
      if (exists(topic)) continue;
      this.#metrics.delete(topic);
      this.#isChanged = true;
    }
  }

  /** The contents of the file. */
  toJson(): unknown {
    const counts = [...this.#metrics].map(([topic, { count, timestampMs }]) =>
      [topic, { count, timeStamp: timestampMs }] as const
    );
    return { dataVersion: this.#dataVersion.toJson(), [this.#table]: new Map(counts) };
  }

  /** Resolves when changes are durable and no write is in flight. Rejects on an I/O error. */
  async persist(): Promise<void> {
    if (!this.#isChanged) return await this.#file.flush();
    this.#isChanged = false;
    this.#dataVersion = this.#dataVersion.next(this.#clock.nowMs());
    try {
      await this.#file.writeInPieces(jsonPieces(this.toJson()));
    } catch (error) {
      this.#isChanged = true;
      throw error;
    }
  }
}

/** No message depends on these counts, so an unreadable file must not prevent startup. */
function load(
  file: JsonFile,
  table: string,
): { metrics: [string, Metric][]; dataVersion: DataVersion } | undefined {
  try {
    return file.load((object) => ({
      metrics: Object.entries(asObject(object[table])).map(([topic, value]): [string, Metric] => {
        const { count, timeStamp } = asObject(value);
        return [topic, { count: asInteger(count, 0), timestampMs: asInteger(timeStamp, 0) }];
      }),
      dataVersion: DataVersion.fromJson(object.dataVersion),
    }));
  } catch (error) {
    if (!(error instanceof ConfigFileError)) throw error;
    logger.warn("{error}; {table} restarts from 0", { error, table });
    return undefined;
  }
}
