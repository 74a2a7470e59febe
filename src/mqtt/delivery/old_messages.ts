// SPDX-License-Identifier: Apache-2.0
/** Backlogs reach beyond the log: into tiered storage, or into `retained/`. */
import type { MessageRecord } from "../../protocol/message/record.ts";
import { requireRecord } from "../../protocol/message/records.ts";
import type { Broker } from "../broker_view.ts";

type Store = Broker["store"];

/** Whether unfinished messages stay when their log file goes. @param namedTopic undefined for all topics */
export function outlastsLog(
  { store, settings }: Pick<Broker, "store" | "settings">,
  namedTopic: string | undefined,
): boolean {
  const { tiers, keepUntilConsumed, fileReservedHours } = settings();
  if (tiers !== undefined) return true;
  if (namedTopic === undefined) return keepUntilConsumed;
  const { keep, rules } = store.retention;
  return keep.keeps(namedTopic) || (rules.msOf(namedTopic) ?? 0) > fileReservedHours * 3_600_000;
}

/** Reads a message of a backlog; synchronous near the end of the log. @throws I/O errors, UnreachableError */
export function fetchListed(store: Store, offset: number, bytes: number): ReturnType<Store["fetchMessage"]> {
  if (offset < store.minPhysicalOffset) return store.tiers && fetchTiered(store, offset);
  const fetched = store.fetchMessage(offset, bytes);
  // The log file may be deleted during the read.
  return fetched instanceof Promise
    ? fetched.then((record) => record ?? fetchTiered(store, offset))
    : fetched;
}

async function fetchTiered({ tiers }: Store, offset: number): Promise<MessageRecord | undefined> {
  const bytes = await tiers?.fetchRecord(offset);
  const record = bytes && requireRecord(bytes);
  return record && tiers!.holds(record.topic, record) ? record : undefined;
}
