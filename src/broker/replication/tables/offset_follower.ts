// SPDX-License-Identifier: Apache-2.0
/**
 * Keeps a slave's consumer offsets equal to its master's, at a cost that depends on the changes and not on the
 * table. It tracks the rows in which the two may differ, and replaces only those. The first copy, a log that
 * lags and commits that the master lacks need the whole table.
 */
import type { Clock } from "../../../base/loop/clock.ts";
import { eachSliced } from "../../../base/loop/slices.ts";
import type { MasterApi } from "../../../requests/master_api.ts";
import type { ChangedRows } from "../../offsets/changed_rows.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import type { DeferredTable } from "./deferred_table.ts";
import { OffsetReader, type PeerOffsets, type PeerTable } from "./offset_reader.ts";

export class OffsetFollower {
  readonly #clock: Clock;
  readonly #offsets: ConsumerOffsets;
  readonly #deferred: Pick<DeferredTable<unknown>, "skipIfCaughtUp">;
  readonly #reader: OffsetReader;
  /** Every row that differs from the reader's copy, and maybe others. Undefined if they are unknown. */
  #differing: ChangedRows | undefined;

  constructor(
    clock: Clock,
    offsets: ConsumerOffsets,
    deferred: Pick<DeferredTable<unknown>, "skipIfCaughtUp">,
  ) {
    this.#clock = clock;
    this.#offsets = offsets;
    this.#deferred = deferred;
    this.#reader = new OffsetReader(clock);
  }

  /** @param copyWhole adopts the master's whole table, as far as the rules allow */
  async copy(master: MasterApi, copyWhole: (whole: PeerOffsets) => Promise<void>): Promise<void> {
    const read = await this.#reader.read(master, (group, topic) => this.#differing?.add(group, topic));
    this.#offsets.weakenMark(read.mark);
    if (read.isNew) this.#stopWatching();
    // An empty master may have lost its table.
    if (this.#isWatching && read.rows.size > 0) {
      this.#offsets.adoptResets(read.pendingResets);
      const isCovered = await this.#deferred.skipIfCaughtUp((await master.log()).maxOffset);
      if (isCovered && this.#isWatching && !this.#offsets.hasOwnCommits) {
        this.#offsets.adoptRows(this.#differing!.take(), read.queuesOf, read.version);
        this.#offsets.setMark(read.mark);
        // The rows that were just adopted.
        this.#differing!.take();
        return;
      }
    }
    await copyWhole(await read.whole());
    if (read.hasCursor && !this.#isWatching) await this.#findDiffering(read);
  }

  /** Frees the copy; the next one transfers everything. */
  forget(): void {
    this.#reader.forget();
    this.#stopWatching();
  }

  get #isWatching(): boolean {
    return this.#differing !== undefined && this.#offsets.watchers.isWatching(this.#differing);
  }

  #stopWatching(): void {
    if (this.#differing !== undefined) this.#offsets.watchers.unwatch(this.#differing);
    this.#differing = undefined;
  }

  async #findDiffering(read: PeerTable): Promise<void> {
    const differing = this.#offsets.watchers.watch();
    this.#differing = differing;
    const { committed } = this.#offsets.replicatedTables;
    await eachSliced(this.#clock, committed.entries(), ([group, topic]) => {
      if (read.queuesOf(group, topic).length === 0) differing.add(group, topic);
    });
    await eachSliced(this.#clock, read.rows.values(), (row) => {
      const [{ group, topic }] = row;
      const own = committed.queuesOf(group, topic);
      const isSame = own?.size === row.length &&
        row.every(({ queueId, offset }) => own.get(queueId) === offset);
      if (!isSame) differing.add(group, topic);
    });
  }
}
