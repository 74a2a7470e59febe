// SPDX-License-Identifier: Apache-2.0
/**
 * A master that reads another's log for the first time, or after that log has expired, lacks its retained messages.
 * It fetches them from the other's memory, a page at a time, and stores only those that it lacks.
 */
import { getLogger } from "@logtape/logtape";
import { refused } from "../../protocol/response_error.ts";
import type { Broker } from "../broker_view.ts";
import type { Retained, RetainedRow } from "../messages/retained.ts";
import type { Journal } from "../sessions/journal.ts";
import { MAX_ASKING_MASTERS, MAX_RECORD_BYTES, type Questions } from "./questions.ts";

const logger = getLogger(["rmq", "mqtt"]);

const PAGE_LENGTH = 256 << 10;

type Page = Questions["retained"]["answer"];

/** The answering side. A message that changes meanwhile reaches the other master through the log. */
export class RetainedPages {
  /** The unfinished listings, by the name of the asking master. */
  readonly #listings = new Map<string, { readonly rows: Iterator<RetainedRow>; nextPage: number }>();

  /** @throws ResponseError */
  pageFor(master: string, page: number, retained: Retained, takesPieces = false): Page {
    const listings = this.#listings;
    if (page === 0) {
      if (listings.size === MAX_ASKING_MASTERS) listings.delete(listings.keys().next().value!);
      listings.set(master, { rows: retained.rowsAndRemovals(), nextPage: 0 });
    }
    const listing = listings.get(master);
    if (listing?.nextPage !== page) throw refused("the list of retained messages must begin again");
    listing.nextPage++;
    const rows: RetainedRow[] = [];
    for (let length = 0; length < PAGE_LENGTH;) {
      const { done, value: row } = listing.rows.next();
      if (done) {
        listings.delete(master);
        return { rows, isLast: true };
      }
      const [topic, properties, payloadBase64] = row;
      length += topic.length + properties.length + payloadBase64.length;
      if (takesPieces || payloadBase64.length <= MAX_RECORD_BYTES) rows.push(row);
      else logger.warn("the retained message of {topic} is too large for a master before 0.4.0", { topic });
    }
    return { rows, isLast: false };
  }
}

export interface RetainedFetchContext extends Pick<Broker, "store"> {
  readonly retained: Retained;
  readonly journal: Pick<Journal, "hasGaps">;
  sendLateRetained(arrivals: WeakSet<RetainedRow>): Promise<unknown>;
}

/** Resolves once the journal has them all. Existing subscriptions get the new ones, also after a failure. */
export async function fetchRetained(
  context: RetainedFetchContext,
  pageAt: (page: number) => Promise<Page>,
): Promise<void> {
  const { retained, store, journal } = context;
  const arrivals = retained.beginArrivals();
  let adoptedCount = 0;
  try {
    for (let page = 0, isComplete = false; !isComplete; page++) {
      if (store.refusal !== undefined) throw new Error(store.refusal.message);
      const { rows, isLast } = await pageAt(page);
      const adopted = retained.adopt(rows);
      for (const row of adopted) arrivals.add(row);
      adoptedCount += adopted.length;
      isComplete = isLast;
    }
    if (journal.hasGaps) throw new Error("the log has not taken them all");
  } finally {
    retained.endArrivals(arrivals);
    if (adoptedCount > 0) await context.sendLateRetained(arrivals);
  }
}
