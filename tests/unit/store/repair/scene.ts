// SPDX-License-Identifier: Apache-2.0
/** Stores on in-memory disks, which read each other's logs like the members of a set. */
import { Buffer } from "node:buffer";
import { segmentPath } from "../../../../src/store/files/segment_files.ts";
import type { MessageStore, StoreOptions } from "../../../../src/store/message_store.ts";
import type { Replica } from "../../../../src/store/repair/log_repair.ts";
import { ManualClock } from "../../../harness/manual_clock.ts";
import { MemoryFiles } from "../../../harness/memory_files.ts";
import { draft, openStore, visible } from "../../../harness/store.ts";
import { until } from "../../../harness/until.ts";

export const FILE_BYTES = 16 << 10;
const LOG = "/store/commitlog";

export class Member implements Replica {
  readonly clock = new ManualClock();
  files = new MemoryFiles({ nowMs: () => this.clock.nowMs() });
  store!: MessageStore;
  readonly others: Replica[] = [];
  isDown = false;

  constructor(readonly address: string, readonly options: Partial<StoreOptions> = {}) {}

  /** Closes the store first, so that nothing is read from memory. */
  async open(): Promise<this> {
    if (!this.files.isDead && this.files.openPaths.length > 0) await this.store.close();
    const { files, clock, others } = this;
    const replicas = {
      get areExpected() {
        return others.length > 0;
      },
      list: () => Promise.resolve(others),
    };
    this.store = await openStore("/store", {
      files,
      clock,
      replicas,
      consumeQueueFileBytes: 10_000,
      ...this.options,
    });
    this.store.repairs.start();
    return this;
  }

  readonly read = (offset: number, bytes: number): Promise<Buffer> =>
    this.isDown ? Promise.reject(new Error("no answer")) : this.store.repairs.readForMember(offset, bytes);

  /** Sends to queue 0 of `T`. @returns the bodies */
  async send(count: number, bodyBytes = 200): Promise<string[]> {
    const first = this.store.maxOffset("T", 0);
    const bodies = Array.from(
      { length: count },
      (_, n) => `${this.address}${first + n}`.padEnd(bodyBytes, "."),
    );
    for (const body of bodies) {
      this.clock.holdUp(1);
      this.store.append(draft("T", body, { tags: "tag" }));
    }
    await visible(this.store);
    return bodies;
  }

  /** Adds a member that has this log as it is now. */
  async replica(address: string): Promise<Member> {
    const other = await new Member(address, this.options).open();
    for (let bytes; (bytes = await this.read(other.store.replicatedOffset, 1 << 20)).length > 0;) {
      other.store.appendReplicated(other.store.replicatedOffset, bytes);
      other.store.writeReplicated();
    }
    this.others.push(await other.open());
    return other;
  }

  offsetOf(queueOffset: number): number {
    return this.store.queueEntry("T", 0, queueOffset)!.physicalOffset;
  }

  placeOf(offset: number): [path: string, position: number] {
    const position = offset % this.store.logFileBytes;
    return [segmentPath(LOG, offset - position), position];
  }

  rot(offset: number, count = 1, value = 0x55): void {
    this.files.damage(...this.placeOf(offset), Buffer.alloc(count, value));
  }

  get log(): Buffer {
    return Buffer.concat(this.files.list(LOG).sort().map((name) => this.files.read(`${LOG}/${name}`)));
  }

  scrub(): Promise<void> {
    return this.store.repairs.log.check({ startOffset: this.store.minPhysicalOffset, endOffset: Infinity });
  }

  /** Lets time pass until `condition` holds. */
  until(condition: () => boolean): Promise<void> {
    return until(() => {
      this.clock.advance(2000);
      return condition();
    });
  }
}
