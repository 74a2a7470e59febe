// SPDX-License-Identifier: Apache-2.0
/**
 * The connected producers and consumers by group, as reported in heartbeats.
 *
 * A member is identified by its group and connection, not by its client id. It is removed when it
 * unregisters, disconnects, or sends no heartbeat for `clientExpiryMs`; a group is removed with its last
 * member. Consumers are notified of membership changes so that they can rebalance.
 */
import { getLogger } from "@logtape/logtape";
import type { Clock, Timer } from "../../base/loop/clock.ts";
import { eachSliced } from "../../base/loop/slices.ts";
import { StepQueue } from "../../base/loop/steps.ts";
import { atEndOfTurn } from "../../base/loop/turn.ts";
import type { BrokerSettings } from "../../config/broker_settings.ts";
import { type IdleReason, libraryOf } from "../../protocol/bodies/client_connections.ts";
import type {
  ConsumeFromWhere,
  ConsumerData,
  ConsumeType,
  MessageModel,
} from "../../protocol/bodies/heartbeat.ts";
import { consumerListRequest } from "../../protocol/headers/client.ts";
import type { MessageRecord } from "../../protocol/message/record.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { type Connection, formatAddress } from "../../remoting/connection.ts";
import { ResponseError } from "../../protocol/response_error.ts";
import { isProxyId } from "../../requests/heartbeats.ts";
import type { Subscription } from "../filter/subscription.ts";
import { FixedOwners } from "./fixed_owners.ts";
import type { GroupSubscriptions } from "./group_subscriptions.ts";
import { NamespaceUses } from "./namespaces.ts";
import { QueueOwners } from "./queue_owners.ts";
import { SharedIds, type Standby } from "./shared_ids.ts";
import { SkippedMessages } from "./skipped_messages.ts";
import { SubscriptionTable } from "./subscription_table.ts";

const logger = getLogger(["rmq", "broker"]);

/** A process with more consumers and producers than this needs a second client instance. */
const MAX_GROUPS_PER_CONNECTION = 4096;
/** Rate limit for membership notifications, per group. */
const NOTICES_PER_MS = 4;

export interface ClientsOptions {
  readonly clock: Clock;
  readonly settings: () => ClientsSettings;
  /** See `hasDeployGuard`. By default, every group has it. */
  readonly hasGuard?: (group: string) => boolean;
}

export type ClientsSettings = Pick<BrokerSettings, "clientExpiryMs" | "notifyConsumerIdsChanged">;

/** A client as identified by its heartbeat. */
export interface ClientIdentity {
  readonly connection: Connection;
  readonly clientId: string;
  /** By name, such as JAVA. */
  readonly language: string;
  readonly version: number;
  /** See `protocol/namespace.ts`. */
  readonly namespace?: string | undefined;
}

/** A client in a group. */
export interface GroupMember extends ClientIdentity {
  /** Wall-clock time. */
  readonly lastHeartbeatMs: number;
}

/** A consumer group that is online. */
export interface OnlineGroup {
  readonly name: string;
  readonly consumeType: ConsumeType;
  readonly messageModel: MessageModel;
  readonly consumeFromWhere: ConsumeFromWhere;
  /** Every member receives every message, so queues are not allocated. */
  readonly isBroadcast: boolean;
  /** True for pull consumers, false for push consumers. */
  readonly isActive: boolean;
  /** The array stays the same until the membership changes, so it can key a cache. */
  readonly members: readonly GroupMember[];
  /** What each member subscribes to. */
  readonly wanted: GroupSubscriptions;
  /** Whether members share messages, and the broker protects them from each other. */
  readonly isGuarded: boolean;
  /** The members that take queues: of one topic, or of all. Like `members`, it can key a cache. */
  queueOwners(topic?: string): readonly GroupMember[];
  /** Notes a pull or commit. Defined if another member with the same client id gets the queue's messages. */
  standbyOf(connectionId: number, topic: string, queueId: number): Standby | undefined;
  /** Notes that a pull has skipped a message that another member wants. */
  noteSkipped(connectionId: number, record: MessageRecord): void;
  /** Notes a pull that has to wait for a wider member. */
  noteBlocked(connectionId: number): void;
  /** See `fixed_owners.ts`. */
  keepsQueues(connectionId: number): boolean;
  /** The members that stand by for another process with their client id. */
  duplicates(): readonly GroupMember[];
  /** The members that get no messages if they pull. */
  idleMembers(): ReadonlyMap<GroupMember, IdleReason>;
  /** See `GroupSubscriptions.latest`. */
  readonly subscriptions: ReadonlyMap<string, Subscription>;
  subscription(topic: string): Subscription | undefined;
  hasConnection(connectionId: number): boolean;
  /** Two subscriptions as text, if members that share the group's queues subscribe differently. */
  differingSubscriptions(): readonly [string, string] | undefined;
  /** The offset that a broadcast client was reset to, unless it is `queueOffset`. Returned only once. */
  takeBroadcastReset(
    client: Connection,
    topic: string,
    queueId: number,
    queueOffset: number,
  ): number | undefined;
}

/** The consumer part of a heartbeat. */
export interface ConsumerRegistration {
  readonly data: ConsumerData;
  /** Absent in heartbeats of version 1. */
  readonly fingerprint?: number | undefined;
  /** The subscriptions are unchanged and omitted from `data`. */
  readonly keepsSubscriptions?: boolean;
  /** Whether the group wants membership notifications. */
  readonly notifies: boolean;
}

export class Clients {
  readonly largeHeartbeats = new StepQueue();
  readonly wanted: SubscriptionTable;
  readonly skipped: SkippedMessages;
  readonly namespaces: NamespaceUses;
  readonly hasGuard: (group: string) => boolean;
  readonly #options: ClientsOptions;
  readonly #producers = new Map<string, MemberTable>();
  readonly #consumers = new Map<string, ConsumerGroup>();
  /** The groups of each connection, for when it closes. */
  readonly #connections = new Map<number, ConnectionGroups>();
  /** Producers by client id, for routing replies. */
  readonly #producersById = new Map<string, Connection>();
  /** Groups with a pending membership notification. */
  readonly #changed = new Set<ConsumerGroup>();

  constructor(options: ClientsOptions) {
    this.#options = options;
    this.hasGuard = options.hasGuard ?? (() => true);
    this.wanted = new SubscriptionTable(options.clock, this.hasGuard);
    this.skipped = new SkippedMessages(options.clock);
    this.namespaces = new NamespaceUses(options.clock);
  }

  /** See `OnlineGroup.isGuarded`. */
  isGuarded(group: string): boolean {
    return !this.#consumers.get(group)?.isBroadcast && this.hasGuard(group);
  }

  /** @throws ResponseError when the connection is in too many groups */
  registerProducer(group: string, client: ClientIdentity): void {
    const groups = this.#groupsOf(client.connection);
    if (groups === undefined) return;
    addGroup(groups, groups.producers, group);
    let members = this.#producers.get(group);
    if (members === undefined) {
      members = new MemberTable();
      this.#producers.set(group, members);
    }
    const before = members.put(client, this.#options.clock);
    if (before === undefined) logJoined("producer", group, client);
    this.#producersById.set(client.clientId, client.connection);
    if (before !== undefined && before.clientId !== client.clientId) this.#forgetProducerId(before);
  }

  /**
   * Returns whether the client should send its subscriptions (version 2 of heartbeats).
   * @throws ResponseError when the connection is in too many groups
   */
  registerConsumer(client: ClientIdentity, registration: ConsumerRegistration): boolean {
    const groups = this.#groupsOf(client.connection);
    if (groups === undefined) return false;
    const { data, fingerprint, keepsSubscriptions = false } = registration;
    addGroup(groups, groups.consumers, data.groupName);
    let group = this.#consumers.get(data.groupName);
    if (group === undefined) {
      group = new ConsumerGroup(data, this, this.#options.clock);
      this.#consumers.set(data.groupName, group);
    }
    group.setTraits(data);
    const hasJoined = group.put(client);
    if (hasJoined) logJoined("consumer", data.groupName, client);
    const hasChanged = !keepsSubscriptions && group.subscribe(client, data);
    if ((hasJoined || hasChanged) && registration.notifies) this.#notifyMembers(group);
    if (fingerprint === undefined) return false;
    const isNewFingerprint = group.mergeFingerprint(fingerprint, keepsSubscriptions);
    // Keep asking: the member may have missed the response.
    return isNewFingerprint || group.wanted.of(client.connection.id) === undefined;
  }

  unregisterProducer(group: string, connection: Connection): void {
    this.#connections.get(connection.id)?.producers.delete(group);
    this.#removeProducer(group, connection.id);
  }

  /** @param notifies whether the group wants membership notifications */
  unregisterConsumer(group: string, connection: Connection, notifies: boolean, mayReconnect = false): void {
    this.#connections.get(connection.id)?.consumers.delete(group);
    this.#removeConsumer(group, connection.id, notifies, mayReconnect);
  }

  /** Undefined if the group has no members. */
  consumerGroup(group: string): OnlineGroup | undefined {
    return this.#consumers.get(group);
  }

  /** Consumer groups that have members. */
  consumerGroups(): Iterable<OnlineGroup> {
    return this.#consumers.values();
  }

  /** Names of consumer groups that are online and subscribe to a topic. */
  groupsSubscribedTo(topic: string): string[] {
    return [...this.#consumers.values()].filter((group) => group.subscriptions.has(topic)).map((group) =>
      group.name
    );
  }

  /** Resets the offset of every client of a broadcast group, where each keeps its own offsets. */
  move(group: string, topic: string, queueId: number, offset: number): void {
    this.#consumers.get(group)?.move(topic, queueId, offset);
  }

  /** The subscription that the group's members last reported. */
  subscription(group: string, topic: string): Subscription | undefined {
    return this.#consumers.get(group)?.subscriptions.get(topic);
  }

  consumer(group: string, clientId: string): GroupMember | undefined {
    return this.#consumers.get(group)?.members.find((member) => member.clientId === clientId);
  }

  /** Members of a producer group; undefined if it has none. */
  producers(group: string): readonly GroupMember[] | undefined {
    return this.#producers.get(group)?.members();
  }

  /** Producer groups that have members. */
  *producerGroups(): Iterable<[group: string, members: readonly GroupMember[]]> {
    for (const [group, table] of this.#producers) yield [group, table.members()];
  }

  /** Whether a producer is available for transaction checks. */
  hasProducer(group: string): boolean {
    return this.producers(group)?.some((member) => !member.connection.closed) ?? false;
  }

  /** Picks, round-robin, a producer with at most `maxUnsentBytes` queued, for a transaction check. */
  nextProducer(
    group: string,
    maxUnsentBytes: number,
    isEligible?: (connection: Connection) => boolean,
  ): Connection | undefined {
    return this.#producers.get(group)?.next((connection) =>
      !connection.closed && connection.unsentBytes <= maxUnsentBytes && (isEligible?.(connection) ?? true)
    );
  }

  /** A copy of the groups that a connection is in now. */
  groupsOn({ id }: Connection): ConnectionGroups {
    const groups = this.#connections.get(id);
    return { producers: new Set(groups?.producers), consumers: new Set(groups?.consumers) };
  }

  /** Undefined for a connection that is in no group. */
  clientIdOf({ id }: Connection): string | undefined {
    const { producers: [producer] = [], consumers: [consumer] = [] } = this.#connections.get(id) ?? {};
    return (this.#producers.get(producer) ?? this.#consumers.get(consumer)?.table)?.get(id)?.clientId;
  }

  /** The connection on which a producer receives replies. */
  connectionOf(clientId: string): Connection | undefined {
    return this.#producersById.get(clientId);
  }

  /**
   * Removes members whose heartbeats have stopped, one group per step, and closes connections left without
   * members. Call it every few seconds. Unlike Apache, rmq notifies the remaining members.
   */
  *removeExpired(): Iterable<void> {
    const expiredMs = this.#options.clock.monotonicMs() - this.#options.settings().clientExpiryMs;
    for (const [group, table] of this.#producers) {
      for (const member of table.silentSince(expiredMs)) this.#expire(group, member, "producer");
      yield;
    }
    for (const [group, { table }] of this.#consumers) {
      for (const member of table.silentSince(expiredMs)) this.#expire(group, member, "consumer");
      yield;
    }
    yield* this.wanted.removeExpired((group) => this.#consumers.has(group));
    this.skipped.removeExpired();
    yield* this.namespaces.removeExpired();
  }

  #expire(group: string, member: GroupMember, role: "producer" | "consumer"): void {
    const { connection, clientId } = member;
    logger.warn("removed {role} {clientId} of {group} at {peer}: no heartbeat", {
      role,
      clientId,
      group,
      peer: formatAddress(connection.remote),
    });
    if (role === "producer") this.unregisterProducer(group, connection);
    else this.unregisterConsumer(group, connection, true);
    const groups = this.#connections.get(connection.id);
    if (groups !== undefined && groups.producers.size + groups.consumers.size === 0) connection.close();
  }

  /** Undefined for a closed connection, so that a late heartbeat can't register it again. */
  #groupsOf(connection: Connection): ConnectionGroups | undefined {
    const known = this.#connections.get(connection.id);
    if (known !== undefined || connection.closed) return known;
    const groups: ConnectionGroups = { producers: new Set(), consumers: new Set() };
    this.#connections.set(connection.id, groups);
    connection.onClose(() => this.#onClose(connection));
    return groups;
  }

  #onClose(connection: Connection): void {
    const groups = this.#connections.get(connection.id);
    if (groups === undefined) return;
    this.#connections.delete(connection.id);
    for (const group of groups.producers) this.#removeProducer(group, connection.id);
    // A gRPC client that shuts down leaves before its stream closes.
    for (const group of groups.consumers) this.#removeConsumer(group, connection.id, true, connection.closed);
  }

  #removeProducer(group: string, connectionId: number): void {
    const table = this.#producers.get(group);
    const member = table?.remove(connectionId);
    if (table === undefined || member === undefined) return;
    if (table.isEmpty) this.#producers.delete(group);
    logLeft("producer", group, member);
    this.#forgetProducerId(member);
  }

  /** Unlike Apache, keeps the id while the client is in another group, so that replies still reach it. */
  #forgetProducerId({ clientId, connection }: GroupMember): void {
    if (this.#producersById.get(clientId) !== connection) return;
    for (const group of this.#connections.get(connection.id)?.producers ?? []) {
      if (this.#producers.get(group)?.get(connection.id)?.clientId === clientId) return;
    }
    this.#producersById.delete(clientId);
  }

  #removeConsumer(name: string, connectionId: number, notifies: boolean, mayReconnect: boolean): void {
    const group = this.#consumers.get(name);
    const member = group?.remove(connectionId, mayReconnect);
    if (group === undefined || member === undefined) return;
    if (group.table.isEmpty) {
      this.#consumers.delete(name);
      this.wanted.close(name);
    }
    logLeft("consumer", name, member);
    if (notifies) this.#notifyMembers(group);
  }

  /**
   * Notifies at the end of the turn, and less often in large groups. Otherwise members reconnecting after a
   * restart would cause a quadratic number of notifications.
   */
  #notifyMembers(group: ConsumerGroup): void {
    const waitMs = group.quietUntilMs - this.#options.clock.monotonicMs();
    if (waitMs > 0) {
      group.notice ??= this.#options.clock.after(waitMs, () => {
        group.notice = undefined;
        this.#notifyMembers(group);
      });
      return;
    }
    if (this.#changed.size === 0) atEndOfTurn("write", this.#notifyChanged);
    this.#changed.add(group);
  }

  readonly #notifyChanged = (): void => {
    const groups = [...this.#changed];
    this.#changed.clear();
    if (!this.#options.settings().notifyConsumerIdsChanged) return;
    const { clock } = this.#options;
    for (const group of groups) {
      // Members that broadcast don't share queues, so nothing changes for them. [RMQ 5.3.1]
      if (group.isBroadcast) continue;
      const { members } = group;
      group.quietUntilMs = clock.monotonicMs() + Math.floor(members.length / NOTICES_PER_MS);
      const fields = consumerListRequest.encode({ consumerGroup: group.name });
      void eachSliced(clock, members, ({ connection }) => {
        connection.notify({ code: RequestCode.NOTIFY_CONSUMER_IDS_CHANGED, fields });
      });
    }
  };
}

export interface ConnectionGroups {
  readonly producers: Set<string>;
  readonly consumers: Set<string>;
}

function addGroup(groups: ConnectionGroups, role: Set<string>, group: string): void {
  if (role.has(group)) return;
  if (groups.producers.size + groups.consumers.size >= MAX_GROUPS_PER_CONNECTION) {
    throw new ResponseError(
      ResponseCode.INVALID_PARAMETER,
      `a connection can't be in more than ${MAX_GROUPS_PER_CONNECTION} groups`,
    );
  }
  role.add(group);
}

interface MutableMember extends ClientIdentity {
  lastHeartbeatMs: number;
  /** Monotonic time of the last heartbeat. */
  heardMs: number;
}

/** Members of a group by the id of their connection. */
class MemberTable {
  readonly #members = new Map<number, MutableMember>();
  /** Dropped on a change, never modified: callers may still be iterating over it. */
  #list: readonly GroupMember[] | undefined;
  #lastChosen = 0;

  get isEmpty(): boolean {
    return this.#members.size === 0;
  }

  has(connectionId: number): boolean {
    return this.#members.has(connectionId);
  }

  get(connectionId: number): GroupMember | undefined {
    return this.#members.get(connectionId);
  }

  members(): readonly GroupMember[] {
    this.#list ??= [...this.#members.values()];
    return this.#list;
  }

  /** Picks, round-robin, the next connection that passes `isWanted`. */
  next(isWanted: (connection: Connection) => boolean): Connection | undefined {
    const members = this.members();
    for (let left = members.length; left > 0; left--) {
      this.#lastChosen = (this.#lastChosen + 1) % members.length;
      const { connection } = members[this.#lastChosen];
      if (isWanted(connection)) return connection;
    }
    return undefined;
  }

  /** Members whose last heartbeat is older than the given time. */
  silentSince(monotonicMs: number): readonly GroupMember[] {
    return [...this.#members.values()].filter((member) => member.heardMs < monotonicMs);
  }

  /** Adds a member or records its heartbeat. Returns the connection's previous member, if any. */
  put(client: ClientIdentity, clock: Clock): GroupMember | undefined {
    const { connection, clientId, language, version } = client;
    const lastHeartbeatMs = clock.nowMs();
    const heardMs = clock.monotonicMs();
    const known = this.#members.get(connection.id);
    if (known !== undefined && known.clientId === clientId) {
      known.lastHeartbeatMs = lastHeartbeatMs;
      known.heardMs = heardMs;
      return known;
    }
    this.#members.set(connection.id, { connection, clientId, language, version, lastHeartbeatMs, heardMs });
    this.#list = undefined;
    return known;
  }

  remove(connectionId: number): GroupMember | undefined {
    const member = this.#members.get(connectionId);
    if (this.#members.delete(connectionId)) this.#list = undefined;
    return member;
  }
}

class ConsumerGroup implements OnlineGroup {
  readonly name: string;
  readonly table = new MemberTable();
  /** No notification is sent before this time; `notice` is the deferred one. */
  quietUntilMs = 0;
  notice: Timer | undefined;
  readonly wanted: GroupSubscriptions;
  readonly subscriptions: ReadonlyMap<string, Subscription>;
  consumeType: ConsumeType;
  messageModel: MessageModel;
  consumeFromWhere: ConsumeFromWhere;
  /** Broadcast offset resets by queue, with the clients not yet informed. */
  readonly #moves = new Map<string, { readonly offset: number; readonly uninformed: WeakSet<Connection> }>();
  #fingerprint: number | undefined;
  readonly #clients: Clients;
  readonly #clock: Clock;
  readonly #sharedIds: SharedIds;
  #fixedOwners: FixedOwners<GroupMember> | undefined;
  #owners: QueueOwners<GroupMember> | undefined;

  constructor(data: ConsumerData, clients: Clients, clock: Clock) {
    this.name = data.groupName;
    this.#clients = clients;
    this.#clock = clock;
    this.wanted = clients.wanted.open(this.name);
    this.subscriptions = this.wanted.latest;
    this.#sharedIds = new SharedIds(this.name, this.wanted, clock);
    this.consumeType = data.consumeType;
    this.messageModel = data.messageModel;
    this.consumeFromWhere = data.consumeFromWhere;
  }

  get isBroadcast(): boolean {
    return this.messageModel === "BROADCASTING";
  }

  get isActive(): boolean {
    return this.consumeType === "CONSUME_ACTIVELY";
  }

  get members(): readonly GroupMember[] {
    return this.table.members();
  }

  subscription(topic: string): Subscription | undefined {
    return this.subscriptions.get(topic);
  }

  hasConnection(connectionId: number): boolean {
    return this.table.has(connectionId);
  }

  move(topic: string, queueId: number, offset: number): void {
    if (!this.isBroadcast || !this.subscriptions.has(topic)) return;
    const uninformed = new WeakSet(this.members.map(({ connection }) => connection));
    this.#moves.set(`${queueId}@${topic}`, { offset, uninformed });
  }

  takeBroadcastReset(
    client: Connection,
    topic: string,
    queueId: number,
    queueOffset: number,
  ): number | undefined {
    if (this.#moves.size === 0) return undefined;
    const move = this.#moves.get(`${queueId}@${topic}`);
    return move?.uninformed.delete(client) && move.offset !== queueOffset ? move.offset : undefined;
  }

  /** Adds a member or records its heartbeat. @returns whether its connection is new to the group */
  put(client: ClientIdentity): boolean {
    const before = this.table.put(client, this.#clock);
    if (before?.clientId !== client.clientId) this.#sharedIds.remove(client.connection.id);
    return before === undefined;
  }

  /** @returns whether the members must rebalance */
  subscribe({ connection, clientId }: ClientIdentity, { subscriptionDataSet }: ConsumerData): boolean {
    if (!this.wanted.isMixed) this.#fixedOwners = undefined;
    const hasChanged = this.wanted.put(connection.id, clientId, subscriptionDataSet);
    if (hasChanged) this.#owners = undefined;
    return hasChanged;
  }

  remove(id: number, mayReconnect: boolean): GroupMember | undefined {
    const member = this.table.remove(id);
    if (member === undefined) return undefined;
    this.#sharedIds.remove(id);
    this.wanted.remove(id, mayReconnect && this.#clients.hasGuard(this.name) ? member.clientId : undefined);
    return member;
  }

  get isGuarded(): boolean {
    return this.#clients.isGuarded(this.name);
  }

  queueOwners(topic?: string): readonly GroupMember[] {
    const { members, wanted } = this;
    if (!wanted.isMixed || !this.isGuarded) return members;
    if (this.#owners?.members !== members) this.#owners = new QueueOwners(members, wanted);
    return topic === undefined
      ? this.#owners.ofAllTopics(this.#clock.monotonicMs())
      : this.#owners.ofTopic(topic);
  }

  standbyOf(connectionId: number, topic: string, queueId: number): Standby | undefined {
    const member = this.table.get(connectionId);
    const isShared = member !== undefined && this.#sharedIds.noteRead(member, topic, queueId) &&
      this.isGuarded;
    return isShared ? this.#sharedIds.standbyOf(connectionId, topic, queueId) : undefined;
  }

  noteSkipped(connectionId: number, record: MessageRecord): void {
    if (!this.#sharedIds.reachesRival(connectionId, record)) this.#clients.skipped.add(this.name, record);
  }

  noteBlocked(connectionId: number): void {
    const member = this.table.get(connectionId);
    if (member === undefined || this.queueOwners().some(({ clientId }) => clientId === member.clientId)) {
      return;
    }
    this.#fixedOwners ??= new FixedOwners(this.#clock);
    this.#fixedOwners.noteBlocked(member);
  }

  keepsQueues(connectionId: number): boolean {
    const member = this.table.get(connectionId);
    return member !== undefined && this.#fixedOwners?.has(member) === true;
  }

  idleMembers(): ReadonlyMap<GroupMember, IdleReason> {
    const idle = new Map<GroupMember, IdleReason>();
    const owners = new Set(this.queueOwners());
    for (const member of this.members) {
      const pops = this.consumeType === "CONSUME_POP" || member.connection.protocol !== undefined ||
        isProxyId(member.clientId);
      if (pops || owners.has(member)) continue;
      const hasFixedQueues = this.#sharedIds.readsLongAfter(member.connection.id, this.wanted.mixedSinceMs!);
      if (!hasFixedQueues) idle.set(member, "narrower");
    }
    for (const member of this.duplicates()) idle.set(member, "sharedId");
    return idle;
  }

  duplicates(): readonly GroupMember[] {
    return this.isGuarded
      ? this.members.filter(({ connection }) => this.#sharedIds.isDuplicate(connection.id))
      : [];
  }

  differingSubscriptions(): readonly [string, string] | undefined {
    return this.isBroadcast ? undefined : this.wanted.differing();
  }

  /** The last heartbeat of any member decides. */
  setTraits(data: ConsumerData): void {
    this.consumeType = data.consumeType;
    this.messageModel = data.messageModel;
    this.consumeFromWhere = data.consumeFromWhere;
  }

  /**
   * Records the hash of the subscriptions. Returns true if it changed, or if none was known and the heartbeat
   * omitted the subscriptions. That happens after a restart, where Apache would just wait for them.
   */
  mergeFingerprint(fingerprint: number, keepsSubscriptions: boolean): boolean {
    const before = this.#fingerprint;
    this.#fingerprint = fingerprint;
    return before === undefined ? keepsSubscriptions : before !== fingerprint;
  }
}

function logJoined(role: string, group: string, client: ClientIdentity): void {
  const { clientId, connection } = client;
  const peer = formatAddress(connection.remote);
  const values = { role, clientId, group, peer, ...libraryOf({ ...client, library: connection.library }) };
  logger.info("{role} {clientId} of {group} connected from {peer} ({language} {version})", values);
}

function logLeft(role: string, group: string, { clientId, connection }: GroupMember): void {
  const peer = formatAddress(connection.remote);
  logger.info("{role} {clientId} of {group} at {peer} left", { role, clientId, group, peer });
}
