// SPDX-License-Identifier: Apache-2.0
/** Reads another broker's consumer offsets: in parts from an `OffsetFeed`, whole from any other broker. */
import type { Clock } from "../../../base/loop/clock.ts";
import { eachSliced } from "../../../base/loop/slices.ts";
import type { MasterApi } from "../../../requests/master_api.ts";
import { DataVersion } from "../../../protocol/bodies/data_version.ts";
import { asObject, type JsonObject } from "../../../protocol/bodies/json_fields.ts";
import { MalformedError } from "../../../protocol/header.ts";
import { type CommittedOffset, iterateOffsets, partsOf, SEPARATOR } from "../../offsets/offset_table.ts";
import { markOfFields, type TableMark } from "../../offsets/table_mark.ts";

export interface PeerOffsets {
  readonly table: readonly CommittedOffset[];
  readonly pendingResets: readonly CommittedOffset[];
  readonly version: DataVersion;
  readonly mark: TableMark;
}

type Peer = Pick<MasterApi, "consumerOffsets">;
/** Committed offsets, by `topic@group`. */
type Rows = Map<string, CommittedOffset[]>;

/** The peer's table as the reader holds it; valid until the next read. */
export interface PeerTable extends Omit<PeerOffsets, "table"> {
  /** Whether the table was read from the start, and not as changes of the previous one. */
  readonly isNew: boolean;
  /** Whether the peer can send changes. */
  readonly hasCursor: boolean;
  readonly rows: ReadonlyMap<string, readonly CommittedOffset[]>;
  readonly queuesOf: (group: string, topic: string) => readonly CommittedOffset[];
  /** A snapshot, which stays valid. */
  whole(): Promise<PeerOffsets>;
}

type RowListener = (group: string, topic: string) => void;

/** The peer's tables as of `cursor`. */
interface Copy {
  cursor: string;
  readonly table: Rows;
  readonly pendingResets: Rows;
}

/** Any cursor that the peer did not issue starts from the beginning. */
const FIRST_CURSOR = "start";
/** How often one read may start from the beginning. */
const MAX_STARTS = 5;

export class OffsetReader {
  readonly #clock: Clock;
  #copy: Copy | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Reads the whole table; the peer keeps no state afterwards. */
  static async readOnce(clock: Clock, peer: Peer): Promise<PeerOffsets> {
    return (await new OffsetReader(clock).#read(peer, true)).whole();
  }

  /**
   * Transfers only the changes since the last call, if the peer can.
   * @param onChanged gets each changed or deleted row, unless the result `isNew`
   */
  read(peer: Peer, onChanged?: RowListener): Promise<PeerTable> {
    return this.#read(peer, false, onChanged);
  }

  /** Frees the copy; the next read transfers everything. */
  forget(): void {
    this.#copy = undefined;
  }

  async #read(peer: Peer, readsOnce: boolean, onChanged?: RowListener): Promise<PeerTable> {
    const previous = this.#copy;
    let copy = previous ?? emptyCopy();
    // A failed read leaves the copy partly updated.
    this.forget();
    for (let startCount = 0; startCount <= MAX_STARTS;) {
      const part = await peer.consumerOffsets({ offsetCursor: copy.cursor, readsOnce });
      const { cursor } = part;
      const hasCursor = typeof cursor === "string";
      if (!hasCursor || part.startsOver) {
        copy = emptyCopy();
        startCount++;
      }
      if (hasCursor) copy.cursor = cursor;
      await this.#update(copy.table, part, copy === previous ? onChanged : undefined);
      await this.#update(copy.pendingResets, resetsOf(part));
      if (hasCursor && part.hasMore) continue;
      if (hasCursor) this.#copy = copy;
      const rows = copy.table;
      const version = DataVersion.fromJson(part.dataVersion);
      const pendingResets = await this.#listOf(copy.pendingResets);
      const mark = markOfFields(part);
      return {
        mark,
        isNew: copy !== previous,
        hasCursor,
        rows,
        version,
        pendingResets,
        queuesOf: (group, topic) => rows.get(topic + SEPARATOR + group) ?? [],
        whole: async () => ({ table: await this.#listOf(rows), pendingResets, version, mark }),
      };
    }
    throw new MalformedError(`the transfer of consumer offsets started over ${MAX_STARTS} times`);
  }

  async #update(rows: Rows, part: JsonObject, onChanged?: RowListener): Promise<void> {
    for (const key of Object.keys(asObject(part.offsetTable))) {
      rows.delete(key);
      if (onChanged === undefined) continue;
      const { group, topic } = partsOf(key);
      onChanged(group, topic);
    }
    await eachSliced(this.#clock, iterateOffsets(part), (position) => {
      const key = position.topic + SEPARATOR + position.group;
      const row = rows.get(key);
      if (row === undefined) rows.set(key, [position]);
      else row.push(position);
    });
  }

  async #listOf(rows: Rows): Promise<CommittedOffset[]> {
    const list: CommittedOffset[] = [];
    await eachSliced(this.#clock, rows.values(), (row) => {
      for (const position of row) list.push(position);
    });
    return list;
  }
}

function emptyCopy(): Copy {
  return { cursor: FIRST_CURSOR, table: new Map(), pendingResets: new Map() };
}

function resetsOf(body: JsonObject): JsonObject {
  return { offsetTable: body.pendingResets ?? {} };
}
