// SPDX-License-Identifier: Apache-2.0
/** A store with one compacted topic and tiny files, on a disk in memory. */
import { MessageStore, type StoreOptions } from "../../../../src/store/message_store.ts";
import type { MessageRecord } from "../../../../src/protocol/message/record.ts";
import type { MessageFilter } from "../../../../src/store/types.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { bodyOf } from "../../../harness/requests.ts";
import { draft, recordsOf, storeOptions } from "../../../harness/store.ts";
import { turns } from "../../../harness/until.ts";

export const TOPIC = "T";
export const COPY = `/store/compaction/compactionLog/${TOPIC}/0`;
export const UNITS = `/store/compaction/compactionCq/${TOPIC}/0`;
/** Nine messages to a segment. The interval never ends: tests compact by hand. */
export const COMPACTION = { logBytes: 4600, queueBytes: 460, intervalMs: 1e9, keyMapBytes: 1 << 20 };

/** A clock that tests set by hand, so that no background task runs. */
export class CompactedStore {
  private constructor(
    readonly store: MessageStore,
    readonly files: MemoryFiles,
    readonly clock: ManualClock,
  ) {}

  static async open(
    files = new MemoryFiles(),
    clock = new ManualClock(),
    given: Partial<StoreOptions> = {},
  ): Promise<CompactedStore> {
    const options = { files, clock, compaction: COMPACTION, commitLogFileBytes: 2048, messageIndex: false };
    const store = await MessageStore.open(storeOptions("/store", { ...options, ...given }));
    store.compacted.add(TOPIC);
    return new CompactedStore(store, files, clock);
  }

  /** Appends and flushes one message per key, with the body `key=offset` and the key as its tag. */
  async send(keys: Iterable<string>): Promise<void> {
    let offset = this.store.maxOffset(TOPIC, 0);
    for (const key of keys) {
      this.clock.holdUp(1);
      this.store.append(draft(TOPIC, `${key}=${offset++}`, { keys: key, tags: key }));
    }
    await this.store.flush();
    await turns(2);
  }

  async compact(): Promise<void> {
    await this.store.compacted.copyAll();
    this.clock.holdUp(COMPACTION.intervalMs);
    await this.store.compacted.compactAll();
  }

  async records(offset = 0, filter?: MessageFilter): Promise<MessageRecord[]> {
    const records: MessageRecord[] = [];
    while (offset < this.store.maxOffset(TOPIC, 0)) {
      const result = await this.store.getMessages(TOPIC, 0, offset, { maxCount: 4, filter });
      if (result.nextBeginOffset <= offset) throw new Error(`${result.status} at ${offset}`);
      records.push(...recordsOf(result));
      offset = result.nextBeginOffset;
    }
    return records;
  }

  async bodies(offset = 0): Promise<string[]> {
    return (await this.records(offset)).map(bodyOf);
  }

  /** Closes the store, and deletes all log files but the last, as expiry would. */
  async reopenExpired(): Promise<CompactedStore> {
    await this.store.close();
    for (const name of this.files.list("/store/commitlog").sort().slice(0, -1)) {
      this.files.remove(`/store/commitlog/${name}`);
    }
    return await CompactedStore.open(this.files, this.clock);
  }
}

/** The last body of each key. */
export function latestOf(bodies: readonly string[]): Record<string, string> {
  return Object.fromEntries(bodies.map((body) => body.split("=")));
}
