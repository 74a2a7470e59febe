// SPDX-License-Identifier: Apache-2.0
/** Reads another broker's consumer offsets: in parts from an `OffsetFeed`, whole from any other broker. */
import type { Clock } from "../../base/clock.ts";
import { eachSliced } from "../../base/each_sliced.ts";
import type { MasterApi } from "../../client/master_api.ts";
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { asObject, type JsonObject } from "../../protocol/bodies/json_fields.ts";
import { MalformedError } from "../../protocol/header.ts";
import { type CommittedOffset, iterateOffsets, parseOffsets, SEPARATOR } from "../offsets/offset_table.ts";

export interface PeerOffsets {
  readonly table: readonly CommittedOffset[];
  readonly pendingResets: readonly CommittedOffset[];
  readonly version: DataVersion;
}

type Peer = Pick<MasterApi, "consumerOffsets">;
/** By `topic@group`. */
type Rows = Map<string, CommittedOffset[]>;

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
  static readOnce(clock: Clock, peer: Peer): Promise<PeerOffsets> {
    return new OffsetReader(clock).#read(peer, true);
  }

  /** Returns the whole table, but transfers only the changes since the last call if the peer can. */
  read(peer: Peer): Promise<PeerOffsets> {
    return this.#read(peer, false);
  }

  /** Frees the copy; the next read transfers everything. */
  forget(): void {
    this.#copy = undefined;
  }

  async #read(peer: Peer, readsOnce: boolean): Promise<PeerOffsets> {
    let copy = this.#copy ?? emptyCopy();
    // A failed read leaves the copy partly updated.
    this.forget();
    for (let startCount = 0; startCount <= MAX_STARTS;) {
      const part = await peer.consumerOffsets({ offsetCursor: copy.cursor, readsOnce });
      if (typeof part.cursor !== "string") return this.#whole(part);
      if (part.startsOver) {
        copy = emptyCopy();
        startCount++;
      }
      copy.cursor = part.cursor;
      await this.#update(copy.table, part);
      await this.#update(copy.pendingResets, resetsOf(part));
      if (part.hasMore) continue;
      this.#copy = copy;
      return {
        table: await this.#listOf(copy.table),
        pendingResets: await this.#listOf(copy.pendingResets),
        version: DataVersion.fromJson(part.dataVersion),
      };
    }
    throw new MalformedError(`the transfer of consumer offsets started over ${MAX_STARTS} times`);
  }

  async #whole(body: JsonObject): Promise<PeerOffsets> {
    const table: CommittedOffset[] = [];
    await eachSliced(this.#clock, iterateOffsets(body), (position) => table.push(position));
    return {
      table,
      pendingResets: parseOffsets(resetsOf(body)),
      version: DataVersion.fromJson(body.dataVersion),
    };
  }

  async #update(rows: Rows, part: JsonObject): Promise<void> {
    for (const key of Object.keys(asObject(part.offsetTable))) rows.delete(key);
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
