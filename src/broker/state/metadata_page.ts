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
 * @param shows leaves out the entries that the caller may not see; undefined if it may see all
 * @returns the page, and the number of entries on all pages
 */
export function metadataPage<T>(
  table: ReadonlyMap<string, T>,
  version: DataVersion,
  asked: AskedPage,
  maxCount: number | undefined,
  shows?: (name: string) => boolean,
): { page: ReadonlyMap<string, T>; totalCount: number } {
  const shown = shows === undefined ? table : new Map(table.entries().filter(([name]) => shows(name)));
  const totalCount = shown.size;
  const wantsAll = asked.from === undefined && asked.dataVersion === undefined &&
    asked.maxCount === undefined;
  if (wantsAll || maxCount === undefined) return { page: shown, totalCount };
  const from = isVersion(asked.dataVersion, version) ? Math.max(0, asked.from ?? 0) : 0;
  const count = Math.min(maxCount, Math.max(0, asked.maxCount ?? maxCount));
  let names = sortedNames.get(version);
  if (names === undefined) {
    names = [...table.keys()].sort();
    sortedNames.set(version, names);
  }
  if (shown !== table) names = names.filter((name) => shown.has(name));
  return {
    page: new Map(names.slice(from, from + count).map((name) => [name, table.get(name)!])),
    totalCount,
  };
}

function isVersion(json: string | undefined, version: DataVersion): boolean {
  if (json === undefined || json === "") return false;
  try {
    return DataVersion.fromJson(parseJsonObject(json)).equals(version);
  } catch {
    return false;
  }
}
