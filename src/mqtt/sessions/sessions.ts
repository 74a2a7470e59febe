// SPDX-License-Identifier: Apache-2.0
/** The table of sessions: their start, end and subscriptions, each written to the journal. */
import { getLogger } from "@logtape/logtape";
import { printable } from "../../base/text/printable.ts";
import type { Broker } from "../broker_view.ts";
import {
  isStandIn,
  MIN_STAND_IN_SECONDS,
  RemoteMembership,
  type RemoteMembershipContext,
  standInIdOf,
} from "../cluster/membership.ts";
import type { FeedReader } from "../delivery/feed.ts";
import { restoredDelivery } from "../delivery/in_flight.ts";
import { clientTextOf, isInherited } from "../delivery/inherited.ts";
import { outlastsLog } from "../delivery/old_messages.ts";
import {
  type DeliveryContext,
  type Share,
  Subscription,
  type SubscriptionOptions,
  subscriptionOptions,
} from "../delivery/subscription.ts";
import { mayLag } from "../delivery/unread.ts";
import type { Retained } from "../messages/retained.ts";
import { quotaError } from "../rights.ts";
import type { Connect } from "../wire/connect.ts";
import { MqttError } from "../wire/reasons.ts";
import type { Change, SessionRow, WillRow } from "./changes.ts";
import type { Journal } from "./journal.ts";
import { LargeWills } from "./large_wills.ts";
import { requireSessionMemory } from "./session_memory.ts";
import { optionsOfRow, Session, subscriptionBytesOf } from "./session.ts";
import { withoutTopics } from "./sent_retained.ts";
import type { WillTiming } from "./wills.ts";

const logger = getLogger(["rmq", "mqtt"]);

/** Every session is looked at within this many calls of `sweep`. */
const SWEEP_ROUNDS = 30;
/** Sessions with a deadline within this time are watched closely. Longer than a sweep takes. */
const SOON_MS = 60_000;
/** After a restart, clients get at least this long to return before their wills are published. */
const MIN_RETURN_MS = 30_000;
const WILL_RETRY_MS = 5000;
/** The limits per call, so that a fleet that leaves at once does not block the broker. */
const MAX_SETTLED = 2000;
const MAX_SAVED_POSITIONS = 20_000;
const NO_POSITIONS: ReadonlyMap<string, number> = new Map();

export interface SessionsContext
  extends DeliveryContext, RemoteMembershipContext, Pick<Broker, "settings" | "access" | "quotas"> {
  readonly peers: RemoteMembershipContext["peers"];
  readonly retained: Pick<Retained, "messagesOf">;
  readonly journal: Pick<Journal, "write" | "writeAll">;
  /** @returns false if it should be tried again */
  publishWill(session: Session, will: WillRow, timing?: WillTiming): boolean;
  readonly willChecks: { defers(session: Session, will: WillRow): boolean };
}

export interface SessionRequest
  extends
    Pick<Connect, "clientId" | "username" | "isCleanStart" | "keepAliveSeconds" | "sessionExpirySeconds"> {
  readonly connectedMs?: number;
}

export interface OpenedSession {
  readonly session: Session;
  readonly isResumed: boolean;
  /** Whether the CONNACK promises something that is not durable yet. */
  readonly needsConfirmation: boolean;
}

export class Sessions {
  readonly table = new Map<string, Session>();
  readonly #context: SessionsContext;
  readonly #soon = new Set<Session>();
  readonly #largeWills = new LargeWills();
  #sweeping: Iterator<Session> | undefined;

  constructor(context: SessionsContext) {
    this.#context = context;
  }

  /** Resumes or creates a session, and takes it from another connection. @throws MqttError */
  open(connect: SessionRequest, will: WillRow | undefined): OpenedSession {
    const { clientId, username, sessionExpirySeconds } = connect;
    this.#requireAdmission(connect);
    this.#largeWills.requireRoom(clientId, will, this.#context.settings().memory);
    const replaced = this.table.get(clientId);
    const grows = (sessionExpirySeconds > 0 && !replaced?.isKept) ||
      this.#largeWills.isLonger(will, replaced);
    if (grows) this.requireMemory();
    const wasStored = replaced?.isStored ?? false;
    replaced?.client?.close(new MqttError("session_taken_over", "another connection uses the client id"));
    const old = this.#resumable(clientId, connect.isCleanStart);
    const session = old ?? new Session(clientId);
    if (old === undefined) {
      session.mayHaveOlder = !connect.isCleanStart;
      session.startedMs = connect.connectedMs;
    }
    const isUnchanged = old?.expirySeconds === sessionExpirySeconds && old.username === username;
    this.table.set(clientId, session);
    this.#soon.delete(session);
    this.#hold(session, -1);
    session.username = username;
    this.#hold(session, 1);
    session.keepAliveSeconds = connect.keepAliveSeconds;
    session.connectedMs = connect.connectedMs;
    session.offlineSinceMs = undefined;
    session.wasInterrupted = false;
    session.will = will;
    this.#largeWills.note(session);
    this.setExpiry(session, sessionExpirySeconds);
    const error = this.#save(session);
    // A session that continues as it was can drain its backlog while the disk is full or a slave is missing.
    const needsConfirmation = (wasStored || session.isStored) && (!isUnchanged || will !== undefined);
    if (error !== undefined && needsConfirmation) {
      session.will = undefined;
      if (old === undefined) this.end(session);
      else this.detach(session);
      throw new MqttError("server_unavailable", `the session can't be saved: ${error.message}`);
    }
    if (old !== undefined) this.#warnOfExpiredLog(old);
    return { session, isResumed: old !== undefined, needsConfirmation };
  }

  /** @throws MqttError if no session or subscription may be added */
  requireMemory(): void {
    requireSessionMemory(this.#context, this.#largeWills.mediumBytes);
  }

  #requireAdmission({ clientId, username, sessionExpirySeconds }: SessionRequest): void {
    const { access, clock } = this.#context;
    const old = this.table.get(clientId);
    const isOwned = access.isEnabled && old?.username !== undefined && old.expiresAtMs > clock.nowMs();
    if (isOwned && old.username !== username) {
      throw new MqttError("not_authorized", "the client id has a session of another user");
    }
    if (sessionExpirySeconds > 0 && !old?.isKept) this.#requireRoomForKept();
    const isNew = sessionExpirySeconds > 0 && !(old?.isKept && old.username === username);
    const refusal = quotaError(this.#context.quotas.refusal(username, "sessions", Number(isNew)));
    if (refusal !== undefined) throw refusal;
  }

  #requireRoomForKept(): void {
    const { mqttMaxSessions } = this.#context.settings();
    if (this.#context.counts.keptSessions < mqttMaxSessions) return;
    throw new MqttError("quota_exceeded", `${mqttMaxSessions} sessions are kept already (mqttMaxSessions)`);
  }

  /** Counts a session against its user's quotas or, with a `sign` of -1, takes that back. */
  #hold({ username, isKept, subscriptions }: Session, sign: number): void {
    this.#context.quotas.hold(username, "sessions", sign * Number(isKept));
    this.#context.quotas.hold(username, "subscriptions", sign * subscriptions.size);
  }

  /** The offline session that a new connection continues. Ends one that it does not. */
  #resumable(clientId: string, isCleanStart: boolean): Session | undefined {
    const old = this.table.get(clientId);
    if (old === undefined) return undefined;
    if (old.wasInterrupted && old.willDueMs > this.#context.clock.nowMs()) old.will = undefined;
    this.#settleNow(old);
    if (!this.table.has(clientId)) return undefined;
    if (!isCleanStart && old.expiresAtMs > this.#context.clock.nowMs()) return old;
    return void this.end(old);
  }

  #warnOfExpiredLog({ clientId, subscriptions }: Session): void {
    const { minPhysicalOffset } = this.#context.store;
    const mayHaveMissed = ({ feed }: Subscription) =>
      feed.isKept && feed.position < minPhysicalOffset && !outlastsLog(this.#context, feed.filter.namedTopic);
    if (![...subscriptions.values()].some(mayHaveMissed)) return;
    logger.warn(
      "MQTT client {clientId} was away for longer than the log is kept, and may have missed messages",
      {
        clientId: printable(clientId),
      },
    );
  }

  setExpiry(session: Session, seconds: number): void {
    const change = Number(seconds > 0) - Number(session.isKept);
    this.#context.counts.keptSessions += change;
    this.#context.quotas.hold(session.username, "sessions", change);
    session.expirySeconds = seconds;
  }

  setAbsentOwners(session: Session, masters: readonly string[]): void {
    session.absentOwners = masters.length === 0 ? undefined : masters;
    this.#save(session);
  }

  /**
   * The client is on another master, and may come back. Drops its will and the connection that it has left behind,
   * and lets the expiry begin anew. @returns false if the session has expired
   */
  awaitReturn(session: Session): boolean {
    const nowMs = this.#context.clock.nowMs();
    if (session.expiresAtMs <= nowMs) return false;
    session.will = undefined;
    session.client?.close(new MqttError("session_taken_over", "the client has connected to another master"));
    this.#goOffline(session, nowMs);
    this.#save(session);
    return true;
  }

  /** Takes a session offline. @param isInterrupted treats it as a restart would: the client has time to return */
  detach(session: Session, isInterrupted = false): void {
    session.outbox?.close();
    for (const subscription of session.subscriptions.values()) subscription.detach();
    session.memberships?.forEach((membership) => membership.detach());
    session.client = undefined;
    session.outbox = undefined;
    const nowMs = this.#context.clock.nowMs();
    session.wasInterrupted = isInterrupted;
    this.#goOffline(session, nowMs);
    if (isInterrupted) this.#watchIfSoon(session, nowMs);
    else if (!this.#settle(session)) this.#save(session);
  }

  #goOffline(session: Session, sinceMs: number): void {
    const { will, expirySeconds, keepAliveSeconds, wasInterrupted } = session;
    const delayMs = Math.min(will?.delaySeconds ?? 0, expirySeconds) * 1000;
    session.offlineSinceMs = sinceMs;
    session.willDueMs = sinceMs +
      (wasInterrupted ? Math.max(delayMs, keepAliveSeconds * 1500, MIN_RETURN_MS) : delayMs);
  }

  /** Like `#settleNow`, but a will that is due first waits for the other masters. */
  #settle(session: Session): boolean {
    const { clock, willChecks } = this.#context;
    const { will, willDueMs } = session;
    const isDeferred = will !== undefined && willDueMs <= clock.nowMs() && willChecks.defers(session, will);
    if (!isDeferred) return this.#settleNow(session);
    this.#soon.delete(session);
    return false;
  }

  onWillChecked(session: Session, timing: WillTiming): void {
    this.#settleNow(session, timing);
  }

  /** Publishes a will that is due, and ends an expired session. @returns whether the session was saved or ended */
  #settleNow(session: Session, timing?: WillTiming): boolean {
    if (session.move !== undefined) return false;
    const { clock, peers } = this.#context;
    const nowMs = clock.nowMs();
    const { will } = session;
    if (will !== undefined && session.willDueMs <= nowMs) {
      if (this.#context.publishWill(session, will, timing)) session.will = undefined;
      else session.willDueMs = nowMs + WILL_RETRY_MS;
    }
    // The member may be connected to a master that can't reach this one.
    const isExpiredStandIn = session.expiresAtMs <= nowMs && session.isKept && isStandIn(session.clientId);
    if (isExpiredStandIn && peers.hasMissedAny(MIN_STAND_IN_SECONDS * 1000)) session.offlineSinceMs = nowMs;
    if (session.will === undefined) session.source = undefined;
    if (session.will === undefined && session.expiresAtMs <= nowMs) {
      this.end(session);
      return true;
    }
    this.#watchIfSoon(session, nowMs);
    if (session.will !== will) this.#save(session);
    return session.will !== will;
  }

  #watchIfSoon(session: Session, nowMs: number): void {
    if (dueMsOf(session) < nowMs + SOON_MS) this.#soon.add(session);
    else this.#soon.delete(session);
  }

  /** Discards an offline session, and publishes its will. @returns the error if the journal rejects that */
  end(session: Session): Error | undefined {
    const { counts, journal, publishWill } = this.#context;
    if (session.will !== undefined) publishWill(session, session.will);
    for (const subscription of session.subscriptions.values()) subscription.close();
    session.memberships?.forEach((membership) => membership.leave());
    counts.subscriptions -= session.subscriptions.size;
    counts.unacknowledged -= session.inFlight?.size ?? 0;
    counts.keptSessions -= Number(session.isKept);
    this.#hold(session, -1);
    this.table.delete(session.clientId);
    this.#largeWills.forget(session);
    this.#soon.delete(session);
    return session.isStored ? journal.write(["end", session.clientId]) : undefined;
  }

  /** Disconnects the client of a disabled or deleted user, and discards the session of a deleted one. */
  review(session: Session): void {
    const { username, clientId } = session;
    const status = username === undefined ? "enabled" : this.#context.access.statusOf(username);
    if (status === "enabled") return;
    session.client?.close(new MqttError("not_authorized", `the user is ${status}`));
    if (status === "deleted" && this.table.get(clientId) === session) this.end(session);
  }

  #save(session: Session): Error | undefined {
    if (session.move === "arriving") return undefined;
    const { isStored: wasStored, clientId } = session;
    session.isStored = session.isKept || session.will !== undefined;
    if (session.isStored) return this.#context.journal.write(["session", session.toRow()]);
    return wasStored ? this.#context.journal.write(["end", clientId]) : undefined;
  }

  /** Adds or changes a subscription. The caller saves it. */
  subscribe(
    session: Session,
    text: string,
    options: SubscriptionOptions,
  ): Subscription {
    const subscription = session.subscriptions.get(text) ??
      this.#addSubscription(session, text, options, this.#context.store.maxPhysicalOffset);
    session.outbox?.add(subscription);
    subscription.update(options);
    if (subscription.share !== undefined) this.#joinInherited(session, subscription);
    return subscription;
  }

  /** Adds an inherited subscription; see `inherited.ts`. The caller saves the session. */
  inherit(session: Session, text: string, options: SubscriptionOptions, position: number): Subscription {
    const subscription = session.subscriptions.get(text) ??
      this.#addSubscription(session, text, options, position);
    subscription.update(options);
    session.outbox?.add(subscription);
    session.outbox?.wake();
    return subscription;
  }

  /** Lets all members of a share receive what it has inherited. */
  shareInherited({ members, inherited }: Share): void {
    for (const member of members) {
      const session = this.table.get(member.clientId)!;
      if (inherited.values().every(({ text }) => session.subscriptions.has(text))) continue;
      this.#joinInherited(session, member);
      this.#save(session);
    }
  }

  #joinInherited(session: Session, { share, options }: Subscription): void {
    for (const { text, feed } of share!.inherited) this.inherit(session, text, options, feed.position);
  }

  /** Ends some of a session's inherited subscriptions. @returns whether there were any */
  #endInherited(session: Session, isOver: (subscription: Subscription) => boolean): boolean {
    const over = [...session.subscriptions.values()].filter((one) => isInherited(one.text) && isOver(one));
    for (const subscription of over) this.#removeSubscription(session, subscription);
    if (over.length > 0) session.patterns = undefined;
    return over.length > 0;
  }

  #addSubscription(
    session: Session,
    text: string,
    options: SubscriptionOptions,
    position: number,
  ): Subscription {
    const subscription = new Subscription(this.#context, session, text, options, position);
    session.subscriptions.set(text, subscription);
    session.subscriptionBytes += subscriptionBytesOf(text);
    this.#context.counts.subscriptions++;
    this.#context.quotas.hold(session.username, "subscriptions", 1);
    return subscription;
  }

  /** The change that the caller writes; undefined if there is no such subscription. */
  unsubscribe(session: Session, text: string): Change | undefined {
    const subscription = session.subscriptions.get(text);
    if (subscription === undefined || isInherited(text)) return undefined;
    const hadInherited = this.#endInherited(session, (one) => clientTextOf(one.text) === text);
    this.#removeSubscription(session, subscription);
    return hadInherited ? ["session", session.toRow()] : ["unsubscribe", session.clientId, text];
  }

  #removeSubscription(session: Session, subscription: Subscription): void {
    const { text } = subscription;
    session.subscriptions.delete(text);
    session.sentRetained?.delete(text);
    session.subscriptionBytes -= subscriptionBytesOf(text);
    session.outbox?.remove(subscription);
    subscription.close();
    this.#context.counts.subscriptions--;
    this.#context.quotas.hold(session.username, "subscriptions", -1);
  }

  /** Adds or changes a subscription to a share that is not here. The caller saves the session. */
  join(session: Session, text: string, options: SubscriptionOptions): RemoteMembership {
    const known = session.memberships?.get(text);
    if (known !== undefined) {
      known.options = options;
      return known;
    }
    const membership: RemoteMembership = new RemoteMembership(this.#context, session, text, options, () => {
      this.#forget(session, membership);
      session.patterns?.add(text);
      this.subscribe(session, text, membership.options);
      session.outbox?.wake();
      if (session.isKept) this.#save(session);
    });
    session.memberships ??= new Map();
    session.memberships.set(text, membership);
    session.subscriptionBytes += subscriptionBytesOf(text);
    return membership;
  }

  /** False if it is not a member of such a share. The caller saves the session. */
  leave(session: Session, text: string): boolean {
    const membership = session.memberships?.get(text);
    if (membership !== undefined) this.#forget(session, membership);
    membership?.leave();
    return membership !== undefined;
  }

  #forget(session: Session, membership: RemoteMembership): void {
    membership.detach();
    session.memberships!.delete(membership.text);
    if (session.memberships!.size === 0) session.memberships = undefined;
    session.subscriptionBytes -= subscriptionBytesOf(membership.text);
  }

  /** Replaces a subscription to a share here by one to the share of another master. */
  moveAway(session: Session, text: string, options: SubscriptionOptions): void {
    session.patterns?.remove(text);
    this.unsubscribe(session, text);
    session.attach(this.join(session, text, options), false);
    if (session.isKept) this.#save(session);
  }

  /** Adds a session from the journal. @param sharedPositions see `Replay` */
  restore(row: SessionRow, sharedPositions: ReadonlyMap<string, number>): Session {
    const session = new Session(row.clientId);
    const nowMs = this.#context.clock.nowMs();
    session.username = row.username;
    session.keepAliveSeconds = row.keepAliveSeconds;
    session.will = row.will;
    session.connectedMs = row.connectedMs;
    session.startedMs = row.startedMs;
    session.absentOwners = row.absentOwners;
    session.mayHaveOlder = row.mayHaveOlder === true;
    session.received = row.received?.length ? new Map(row.received) : undefined;
    session.isStored = true;
    session.wasInterrupted = row.offlineSinceMs === undefined;
    for (const one of row.subscriptions) {
      const [text, position, , , , , sentEnd = 0, startOffset] = one;
      const { feed } = this.#addSubscription(
        session,
        text,
        optionsOfRow(one),
        sharedPositions.get(text) ?? position,
      );
      feed.sentEnd = sentEnd;
      feed.startOffset = startOffset ?? feed.startOffset;
    }
    this.setExpiry(session, row.expirySeconds);
    this.#restoreDeliveries(session, row);
    for (const subscription of session.subscriptions.values()) subscription.update();
    this.#goOffline(session, row.offlineSinceMs ?? nowMs);
    this.table.set(row.clientId, session);
    this.#largeWills.note(session);
    this.#watchIfSoon(session, nowMs);
    return session;
  }

  /** Adds a row's memberships, retained messages and messages in flight. */
  #restoreDeliveries(session: Session, row: SessionRow): void {
    for (const [text, qos, id, retainAsPublished, firstMaster] of row.memberships ?? []) {
      if (session.subscriptions.has(text) || session.memberships?.has(text)) continue;
      const membership = this.join(session, text, subscriptionOptions(qos, id, false, retainAsPublished));
      membership.firstMaster = firstMaster;
      session.attach(membership, false);
    }
    const sentRetained = new Map(row.sentRetained);
    for (const text of row.owedRetained ?? []) {
      const subscription = session.subscriptions.get(text);
      if (subscription === undefined || session.retained?.has(subscription)) continue;
      const sent = new Set(sentRetained.get(text));
      session.oweRetained(subscription, withoutTopics(this.#context.retained.messagesOf(text), sent));
      for (const topic of sent) session.noteSentRetained(subscription, topic);
    }
    for (const one of row.sending ?? []) {
      session.inFlight ??= new Map();
      session.inFlight.set(one[0], restoredDelivery(one, session.subscriptions, this.#context.turnMs.value));
      this.#context.counts.unacknowledged++;
    }
  }

  /** Lets stand-ins take an offline session's place in the shares here, so that it can move without them. */
  leaveSharesToStandIns(session: Session): void {
    if (isStandIn(session.clientId)) return;
    for (const { text, share, options } of [...session.subscriptions.values()]) {
      if (share === undefined || isInherited(text)) continue;
      const clientId = standInIdOf(this.#context.settings().brokerName, session.clientId, text);
      const { username, offlineSinceMs } = session;
      const expirySeconds = Math.max(session.expirySeconds, MIN_STAND_IN_SECONDS);
      const row = {
        clientId,
        username,
        expirySeconds,
        offlineSinceMs,
        keepAliveSeconds: 0,
        subscriptions: [],
      };
      if (session.isKept) {
        const standIn = this.table.get(clientId) ?? this.restore(row, NO_POSITIONS);
        this.subscribe(standIn, text, subscriptionOptions(options.qos, 0, false, false));
        this.#save(standIn);
      }
      this.moveAway(session, text, options);
    }
  }

  /** Holds an offline session for a move to another master. */
  beginMove(session: Session, move: "leaving" | "yielding"): void {
    session.setMove(move);
    session.startedMs ??= session.connectedMs ?? 0;
    for (const membership of session.memberships?.values() ?? []) {
      membership.firstMaster ??= this.#context.settings().brokerName;
    }
    this.#save(session);
  }

  /** Adds a session of another master, without subscriptions. It is not stored before `adopt`. @throws MqttError */
  expect(row: SessionRow): Session {
    if (row.expirySeconds > 0) this.#requireRoomForKept();
    this.requireMemory();
    const session = this.restore({ ...row, subscriptions: [], sending: [], memberships: [] }, NO_POSITIONS);
    session.isStored = false;
    session.setMove("arriving");
    return session;
  }

  /** Completes a session with the row that another master has sent, and saves it. */
  adopt(session: Session, row: SessionRow): void {
    if (session.move === "arriving" && session.wasInterrupted) {
      this.#goOffline(session, this.#context.clock.nowMs());
    }
    session.setMove(undefined);
    session.startedMs = row.startedMs;
    this.#restoreDeliveries(session, row);
    this.#save(session);
    session.outbox?.wake();
  }

  /** Ends an offline session without its will, unless it has ended. */
  discard(session: Session): void {
    session.will = undefined;
    if (this.table.get(session.clientId) === session) this.end(session);
  }

  /** Like `discard`, for a session that lives on elsewhere, and so stays a member of its shares. */
  forget(session: Session): void {
    session.memberships = undefined;
    this.discard(session);
  }

  /** Called several times a second. */
  settleDue(): void {
    const nowMs = this.#context.clock.nowMs();
    let count = 0;
    for (const session of this.#soon) {
      if (dueMsOf(session) > nowMs) continue;
      this.#settle(session);
      if (++count === MAX_SETTLED) return;
    }
  }

  /** Called every second. One timer per session would cost more memory than the session. */
  sweep(): void {
    const nowMs = this.#context.clock.nowMs();
    this.#sweeping ??= this.table.values();
    const sessions = this.#sweeping;
    for (let count = this.table.size / SWEEP_ROUNDS + 100; count > 0; count--) {
      const { done, value } = sessions.next();
      if (done) {
        this.#sweeping = undefined;
        return;
      }
      this.#watchIfSoon(value, nowMs);
      if (value.move === undefined && this.#endInherited(value, ({ feed }) => !mayLag(feed))) {
        this.#save(value);
      }
    }
  }

  /** Saves the positions that have moved. A position that lags makes messages arrive twice after a crash. */
  savePositions(maxCount = MAX_SAVED_POSITIONS): void {
    const { moved, journal } = this.#context;
    const changes: Change[] = [];
    for (const feed of moved) {
      if (changes.length === maxCount) break;
      moved.delete(feed);
      const owner = feed.isKept ? feed.reader.keptAs : undefined;
      if (owner === undefined) continue;
      changes.push(
        this.#endOfRetained(feed.reader) ?? ["position", owner.clientId, owner.text, feed.position],
      );
    }
    journal.writeAll(changes);
  }

  /** The change for a subscription whose last retained message is now acknowledged. */
  #endOfRetained(reader: FeedReader): Change | undefined {
    if (!(reader instanceof Subscription && reader.owesRetained)) return undefined;
    const session = this.table.get(reader.clientId)!;
    if (session.hasRetainedFor(reader)) return undefined;
    reader.owesRetained = false;
    session.sentRetained?.delete(reader.text);
    return session.changeOf(reader);
  }
}

/** The time of its next will or expiry; Infinity while it is connected. */
function dueMsOf(session: Session): number {
  return session.will !== undefined && session.offlineSinceMs !== undefined
    ? session.willDueMs
    : session.expiresAtMs;
}
