// SPDX-License-Identifier: Apache-2.0
import { DataVersion } from "../../protocol/bodies/data_version.ts";
import { parseJsonObject } from "../../protocol/java_json.ts";

/** A request for one page of a table, or for the whole table if all fields are undefined. */
export interface AskedPage {
  /** Index into the table sorted by name. */
  from: number | undefined;
  /** The version of the earlier pages, as JSON. */
  dataVersion: string | undefined;
  maxCount: number | undefined;
}

/** Cached per table version: sorting a large table for every page would stall the event loop. */
const sortedNames = new WeakMap<DataVersion, readonly string[]>();

/**
 * Returns the requested page, or the first page if the table has changed since the earlier ones.
 * [RMQ TopicConfigManager.subTopicConfigTable, SubscriptionGroupManager.subGroupTable]
 * @param maxCount the page size limit; undefined always returns the whole table
 */
export function metadataPage<T>(
  table: ReadonlyMap<string, T>,
  version: DataVersion,
  asked: AskedPage,
  maxCount: number | undefined,
): ReadonlyMap<string, T> {
  const wantsAll = asked.from === undefined && asked.dataVersion === undefined &&
    asked.maxCount === undefined;
  if (wantsAll || maxCount === undefined) return table;
  const from = isVersion(asked.dataVersion, version) ? Math.max(0, asked.from ?? 0) : 0;
  const count = Math.min(maxCount, Math.max(0, asked.maxCount ?? maxCount));
  let names = sortedNames.get(version);
  if (names === undefined) {
    names = [...table.keys()].sort();
    sortedNames.set(version, names);
  }
  return new Map(names.slice(from, from + count).map((name) => [name, table.get(name)!]));
}

function isVersion(json: string | undefined, version: DataVersion): boolean {
  if (json === undefined || json === "") return false;
  try {
    return DataVersion.fromJson(parseJsonObject(json)).equals(version);
  } catch {
    return false;
  }
}
