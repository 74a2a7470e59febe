// SPDX-License-Identifier: Apache-2.0
/**
 * Serves GET_ALL_CONSUMER_OFFSET. A request with a cursor (rmq only) gets the table in parts, and after that
 * only the `topic@group` rows that changed. Other requests get Apache's response: the whole table.
 *
 * Each reader has a watcher that collects the changed rows. Pending resets are few, and are compared instead.
 * A cursor is valid once. After a lost response, a reconnect or a restart, the reader gets everything again.
 */
import { randomUUID } from "node:crypto";
import type { Clock } from "../../../base/loop/clock.ts";
import { nextUrgentTurn, Slices } from "../../../base/loop/slices.ts";
import type { DataVersion } from "../../../protocol/bodies/data_version.ts";
import { allOffsetsRequest } from "../../../protocol/headers/offset.ts";
import type { Connection } from "../../../remoting/connection.ts";
import type { Request } from "../../../remoting/request.ts";
import type { ChangedRows, RowKey } from "../../offsets/changed_rows.ts";
import type { ConsumerOffsets } from "../../offsets/consumer_offsets.ts";
import { OffsetTable, SEPARATOR } from "../../offsets/offset_table.ts";
import { markFields } from "../../offsets/table_mark.ts";

/** Small enough for the reader to parse without a noticeable stall. */
const PART_BYTES = 1 << 20;
/** Upper bound for a queue id and its offset in JSON. */
const QUEUE_BYTES = 36;
/** Each reader adds work to every commit. The least recent one is dropped, and starts over. */
const MAX_READERS = 8;

type Section = "offsetTable" | "pendingResets";
type Queues = ReadonlyMap<number, number>;

/** A changed row; one without queues was deleted. */
interface Change {
  readonly section: Section;
  readonly key: string;
  readonly queues: Queues;
}

/** One pass over the tables, which may take several requests. */
interface Pass {
  /** Taken at the start, so that it never claims a reset that the rows lack. */
  readonly version: DataVersion;
  readonly changes: Iterator<Change | undefined>;
}

interface Reader {
  readonly cursor: string;
  readonly changed: ChangedRows;
  readonly sentResets: OffsetTable;
  readonly unfinished: Pass | undefined;
}

export class OffsetFeed {
  readonly #clock: Clock;
  readonly #offsets: ConsumerOffsets;
  /** Least recent first. */
  readonly #readers = new Map<Connection, Reader>();
  readonly #watched = new WeakSet<Connection>();

  constructor(clock: Clock, offsets: ConsumerOffsets) {
    this.#clock = clock;
    this.#offsets = offsets;
  }

  /** The response body, as a value for `stringifyJson`. */
  readonly answer = async ({ fields, connection }: Request): Promise<unknown> => {
    const { offsetCursor, readsOnce } = allOffsetsRequest.decode(fields);
    if (offsetCursor === undefined) return this.#offsets.forSlaves();
    const reader = this.#take(connection, offsetCursor);
    const changed = reader?.changed ?? this.#offsets.watchers.watch();
    const sentResets = reader?.sentResets ?? new OffsetTable();
    const pass = reader?.unfinished ?? {
      version: this.#offsets.dataVersion,
      changes: this.#changes(reader?.changed.take(), sentResets),
    };
    const part = await nextPart(this.#clock, pass);
    const cursor = randomUUID();
    if (connection.closed || (readsOnce && !part.hasMore)) this.#offsets.watchers.unwatch(changed);
    else this.#keep(connection, { cursor, changed, sentResets, unfinished: part.hasMore ? pass : undefined });
    return {
      cursor,
      ...markFields(this.#offsets.mark),
      startsOver: reader === undefined,
      dataVersion: pass.version.toJson(),
      ...part,
    };
  };

  /** @param rows undefined for all. A row that changes during the pass is sent again in the next. */
  *#changes(rows: Iterable<RowKey> | undefined, sentResets: OffsetTable): Iterator<Change | undefined> {
    const { committed, resets } = this.#offsets.replicatedTables;
    for (const [group, topic] of rows ?? committed.entries()) {
      const queues = committed.queuesOf(group, topic) ?? new Map();
      yield { section: "offsetTable", key: topic + SEPARATOR + group, queues };
    }
    yield* changesOf("pendingResets", resets, sentResets);
  }

  #take(connection: Connection, cursor: string): Reader | undefined {
    const reader = this.#readers.get(connection);
    if (reader?.cursor === cursor && this.#offsets.watchers.isWatching(reader.changed)) {
      this.#readers.delete(connection);
      return reader;
    }
    this.#drop(connection);
    return undefined;
  }

  #keep(connection: Connection, reader: Reader): void {
    // Requests of one connection may overlap.
    this.#drop(connection);
    this.#readers.set(connection, reader);
    if (this.#readers.size > MAX_READERS) this.#drop(this.#readers.keys().next().value!);
    if (this.#watched.has(connection)) return;
    this.#watched.add(connection);
    connection.onClose(() => this.#drop(connection));
  }

  #drop(connection: Connection): void {
    const reader = this.#readers.get(connection);
    if (reader !== undefined) this.#offsets.watchers.unwatch(reader.changed);
    this.#readers.delete(connection);
  }
}

async function nextPart(clock: Clock, { changes }: Pass) {
  const rows = { offsetTable: new Map<string, unknown>(), pendingResets: new Map<string, unknown>() };
  const slices = new Slices(clock);
  for (let bytes = 0; bytes < PART_BYTES;) {
    const next = changes.next();
    if (next.done) return { ...rows, hasMore: false };
    if (next.value !== undefined) {
      const { section, key, queues } = next.value;
      rows[section].set(key, Object.fromEntries(queues));
      bytes += key.length + queues.size * QUEUE_BYTES;
    }
    if (slices.isOver) await slices.pause(nextUrgentTurn);
  }
  return { ...rows, hasMore: true };
}

/** Brings `sent` up to date with `table`. Yields undefined for an unchanged row, so the caller can pause. */
function* changesOf(section: Section, table: OffsetTable, sent: OffsetTable): Iterable<Change | undefined> {
  const change = (group: string, topic: string, queues: Queues): Change => {
    sent.removeTopicOf(group, topic);
    for (const [queueId, offset] of queues) sent.set(group, topic, queueId, offset);
    return { section, key: topic + SEPARATOR + group, queues };
  };
  // Every row that the reader has is compared once, whatever is deleted or recreated during the pass.
  for (const group of sent.groups()) {
    for (const topic of sent.topicsOf(group)) {
      const queues = table.queuesOf(group, topic) ?? new Map();
      yield isSame(queues, sent.queuesOf(group, topic)!) ? undefined : change(group, topic, queues);
    }
  }
  for (const [group, topic, queues] of table.entries()) {
    const isNew = queues.size > 0 && sent.queuesOf(group, topic) === undefined;
    yield isNew ? change(group, topic, queues) : undefined;
  }
}

function isSame(queues: Queues, others: Queues): boolean {
  if (queues.size !== others.size) return false;
  for (const [queueId, offset] of queues) if (others.get(queueId) !== offset) return false;
  return true;
}
