// SPDX-License-Identifier: Apache-2.0
/** Everything of the MQTT server but its connections: restores it from the log, maintains it and saves it. */
import { getLogger } from "@logtape/logtape";
import { coalesced } from "../base/loop/coalesced.ts";
import { eachSliced } from "../base/loop/slices.ts";
import { TurnValue } from "../base/loop/turn_value.ts";
import type { Broker } from "./broker_view.ts";
import { OwnFilters } from "./cluster/filter_list.ts";
import { ProvisionalSessions } from "./cluster/provisional_sessions.ts";
import { SessionOwners } from "./cluster/session_owners.ts";
import { Peers } from "./cluster/peers.ts";
import { ShareMoves } from "./cluster/share_moves.ts";
import { Tickets } from "./cluster/tickets.ts";
import { WillChecks } from "./cluster/will_checks.ts";
import { Confirmations } from "./confirmations.ts";
import type { Counts } from "./counts.ts";
import { Backlog } from "./delivery/backlog.ts";
import type { Feed } from "./delivery/feed.ts";
import { Filters } from "./delivery/filters.ts";
import { Handshakes } from "./delivery/handshakes.ts";
import { LargeFilters } from "./delivery/large_filters.ts";
import { PausedReaders } from "./delivery/pauses.ts";
import { Payloads } from "./delivery/payloads.ts";
import { Router } from "./delivery/router.ts";
import type { Share } from "./delivery/subscription.ts";
import { TopicPlacement } from "./messages/placement.ts";
import { Retained, type RetainedRow } from "./messages/retained.ts";
import { TopicMapping } from "./messages/topics.ts";
import { Arrivals } from "./moves/arrivals.ts";
import { Departures } from "./moves/departures.ts";
import type { Change, WillRow } from "./sessions/changes.ts";
import { Journal, type RecoveredJournal } from "./sessions/journal.ts";
import { sendLateRetained } from "./sessions/late_retained.ts";
import { readJournal } from "./sessions/read_journal.ts";
import { Restoration } from "./sessions/restoration.ts";
import type { Session } from "./sessions/session.ts";
import { Sessions } from "./sessions/sessions.ts";
import { publishWill, type WillTiming } from "./sessions/wills.ts";

const logger = getLogger(["rmq", "mqtt"]);

const SWEPT_RETAINED_PER_SECOND = 2000;

export class State implements Broker {
  readonly settings: Broker["settings"];
  readonly clock: Broker["clock"];
  readonly storeHost: Broker["storeHost"];
  readonly store: Broker["store"];
  readonly durability: Broker["durability"];
  readonly fastSend: Broker["fastSend"];
  readonly topics: Broker["topics"];
  readonly groupTable: Broker["groupTable"];
  readonly deletedTopics: Broker["deletedTopics"];
  readonly isSystemTopic: Broker["isSystemTopic"];
  readonly access: Broker["access"];
  readonly quotas: Broker["quotas"];
  readonly mqttMaster: Broker["mqttMaster"];
  readonly clusterInfo: Broker["clusterInfo"];
  readonly counts: Counts;
  readonly mapping: TopicMapping;
  readonly filters: Filters;
  /** The monotonic time of this turn. */
  readonly turnMs = new TurnValue(() => this.clock.monotonicMs());
  readonly payloads = new Payloads();
  readonly largeFilters = new LargeFilters();
  readonly shares = new Map<string, Share>();
  readonly moved = new Set<Feed>();
  readonly paused = new Set<Feed>();
  readonly handshakes: Handshakes = new Handshakes(this);
  readonly pauses: PausedReaders;
  readonly backlog: Backlog;
  readonly router: Router;
  readonly retained: Retained;
  readonly placement: TopicPlacement;
  readonly journal: Journal;
  readonly sessions: Sessions;
  readonly confirmations: Confirmations;
  readonly restoration: Restoration;
  readonly peers: Peers;
  readonly owners: SessionOwners = new SessionOwners(this);
  readonly provisionalSessions: ProvisionalSessions = new ProvisionalSessions(this);
  readonly shareMoves: ShareMoves = new ShareMoves(this);
  readonly departures: Departures = new Departures(this);
  readonly arrivals: Arrivals;
  readonly willChecks: WillChecks = new WillChecks(this);
  readonly ownFilters: OwnFilters = new OwnFilters(this);
  readonly tickets: Tickets = new Tickets(this);
  readonly subscribedSinceMs: number;
  /** Resolves when `sessions` has all sessions. */
  readonly restored: Promise<void>;
  #isClosed = false;
  #sweeping: Iterator<RetainedRow> | undefined;

  /** @throws I/O errors, before anything is started */
  static async restore(broker: Broker, counts: Counts): Promise<State> {
    const recovered = await readJournal(broker);
    const { keptCount, retained } = recovered.replay;
    const state = new State(broker, counts, recovered);
    await eachSliced(broker.clock, retained.values(), (row) => state.retained.put(row));
    retained.clear();
    void state.restored.then(() => state.peers.start());
    const found = { sessions: keptCount, retained: counts.retainedMessages };
    if (found.sessions + found.retained > 0) {
      logger.info("restoring {sessions} MQTT sessions and {retained} retained messages", found);
    }
    return state;
  }

  private constructor(broker: Broker, counts: Counts, recovered: RecoveredJournal) {
    ({ settings: this.settings, clock: this.clock, storeHost: this.storeHost, store: this.store } = broker);
    ({ durability: this.durability, fastSend: this.fastSend, topics: this.topics, access: this.access } =
      broker);
    this.quotas = broker.quotas;
    this.mqttMaster = broker.mqttMaster;
    this.clusterInfo = broker.clusterInfo;
    this.subscribedSinceMs = recovered.lastChangeMs ?? broker.clock.nowMs();
    this.isSystemTopic = broker.isSystemTopic;
    this.deletedTopics = broker.deletedTopics;
    this.groupTable = broker.groupTable;
    this.pauses = new PausedReaders(broker.groupTable);
    this.counts = counts;
    this.mapping = new TopicMapping(
      broker.settings().mqttDefaultTopic,
      broker.isSystemTopic,
    );
    this.peers = new Peers(this, recovered.replay.peers.values());
    this.filters = new Filters(this.mapping, (filter) => this.peers.onSubscribed(filter));
    this.backlog = new Backlog(broker);
    this.router = new Router(broker, this.filters, this.backlog, this.mapping);
    this.retained = new Retained(this);
    this.placement = new TopicPlacement(this, recovered.replay.createdTopics);
    this.confirmations = new Confirmations(broker);
    this.journal = new Journal(broker, {
      changes: (clientIds) => this.#changes(clientIds),
      routedOffset: () => {
        this.backlog.flush();
        return this.backlog.unwrittenCount === 0 ? this.router.offset : undefined;
      },
    }, recovered);
    this.sessions = new Sessions(this);
    this.arrivals = new Arrivals(this);
    this.restoration = new Restoration(this, recovered.replay);
    const firstPosition = Math.min(recovered.replay.firstPosition, broker.store.dispatchedOffset);
    this.router.offset = Math.max(recovered.routedOffset ?? 0, firstPosition);
    // The router must know every filter. Until then, new messages wait in the log.
    this.restored = this.restoration.restoreAll().then((isDone) => void (isDone && this.router.start()));
    void this.restored.then(() => this.#reviewSessions());
    const review = coalesced(() => this.#reviewSessions());
    broker.access.onChange((keepsStatuses) => keepsStatuses || queueMicrotask(review));
    broker.store.onLoss((fromOffset) => {
      this.journal.onLoss(fromOffset);
      for (const { subscriptions } of this.sessions.table.values()) {
        for (const { feed } of subscriptions.values()) feed.rewind(fromOffset);
      }
    });
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  readonly publishWill = (session: Session, will: WillRow, timing?: WillTiming): boolean =>
    publishWill(this, session, will, timing);

  sendLateRetained(arrivals: WeakSet<RetainedRow>): Promise<unknown> {
    return sendLateRetained(this, arrivals);
  }

  /** Called several times a second. */
  onTick(): void {
    this.backlog.flush();
    this.sessions.settleDue();
    void this.willChecks.check();
    this.confirmations.retry();
  }

  onSecond(): void {
    this.router.advance();
    for (const feed of this.paused) feed.resumeIfReadable();
    this.peers.onSecond();
    this.shareMoves.onSecond();
    this.departures.onSecond();
    this.arrivals.onSecond();
    this.sessions.sweep();
    this.#sweepRetained();
    this.placement.forgetMissing();
    if (this.store.refusal === undefined) this.sessions.savePositions();
    // A snapshot would hold many sessions twice: as a row, and then as a session.
    if (!this.restoration.isDone) return;
    // Snapshots would write the arriving retained messages again and again.
    if (!this.retained.hasArrivals || this.journal.hasGaps) this.journal.maintain();
  }

  /** See `Journal.carryForward`. */
  async carryForward(): Promise<void> {
    if (!this.restoration.isDone || this.#isClosed) {
      throw new Error("the MQTT server is starting or stopping");
    }
    await this.journal.carryForward();
  }

  /** The connections must be closed. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.restoration.stop();
    this.willChecks.stop();
    this.peers.stop();
    this.router.advance();
    this.router.stop();
    this.handshakes.flush();
    this.sessions.savePositions(Infinity);
    await this.journal.close(this.restoration.isDone);
  }

  async #reviewSessions(): Promise<void> {
    if (!this.access.isEnabled) return;
    await eachSliced(this.clock, this.sessions.table.values(), (session) => {
      if (!this.#isClosed) this.sessions.review(session);
    });
  }

  #sweepRetained(): void {
    this.#sweeping ??= this.retained.rows();
    const rows = this.#sweeping;
    for (let count = 0; count < SWEPT_RETAINED_PER_SECOND; count++) {
      const { done, value } = rows.next();
      if (done) {
        this.#sweeping = undefined;
        return;
      }
      this.retained.removeIfGone(value);
    }
  }

  *#changes(clientIds: Iterable<string> | undefined): Generator<Change> {
    if (clientIds === undefined) yield* this.#allSessions();
    for (const clientId of clientIds ?? []) {
      const session = this.sessions.table.get(clientId);
      yield session?.isStored ? ["session", session.toRow()] : ["end", clientId];
    }
    for (const row of this.retained.rows()) {
      // The broker forgets a deletion when its log file expires, so no snapshot may carry such a row further.
      if (!this.retained.removeIfGone(row)) yield ["retain", row];
    }
    if (!this.peers.isAlone) { for (const row of this.retained.removals()) yield ["retain", row]; }
    for (const topic of this.placement.createdTopics) yield ["created", topic];
    yield* this.peers.changes();
  }

  *#allSessions(): Generator<Change> {
    // In this order, a session that is restored meanwhile is not missed.
    for (const row of this.restoration.rows()) yield ["session", row];
    for (const session of this.sessions.table.values()) {
      if (session.isStored) yield ["session", session.toRow()];
    }
  }
}
