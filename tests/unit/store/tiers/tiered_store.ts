// SPDX-License-Identifier: Apache-2.0
/** A store on the real disk with tiered storage in a directory, on a clock that the test drives. */
import { cpSync, mkdirSync, readdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import type { MessageStore, StoreOptions } from "../../../../src/store/message_store.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { draft, openStore, temporaryDirectory } from "../../../harness/store.ts";
import { until } from "../../../harness/until.ts";

const ROUND_MS = 100;

export class Site {
  readonly clock = new ManualClock();
  readonly #directory = temporaryDirectory();
  readonly bucket = join(this.#directory.path, "bucket");
  readonly #stores: MessageStore[] = [];

  static async with(run: (site: Site) => Promise<void>): Promise<void> {
    const site = new Site();
    mkdirSync(site.bucket);
    try {
      await run(site);
    } finally {
      for (const store of site.#stores) await site.close(store);
      site.#directory.remove();
    }
  }

  path(name: string): string {
    return join(this.#directory.path, name);
  }

  /** Local files expire as soon as they may be deleted. */
  async open(
    name = "store",
    given: Partial<StoreOptions> = {},
    retentionMs = Infinity,
  ): Promise<MessageStore> {
    const store = await openStore(this.path(name), {
      clock: this.clock,
      tiers: {
        location: { directory: this.bucket },
        access: undefined,
        folder: "b",
        retentionMs,
        cacheBytes: 1 << 20,
      },
      deleteAtHours: Array.from({ length: 24 }, (_, hour) => hour),
      fileReservedHours: -1e6,
      cleanIntervalMs: ROUND_MS,
      commitLogDeletePauseMs: 0,
      consumeQueueFlushIntervalMs: ROUND_MS,
      consumeQueueFlushThoroughIntervalMs: ROUND_MS,
      ...given,
    });
    this.#stores.push(store);
    return store;
  }

  /** A cleaning round may be waiting for the clock. */
  async close(store: MessageStore): Promise<void> {
    let isClosed = false;
    await Promise.all([
      store.close().finally(() => isClosed = true),
      until(() => (this.clock.advance(0), isClosed)),
    ]);
  }

  copy(from: string, to: string): void {
    cpSync(this.path(from), this.path(to), { recursive: true });
  }

  /** Lets time pass until the condition holds. */
  until(condition: () => boolean): Promise<void> {
    return until(() => (this.clock.advance(ROUND_MS), condition()));
  }

  /** Fills the current file, and waits until all earlier messages have left the disk. */
  async expire(store: MessageStore): Promise<void> {
    const end = await this.roll(store);
    const isQueued = () =>
      store.topics().some((topic) =>
        (store.queueEntry(topic, 0, store.maxOffset(topic, 0) - 1)?.physicalOffset ?? end) < end
      );
    await this.until(() => store.minPhysicalOffset >= end && !isQueued());
  }

  /** @returns the start of the new file */
  async roll(store: MessageStore): Promise<number> {
    const end = store.maxPhysicalOffset - store.maxPhysicalOffset % store.logFileBytes + store.logFileBytes;
    while (store.maxPhysicalOffset <= end) store.append(draft("Filler", "f".repeat(store.logFileBytes / 4)));
    await store.flush();
    return end;
  }

  /** Appends `prefix0`, `prefix1`, … with that key, 10 ms apart, and the tags `even` and `odd`. */
  async send(
    store: MessageStore,
    topic: string,
    prefix: string,
    count: number,
    queueId = 0,
  ): Promise<string[]> {
    const bodies = Array.from({ length: count }, (_, index) => `${prefix}${index}`);
    for (const [index, body] of bodies.entries()) {
      this.clock.advance(10);
      store.append(
        draft(topic, body, { queueId, keys: `${body} ${prefix}`, tags: index % 2 ? "odd" : "even" }),
      );
    }
    await store.flush();
    return bodies;
  }

  segments(): string[] {
    return readdirSync(join(this.bucket, "b", "v1", "segments")).sort();
  }

  set isAway(isAway: boolean) {
    const away = `${this.bucket}.away`;
    renameSync(isAway ? this.bucket : away, isAway ? away : this.bucket);
  }
}
