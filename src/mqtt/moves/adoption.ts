// SPDX-License-Identifier: Apache-2.0
/** The taker's side of a move; see `steps.ts`. A client that has a session here already gets the two merged. */
import { printable } from "../../base/text/printable.ts";
import { refused } from "../../protocol/response_error.ts";
import { isStandIn } from "../cluster/membership.ts";
import type { AdoptionVerdict, MovedMessage } from "../cluster/questions.ts";
import { clientTextOf, inheritedText, isInherited } from "../delivery/inherited.ts";
import type { Share } from "../delivery/subscription.ts";
import { splitShare } from "../messages/topics.ts";
import type { SendingRow, SessionRow, SubscriptionRow } from "../sessions/changes.ts";
import { optionsOfRow, type Session } from "../sessions/session.ts";
import { ArrivingBacklog, type InheritedList } from "./arriving_backlog.ts";
import { catchUp, firstNeededOffsetOf, type MoveContext, unreceivedOffsetsOf, untilRouted } from "./steps.ts";

interface Arrival {
  readonly session: Session;
  /** With the giver's log offsets. */
  readonly row: SessionRow;
  /** By the text of the giver's subscription. */
  readonly lists: ReadonlyMap<string, InheritedList>;
}

export class Adoption {
  readonly #context: MoveContext;
  readonly #sets: readonly string[] | undefined;
  readonly #backlog: ArrivingBacklog;
  readonly #arrivals: Arrival[] = [];
  #hasMessages = false;
  #isAborted = false;

  constructor(context: MoveContext, readonly moveId: string, sets: readonly string[] | undefined) {
    this.#context = context;
    this.#sets = sets;
    this.#backlog = new ArrivingBacklog(context, moveId);
  }

  async addSessions(rows: readonly SessionRow[]): Promise<AdoptionVerdict[]> {
    if (rows.some((row) => this.#verdictOn(row) === "wanted")) await catchUp(this.#context, this.#sets);
    this.#requireCurrent();
    return rows.map((row) => {
      const verdict = this.#verdictOn(row);
      if (verdict === "wanted") this.#add(row);
      return verdict;
    });
  }

  async addMessages(messages: readonly MovedMessage[]): Promise<void> {
    if (!this.#hasMessages) await catchUp(this.#context, this.#sets);
    this.#hasMessages = true;
    this.#requireCurrent();
    await this.#backlog.add(messages);
  }

  /** Resolves once the sessions are durable, also those that an earlier move has brought. */
  async commit(): Promise<void> {
    const { backlog, sessions, journal } = this.#context;
    backlog.flush();
    if (backlog.unwrittenCount > 0) throw refused("the log does not take the backlog");
    await untilRouted(this.#context);
    this.#requireCurrent();
    for (const { session, row: { clientId } } of this.#arrivals) {
      const stays = sessions.table.get(clientId) === session && (session.move ?? "arriving") === "arriving";
      if (!stays) throw refused(`the session of ${printable(clientId)} has changed during the move`);
    }
    const shares = new Set(this.#arrivals.splice(0).flatMap((arrival) => this.#complete(arrival)));
    for (const share of shares) sessions.shareInherited(share);
    await untilRouted(this.#context);
    if (journal.hasGaps) throw refused("the log does not take the sessions");
  }

  abort(): void {
    this.#isAborted = true;
    for (const { session } of this.#arrivals.splice(0)) {
      if (session.move === "arriving") this.#context.sessions.forget(session);
    }
  }

  #requireCurrent(): void {
    if (this.#isAborted || this.#context.isClosed) throw refused("the move was given up");
  }

  #verdictOn({ clientId, username, startedMs = 0 }: SessionRow): AdoptionVerdict {
    const own = this.#context.sessions.table.get(clientId);
    if (own === undefined) return "wanted";
    if (own.move !== undefined) throw refused(`the session of ${printable(clientId)} is moving already`);
    if (own.username !== username) {
      throw refused(`${printable(clientId)} has a session of another user there`);
    }
    if (isStandIn(clientId)) return "wanted";
    if (own.startedMs === startedMs) return "known";
    const isLaterCleanStart = !own.mayHaveOlder && (own.startedMs ?? Infinity) > startedMs;
    return isLaterCleanStart || !own.isKept ? "superseded" : "wanted";
  }

  #add(given: SessionRow): void {
    const { sessions } = this.#context;
    const own = sessions.table.get(given.clientId);
    const session = own ?? sessions.expect(given);
    const row = own === undefined ? given : withoutHandshakes(given);
    const lists = new Map<string, InheritedList>();
    this.#arrivals.push({ session, row, lists });
    for (const one of row.subscriptions) {
      const [text] = one;
      if (!isInherited(text) && !session.subscriptions.has(text)) {
        sessions.subscribe(session, text, optionsOfRow(one));
      }
    }
    session.patterns = undefined;
    if (own === undefined) session.setMove("arriving");
    for (const [text, position, qos, , , , sentEnd = 0] of row.subscriptions) {
      const feed = session.subscriptions.get(clientTextOf(text))?.feed;
      if (qos === 0 || feed === undefined) continue;
      const marks = [position, sentEnd, ...unreceivedOffsetsOf(row, text)];
      lists.set(text, this.#backlog.listFor(splitShare(text).filter, feed, marks));
    }
  }

  /** @returns the shares that have inherited messages */
  #complete({ session, row, lists }: Arrival): Share[] {
    const { sessions, store } = this.#context;
    const translated = (offset: number) => this.#backlog.copyFrom(offset)?.offset ?? store.dispatchedOffset;
    const shares: Share[] = [];
    for (const one of row.subscriptions) {
      const [text, position, , , , , sentEnd = 0] = one;
      const list = lists.get(text);
      const heir = session.subscriptions.get(clientTextOf(text));
      if (list === undefined || heir === undefined || list.lastOffset < firstNeededOffsetOf(row, one)) {
        continue;
      }
      const { feed } = sessions.inherit(
        session,
        inheritedText(text, list.id),
        optionsOfRow(one),
        translated(position),
      );
      feed.sentEnd = translated(sentEnd);
      if (heir.share !== undefined) shares.push(heir.share);
    }
    sessions.adopt(session, { ...row, sending: row.sending?.map((one) => this.#sendingHere(one, lists)) });
    return shares;
  }

  #sendingHere(sending: SendingRow, lists: Arrival["lists"]): SendingRow {
    if (sending.length === 1 || sending[1] < 0) return sending;
    const [packetId, giverOffset, , topic, filters] = sending;
    const copy = this.#backlog.copyFrom(giverOffset);
    if (copy?.giverOffset !== giverOffset) return [packetId];
    const texts = filters.filter((text) => lists.has(text)).map((text) =>
      inheritedText(text, lists.get(text)!.id)
    );
    return [packetId, copy.offset, copy.bytes, topic, texts];
  }
}

/** A client that has used another session has forgotten this one's packet ids, so its messages in flight are sent anew. */
function withoutHandshakes(row: SessionRow): SessionRow {
  const subscriptions = row.subscriptions.map((one) => {
    const rewound: SubscriptionRow = [...one];
    rewound[1] = firstNeededOffsetOf(row, one);
    if (one[6] !== undefined) rewound[6] = Math.min(one[6], ...unreceivedOffsetsOf(row, one[0]));
    return rewound;
  });
  return { ...row, subscriptions, sending: undefined, sentRetained: undefined };
}
