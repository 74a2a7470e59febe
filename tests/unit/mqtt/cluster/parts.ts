// SPDX-License-Identifier: Apache-2.0
/** Stand-ins for what surrounds one part of a master's MQTT cluster. */
import { Buffer } from "node:buffer";
import { TopicMapping } from "../../../../src/mqtt/messages/topics.ts";
import { encodeProperties } from "../../../../src/protocol/message/properties.ts";
import { frameRecord, type RecordFields } from "../../../../src/protocol/message/record.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { fields, recordBytes } from "../../store/parts.ts";

export const MAPPING = new TopicMapping("mqtt", () => false);
const CLIENT = { ip: Uint8Array.of(10, 0, 0, 9), port: 5 };

export interface Stored extends Omit<Partial<RecordFields>, "properties"> {
  readonly properties?: Record<string, string>;
  readonly storeTimestampMs?: number;
  /** The broker has made it itself. */
  readonly isOwn?: boolean;
}

export function recordAt(
  physicalOffset: number,
  { properties = {}, storeTimestampMs = 2000, isOwn, ...given }: Stored = {},
): Buffer {
  const record = fields("", {
    ...!isOwn && { bornHost: CLIENT },
    ...given,
    properties: encodeProperties(Object.entries(properties)),
  });
  return recordBytes(record, { physicalOffset, storeTimestampMs });
}

/** The settings that these parts read, for the master b. */
export function settingsOf(changes: object = {}) {
  const settings = {
    clusterName: "prod",
    brokerName: "b",
    advertisedHost: "10.0.0.2",
    brokerPermission: 6,
    fileReservedHours: 1,
    mqttCluster: true,
    mqttDefaultTopic: "mqtt",
    mqttMasterWaitSeconds: 120,
    ...changes,
  };
  return () => settings;
}

/** A store whose log is one buffer, and whose files end wherever a record does. */
export class ListedLog {
  readonly logFileBytes = 1 << 30;
  readonly retention = { hides: ({ topic }: { topic: string }) => topic === "expired" };
  minPhysicalOffset = 0;
  refusal: { reason: string; message: string } | undefined;
  #bytes = Buffer.alloc(0);
  readonly #listeners: (() => void)[] = [];

  get dispatchedOffset(): number {
    return this.#bytes.length;
  }

  get maxPhysicalOffset(): number {
    return this.#bytes.length;
  }

  /** @returns its offset */
  add(stored?: Stored): number {
    const offset = this.#bytes.length;
    this.#bytes = Buffer.concat([this.#bytes, recordAt(offset, stored)]);
    for (const listener of this.#listeners) listener();
    return offset;
  }

  onWatermark(listener: () => void): void {
    this.#listeners.push(listener);
  }

  nextLogFileOffset(): number {
    return this.logFileBytes;
  }

  readLog(target: Buffer, at: number, offset: number, count: number): number {
    return this.#bytes.copy(target, at, offset, offset + count);
  }

  readMessage(offset: number) {
    const frame = frameRecord(this.#bytes, offset, false);
    return typeof frame === "string" ? undefined : frame;
  }

  readAppendedMessage(offset: number) {
    return this.readMessage(offset);
  }
}

/** A clock, and a list of what the stand-ins were asked to do. */
export function recorder() {
  const events: string[] = [];
  const note = (...words: unknown[]) => void events.push(words.join(" "));
  return { clock: new ManualClock(1_000_000), note, taken: () => events.splice(0) };
}
