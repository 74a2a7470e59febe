// SPDX-License-Identifier: Apache-2.0
/** A store whose topics have the retentions that a test says. */
import { Buffer } from "node:buffer";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { decodeRecords } from "../../../../src/protocol/message/records.ts";
import type { MessageStore, StoreOptions } from "../../../../src/store/message_store.ts";
import type { Site } from "../tiers/tiered_store.ts";

export const MINUTE_MS = 60_000;
export const LOCAL = { tiers: undefined };

export async function open(
  site: Site,
  retentions: Map<string, number>,
  given: Partial<StoreOptions> = LOCAL,
  { name = "store", tierMs = Infinity } = {},
): Promise<MessageStore> {
  const store = await site.open(name, given, tierMs);
  store.retention.rules = {
    msOf: (topic) => retentions.get(topic),
    keptMsOf: (topic) => retentions.get(topic),
    longestMs: () => Math.max(0, ...retentions.values()),
    all: () => retentions,
    isDelivered: () => true,
  };
  return store;
}

export function textsOf(records: readonly Uint8Array[]): string[] {
  return decodeRecords(records).map(({ body }) => Buffer.from(body).toString());
}

/** What a consumer gets that starts at offset 0. */
export async function consume(store: MessageStore, topic: string): Promise<string[]> {
  const texts: string[] = [];
  for (let offset = 0; offset < store.maxOffset(topic, 0);) {
    const { records, nextBeginOffset } = await store.getMessages(topic, 0, offset, { maxCount: 7 });
    texts.push(...textsOf(records));
    offset = nextBeginOffset;
  }
  return texts;
}

export async function byKey(store: MessageStore, topic: string, key: string): Promise<string[]> {
  return textsOf((await store.queryByKey(topic, key, 64, 0, Number.MAX_SAFE_INTEGER)).records);
}

/** Whether any file below the directory holds the text. */
export function holds(directory: string, text: string): boolean {
  try {
    return readdirSync(directory, { recursive: true, withFileTypes: true }).some((entry) =>
      entry.isFile() && readFileSync(join(entry.parentPath, entry.name)).includes(text)
    );
  } catch {
    return true; // It is being changed.
  }
}

/** Moves the clock without running each round on the way. */
export function leap(site: Site, ms: number): void {
  site.clock.holdUp(ms);
  site.clock.advance(MINUTE_MS / 10);
}
