// SPDX-License-Identifier: Apache-2.0
/** The messages of `opentelemetry.proto.collector.metrics.v1`. Each field number is followed by its name. */
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import type { Family, Labels } from "../../../base/metric_family.ts";
import type { Point } from "./points.ts";

const { Varint, Bit64, LengthDelimited } = WireType;
const Temporality = { DELTA: 1, CUMULATIVE: 2 } as const;
const SCOPE = "broker-meter";
/** Apache's Prometheus exporter appends the unit to the name; OTLP has a field for it. */
const UNIT_SUFFIX = /^(rocketmq_.+)_(milliseconds|seconds|bytes)$/;

export interface RequestOptions {
  /** The labels of every point. */
  readonly labels: Labels;
  readonly nowMs: number;
  readonly inDelta: boolean;
}

/** One ExportMetricsServiceRequest. The points of a family must be added together. */
export class ExportRequest {
  readonly #options: RequestOptions;
  readonly #writer = new BinaryWriter();
  #family: Family | undefined;
  pointCount = 0;

  constructor(options: RequestOptions) {
    this.#options = options;
    this.#open(1); // resource_metrics
    this.#open(1).join(); // resource
    this.#open(2); // scope_metrics
    this.#open(1).tag(1, LengthDelimited).string(SCOPE).join(); // scope.name
  }

  add(family: Family, point: Point): void {
    if (family !== this.#family) this.#beginMetric(family);
    this.pointCount++;
    const writer = this.#open(1); // data_points
    writer.tag(2, Bit64).fixed64(nanoseconds(point.startMs)); // start_time_unix_nano
    writer.tag(3, Bit64).fixed64(nanoseconds(this.#options.nowMs)); // time_unix_nano
    if (family.type === "histogram") this.#histogram(point);
    else if (isIntegral(family, point)) writer.tag(6, Bit64).sfixed64(point.value); // as_int
    else writer.tag(4, Bit64).double(point.value); // as_double
    this.#attributes(family.type === "histogram" ? 9 : 7, { ...this.#options.labels, ...point.labels });
    writer.join();
  }

  finish(): Uint8Array {
    this.#endMetric();
    return this.#writer.join().join().finish();
  }

  #beginMetric(family: Family): void {
    this.#endMetric();
    this.#family = family;
    const [, name = family.name, unit = ""] = UNIT_SUFFIX.exec(family.name) ?? [];
    const writer = this.#open(2); // metrics
    writer.tag(1, LengthDelimited).string(name);
    writer.tag(2, LengthDelimited).string(family.help); // description
    writer.tag(3, LengthDelimited).string(unit);
    this.#open({ gauge: 5, counter: 7, histogram: 9 }[family.type]);
    if (family.type === "gauge") return;
    writer.tag(2, Varint).int32(this.#options.inDelta ? Temporality.DELTA : Temporality.CUMULATIVE);
    if (family.type === "counter") writer.tag(3, Varint).bool(true); // is_monotonic
  }

  #endMetric(): void {
    if (this.#family !== undefined) this.#writer.join().join();
  }

  #histogram({ value, counts, bounds }: Point): void {
    const writer = this.#writer;
    writer.tag(4, Bit64).fixed64(counts.reduce((sum, count) => sum + count, 0)); // count
    writer.tag(5, Bit64).double(value); // sum
    counts.reduce((packed, count) => packed.fixed64(count), this.#open(6)).join(); // bucket_counts
    bounds.reduce((packed, bound) => packed.double(bound), this.#open(7)).join(); // explicit_bounds
  }

  /** Flags and queue IDs are typed, as in Apache. */
  #attributes(field: number, labels: Labels): void {
    for (const [key, value] of Object.entries(labels)) {
      const writer = this.#open(field).tag(1, LengthDelimited).string(key);
      this.#open(2); // value
      const isFlag = key.startsWith("is_") && (value === "true" || value === "false");
      if (isFlag) writer.tag(2, Varint).bool(value === "true");
      else if (key === "queue_id" && /^\d+$/.test(String(value))) writer.tag(3, Varint).int64(value);
      else writer.tag(1, LengthDelimited).string(String(value));
      writer.join().join();
    }
  }

  #open(field: number): BinaryWriter {
    return this.#writer.tag(field, LengthDelimited).fork();
  }
}

/** Backends reject a series whose type changes. Only rocketmq-exporter's metrics have fractions. */
function isIntegral(family: Family, { value }: Point): boolean {
  return family.hasFractions !== true && Number.isSafeInteger(value);
}

function nanoseconds(ms: number): bigint {
  return BigInt(Math.floor(ms)) * 1_000_000n;
}

/** Describes the points that an ExportMetricsServiceResponse reports as rejected, if any. */
export function rejectionOf(response: Uint8Array): string | undefined {
  let [count, reason] = [0, ""];
  for (const reader of fieldsOf(response, 1)) { // partial_success
    const partial = reader.bytes();
    for (const field of fieldsOf(partial, 1)) count = Number(field.int64()); // rejected_data_points
    for (const field of fieldsOf(partial, 2)) reason = field.string(); // error_message
  }
  return count === 0 ? undefined : `it rejected ${count} data points: ${reason}`;
}

/** Yields the reader at each value of `field`, which the caller must read. */
function* fieldsOf(message: Uint8Array, field: number): Generator<BinaryReader> {
  for (const reader = new BinaryReader(message); reader.pos < reader.len;) {
    const [number, type] = reader.tag();
    if (number === field) yield reader;
    else reader.skip(type, number);
  }
}
