// SPDX-License-Identifier: Apache-2.0
/** The giver's side of a move; see `steps.ts`. */
import { randomBytes } from "node:crypto";
import { Slices } from "../../base/loop/slices.ts";
import { asBuffer } from "../../protocol/message/record.ts";
import { originalBytesOf, originalOf, originMasterOf } from "../cluster/copies.ts";
import type { Peer } from "../cluster/peer.ts";
import type { AdoptionStep, AdoptionVerdict, MovedMessage } from "../cluster/questions.ts";
import type { Filter } from "../delivery/filters.ts";
import { isGone } from "../delivery/loader.ts";
import { fetchListed } from "../delivery/old_messages.ts";
import { mergedBacklogs } from "../delivery/unread.ts";
import type { SessionRow } from "../sessions/changes.ts";
import type { Session } from "../sessions/session.ts";
import { catchUp, firstNeededOffsetOf, type MoveContext, STEP_TIMEOUT_MS, untilRouted } from "./steps.ts";

/** A question is sent once its JSON has this length. */
const PAGE_LENGTH = 256 << 10;
const PIECE_BYTES = 1 << 20;

/**
 * Ends the sessions once the taker has them.
 * @param moving offline sessions with their `move` set: no members of shares here, or all stand-ins of a share
 * @throws Error if they stay; the taker may then have them too
 */
export async function handOver(
  context: MoveContext,
  taker: Peer,
  moving: readonly Session[],
  sets: readonly string[] | undefined,
): Promise<void> {
  const { sessions } = context;
  const moveId = randomBytes(6).toString("hex");
  const ask = (step: AdoptionStep, timeoutMs = STEP_TIMEOUT_MS) =>
    taker.ask("adopt", { moveId, sets, step }, timeoutMs);
  const verdicts: AdoptionVerdict[] = [];
  try {
    await untilRouted(context);
    const rows = moving.map((session) => session.toRow());
    for await (const page of pagesOf(rows)) {
      verdicts.push(...await ask({ kind: "sessions", rows: page, isFirst: verdicts.length === 0 }));
    }
    const wanted = rows.filter((_, index) => verdicts[index] === "wanted");
    if (wanted.length > 0) await catchUp(context, sets);
    for await (const messages of pagesOf(backlogOf(context, wanted))) {
      await ask({ kind: "messages", messages });
    }
    await ask({ kind: "commit" });
  } catch (error) {
    // A taker that does not hear this gives up by itself.
    if (!context.isClosed) await ask({ kind: "abort" }, 1000).catch(() => {});
    throw error;
  }
  moving.forEach((session, index) => {
    if (verdicts[index] === "superseded") sessions.discard(session);
    else sessions.forget(session);
  });
}

async function* backlogOf(context: MoveContext, rows: readonly SessionRow[]): AsyncGenerator<MovedMessage> {
  const { backlog, store, clock, settings, router } = context;
  const slices = new Slices(clock);
  const endOffset = router.offset;
  for await (const { offset, bytes, filters } of mergedBacklogs(backlog, startsOf(context, rows), slices)) {
    if (offset >= endOffset) return;
    const record = await fetchListed(store, offset, bytes);
    if (record === undefined || isGone(context, originalOf(record))) continue;
    const origin = originMasterOf(record) ?? settings().brokerName;
    const original = asBuffer(originalBytesOf(record));
    for (let at = 0; at < original.length; at += PIECE_BYTES) {
      const base64 = original.toString("base64", at, at + PIECE_BYTES);
      const isLast = at + PIECE_BYTES >= original.length;
      yield { offset, origin, filters: filters.map(({ key }) => key), base64, isLast };
    }
  }
}

/** The log offset from which each filter's messages are needed. */
function startsOf({ sessions }: MoveContext, rows: readonly SessionRow[]): Map<Filter, number> {
  const starts = new Map<Filter, number>();
  for (const row of rows) {
    for (const subscription of row.subscriptions) {
      const feed = sessions.table.get(row.clientId)?.subscriptions.get(subscription[0])?.feed;
      const offset = firstNeededOffsetOf(row, subscription);
      if (!feed?.isKept || offset >= feed.filter.matchedEnd) continue;
      starts.set(feed.filter, Math.min(offset, starts.get(feed.filter) ?? Infinity));
    }
  }
  return starts;
}

async function* pagesOf<T>(items: Iterable<T> | AsyncIterable<T>): AsyncGenerator<T[]> {
  let page: T[] = [];
  let length = 0;
  for await (const item of items) {
    page.push(item);
    length += JSON.stringify(item).length;
    if (length < PAGE_LENGTH) continue;
    yield page;
    page = [];
    length = 0;
  }
  if (page.length > 0) yield page;
}
