// SPDX-License-Identifier: Apache-2.0
/**
 * Which client subscribes to which lite topics. Kept in memory only: clients send their whole set every 30 s.
 * A closed connection ends nothing, because a client that does not poll takes no messages from the others.
 */
import type { Quotas } from "../../access/quotas/quotas.ts";
import type { Connection } from "../../remoting/connection.ts";

/** Where pops wait, with the queues that may have messages for them, in the order of their turns. */
export interface PopWaitList {
  readonly key: string;
  readonly ready: Set<string>;
}

export class Subscriber implements PopWaitList {
  readonly key: string;
  readonly ready = new Set<string>();
  /** When each queue was last subscribed to on its own, by the monotonic clock. */
  readonly queues = new Map<string, number>();
  /** Whose quota its subscriptions count against. */
  user: string | undefined;
  /** A time of the monotonic clock. */
  renewedMs = 0;
  polledMs = -1;
  consumedMs = -1;
  /** The last pop that had messages. A client repeats the attempt id if the response was lost. */
  lastAttempt: { readonly id: string; readonly queues: readonly string[] } | undefined;

  /** @param connection of the last change; for a gRPC client it may have closed since */
  constructor(readonly group: LiteGroup, readonly clientId: string, public connection: Connection) {
    this.key = lineKeyOf(group.name, clientId);
  }
}

/** The line of a wildcard group is shared by all its clients. */
export class LiteGroup implements PopWaitList {
  readonly key: string;
  readonly ready = new Set<string>();
  readonly clients = new Map<string, Subscriber>();
  readonly byQueue = new Map<string, Set<Subscriber>>();

  constructor(readonly name: string, readonly parent: string, readonly isWildcard: boolean) {
    this.key = name;
  }

  linesOf(queue: string): PopWaitList[] {
    return this.isWildcard ? [this] : [...this.byQueue.get(queue) ?? []];
  }
}

/** Group names can't contain `@`. */
export function lineKeyOf(group: string, clientId: string): string {
  return `${group}@${clientId}`;
}

export class Subscribers {
  /** The groups that have clients. */
  readonly #groups = new Map<string, LiteGroup>();
  readonly #byParent = new Map<string, Set<LiteGroup>>();
  /** Pairs of client and lite topic. */
  subscriptionCount = 0;
  clientCount = 0;

  constructor(readonly quotas?: Pick<Quotas, "hold" | "refusal">) {}

  group(name: string): LiteGroup | undefined {
    return this.#groups.get(name);
  }

  groupsOf(parent: string): Iterable<LiteGroup> {
    return this.#byParent.get(parent) ?? [];
  }

  groups(): Iterable<LiteGroup> {
    return this.#groups.values();
  }

  /** The client's entry. If the group's binding has changed, its earlier subscriptions end. */
  join(
    binding: Pick<LiteGroup, "name" | "parent" | "isWildcard">,
    clientId: string,
    connection: Connection,
    user?: string,
  ): Subscriber {
    const { name, parent, isWildcard } = binding;
    const former = this.#groups.get(name);
    if (former !== undefined && (former.parent !== parent || former.isWildcard !== isWildcard)) {
      for (const client of former.clients.values()) this.leave(client);
    }
    let group = this.#groups.get(name);
    if (group === undefined) {
      group = new LiteGroup(name, parent, isWildcard);
      this.#groups.set(name, group);
      this.#byParent.set(parent, (this.#byParent.get(parent) ?? new Set<LiteGroup>()).add(group));
    }
    let client = group.clients.get(clientId);
    if (client === undefined) {
      client = new Subscriber(group, clientId, connection);
      group.clients.set(clientId, client);
      this.clientCount++;
    }
    client.connection = connection;
    this.quotas?.hold(client.user, "subscriptions", -client.queues.size);
    this.quotas?.hold(user, "subscriptions", client.queues.size);
    client.user = user;
    return client;
  }

  leave(client: Subscriber): void {
    const { group } = client;
    for (const queue of client.queues.keys()) this.remove(client, queue);
    group.clients.delete(client.clientId);
    this.clientCount--;
    if (group.clients.size > 0) return;
    this.#groups.delete(group.name);
    const siblings = this.#byParent.get(group.parent)!;
    siblings.delete(group);
    if (siblings.size === 0) this.#byParent.delete(group.parent);
  }

  add(client: Subscriber, queue: string, addedMs: number): void {
    const { byQueue } = client.group;
    if (!client.queues.has(queue)) this.#count(client, 1);
    client.queues.set(queue, addedMs);
    byQueue.set(queue, (byQueue.get(queue) ?? new Set<Subscriber>()).add(client));
  }

  /** @returns whether the client had the subscription */
  remove(client: Subscriber, queue: string): boolean {
    if (!client.queues.delete(queue)) return false;
    this.#count(client, -1);
    client.ready.delete(queue);
    const others = client.group.byQueue.get(queue)!;
    others.delete(client);
    if (others.size === 0) client.group.byQueue.delete(queue);
    return true;
  }

  #count({ user }: Subscriber, change: number): void {
    this.subscriptionCount += change;
    this.quotas?.hold(user, "subscriptions", change);
  }
}
