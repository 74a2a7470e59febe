// SPDX-License-Identifier: Apache-2.0
/**
 * The mark of the offset table says that only brokers that keep the delivery journal have changed it. In the file
 * it is a checksum of the rows. Apache and older versions drop it, and an edit by hand invalidates it.
 * Its exceptions name the changes that the journal could not take, as on a full disk.
 */
import { crc32 } from "node:zlib";
import { asArray, asObject, type JsonObject } from "../../protocol/bodies/json_fields.ts";

type JsonRow = [key: string, queues: ReadonlyMap<number, number>];

/** The exceptions of a mark; undefined for no mark. */
export type TableMark = ReadonlySet<string> | undefined;

export const WHOLE_MARK: TableMark = new Set();
/** Every saved or copied change of the table repeats the exceptions, so more of them drop the mark. */
const MAX_EXCEPTIONS = 4096;

/** The mark that claims only what both claim. */
export function weakerMark(one: TableMark, other: TableMark): TableMark {
  if (one === undefined || other === undefined) return undefined;
  const exceptions = new Set([...one, ...other]);
  return exceptions.size > MAX_EXCEPTIONS ? undefined : exceptions;
}

export function isSameMark(one: TableMark, other: TableMark): boolean {
  return one?.size === other?.size && weakerMark(one, other)?.size === one?.size;
}

/** The fields for a journal entry, or for a slave. */
export function markFields(mark: TableMark): { isMarked: boolean; markExceptions?: string[] } {
  return { isMarked: mark !== undefined, ...mark?.size && { markExceptions: [...mark] } };
}

export function markOfFields({ isMarked, markExceptions }: JsonObject): TableMark {
  return isMarked === true ? new Set(asArray(markExceptions).map(String)) : undefined;
}

/** The sections `offsetTable` and `deliveryMark`. Both are lazy, and must be serialized in this order. */
export function withMark(rows: Iterable<JsonRow>, exceptions: ReadonlySet<string>): Record<string, unknown> {
  let sum = 0;
  function* summed(): Iterable<JsonRow> {
    for (const row of rows) {
      sum = addRow(sum, row[0], row[1]);
      yield row;
    }
  }
  function* mark(): Iterable<[string, unknown]> {
    yield ["checksum", sum];
    if (exceptions.size > 0) yield ["exceptions", [...exceptions]];
  }
  return { offsetTable: summed(), deliveryMark: mark() };
}

/** The mark in the content of a table file, if it fits the rows. */
export function markOfFile({ offsetTable, deliveryMark }: JsonObject): TableMark {
  const { checksum, exceptions } = asObject(deliveryMark);
  if (checksum === undefined) return undefined;
  let sum = 0;
  for (const [key, queues] of Object.entries(asObject(offsetTable))) {
    sum = addRow(sum, key, Object.entries(asObject(queues)));
  }
  return markOfFields({ isMarked: sum === checksum, markExceptions: exceptions ?? [] });
}

/** The order of rows and queues does not matter. */
function addRow(sum: number, key: string, queues: Iterable<readonly [unknown, unknown]>): number {
  const seed = crc32(key);
  let total = sum;
  for (const [queueId, offset] of queues) total = (total + crc32(`${queueId}:${offset}`, seed)) >>> 0;
  return total;
}
