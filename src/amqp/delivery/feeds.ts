// SPDX-License-Identifier: Apache-2.0
/** Finds or creates the feed for a consumer, and ends feeds that are not needed any more. */
import { randomUUID } from "node:crypto";
import { type Need, onGroup, onTopic } from "../../access/access.ts";
import type { JmsHolder } from "../../protocol/bodies/jms_holders.ts";
import { deleteGroup } from "../../requests/groups.ts";
import { deleteTopic } from "../../requests/topics.ts";
import { retryTopicOf } from "../../protocol/message/retry_topic.ts";
import type { Master } from "../channel.ts";
import { findDefinition, isSameSubscription } from "../cluster/durable.ts";
import {
  isTemporary,
  queueGroupOf,
  subscriptionGroupOf,
  TEMPORARY_PREFIX,
  TEMPORARY_TOPIC,
  topicOf,
} from "../cluster/names.ts";
import { hasOtherMembers } from "../cluster/reads.ts";
import { type Context, memberIdOf } from "../context.ts";
import { originOf } from "../message/to_stored.ts";
import { filterOf } from "../selector/selector.ts";
import { requirementOf } from "../selector/selector_index.ts";
import { AmqpError, Condition } from "../wire/errors.ts";
import type { Source } from "../wire/terminus.ts";
import { BrowseFeed } from "./browse_feed.ts";
import type { Consumer, Feed } from "./feed.ts";
import { GroupFeed } from "./group_feed.ts";
import { TailFeed } from "./tail_feed.ts";
import { Tails } from "./tails.ts";

/** A connection, as far as its consumers need it. */
export interface Client {
  readonly clientId: string;
  readonly username: string | undefined;
  /** @throws AmqpError */
  authorize(...needs: Need[]): Promise<void>;
}

export interface AttachRequest {
  readonly client: Client;
  readonly source: Source & { readonly address: string };
  /** The name of a durable or shared subscription. */
  readonly name: string;
  readonly consumer: Consumer;
  /** Ends the consumer's link. */
  onError(error: unknown): void;
}

export interface Attachment {
  readonly feed: Feed;
  /** @param isFinal whether a durable subscription is deleted @throws AmqpError if it can't be */
  leave(isFinal: boolean): Promise<void> | void;
}

interface Shared {
  readonly feed: Feed;
  readonly source: AttachRequest["source"];
  /** The user who has started it. */
  readonly username: string | undefined;
}

interface Temporary {
  readonly owner: Client;
  /** Undefined for a temporary topic, whose subscribers each have their own. */
  readonly feed: Feed | undefined;
}

export class Feeds {
  readonly #context: Context;
  readonly #tails: Tails;
  readonly #all = new Set<Feed>();
  readonly #groups = new Map<string, GroupFeed>();
  readonly #shared = new Map<string, Shared>();
  readonly #temporaries = new Map<string, Temporary>();
  /** Tells this worker's temporary destinations from those of other brokers. */
  readonly #ownPrefix = `${TEMPORARY_PREFIX}${randomUUID().slice(0, 13)}:`;
  /** The last change of each named feed that is under way. */
  readonly #changes = new Map<string, Promise<unknown>>();

  constructor(context: Context) {
    this.#context = context;
    this.#tails = new Tails(context);
  }

  /** Adds the consumer to its feed. @throws AmqpError, ResponseError, RemotingIoError */
  async attach(request: AttachRequest): Promise<Attachment> {
    const { client, source } = request;
    if (isTemporary(source.address)) return await this.#toTemporary(request);
    const topic = topicOf(source.address);
    if (!source.isTopic) return await this.#toQueue(request, topic);
    if (source.isDurable) return await this.#toDurable(request, topic);
    await client.authorize(onTopic(topic, "Sub"));
    return source.isShared
      ? await this.#toShared(request, topic)
      : this.#alone(request, await this.#tail(request, topic));
  }

  /** The clients that have these messages of a group. */
  holders(group: string, places: readonly string[]): JmsHolder[] {
    return this.#groups.get(group)?.holders(places) ?? [];
  }

  /** The source of an existing durable subscription. @throws AmqpError if there is none */
  async findDurable(client: Client, name: string, isGlobal: boolean): Promise<AttachRequest["source"]> {
    const group = subscriptionGroupOf(isGlobal ? "" : client.clientId, name);
    await client.authorize(onGroup(group, "Sub"));
    return await this.#inTurn(group, async () => {
      const peers = await this.#peers();
      const found = await findDefinition(peers, group, true);
      if (found !== undefined) {
        return {
          ...found,
          isTopic: true,
          isDurable: true,
          isShared: true,
          isGlobal,
          isBrowser: false,
          isDynamic: false,
        };
      }
      // Asking for the group may have created it.
      await Promise.allSettled(peers.map((peer) => deleteGroup(peer, group, false)));
      throw new AmqpError(Condition.NOT_FOUND, `there is no durable subscription named ${name}`);
    });
  }

  /** @returns the address, and the function that deletes the destination */
  async createTemporary(owner: Client, isTopic: boolean): Promise<{ address: string; remove(): void }> {
    const address = this.#ownPrefix + randomUUID();
    const { masters } = await this.#context.cluster.require(TEMPORARY_TOPIC);
    const feed = isTopic ? undefined : new TailFeed(this.#context, this.#tails.of(TEMPORARY_TOPIC, address));
    await feed?.start(masters);
    if (feed !== undefined) this.#all.add(feed);
    this.#temporaries.set(address, { owner, feed });
    const remove = () => {
      this.#temporaries.delete(address);
      if (feed !== undefined) this.#drop(feed);
    };
    return { address, remove };
  }

  /** Only the broker of its owner can tell that a temporary destination is gone. @throws AmqpError */
  requireNotDeleted(address: string): void {
    if (address.startsWith(this.#ownPrefix) && !this.#temporaries.has(address)) {
      throw new AmqpError(Condition.NOT_FOUND, "the temporary destination was deleted");
    }
  }

  tick(): void {
    this.#tails.tick();
    for (const feed of this.#all) feed.tick();
    for (const [group, feed] of this.#groups) {
      if (!feed.isSpent || this.#changes.has(group)) continue;
      this.#groups.delete(group);
      this.#drop(feed);
    }
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#groups.values()].map((feed) => feed.leave()));
  }

  async #toQueue(request: AttachRequest, topic: string): Promise<Attachment> {
    const group = queueGroupOf(topic);
    await request.client.authorize(onTopic(topic, "Sub"), onGroup(group, "Sub"));
    const masters = await this.#poppableMasters(topic);
    if (request.source.isBrowser) {
      const feed = new BrowseFeed(this.#context, filterOf(request.source.selector), request.onError);
      await feed.start(masters, topic, group, this.#groups.get(group));
      return this.#alone(request, feed);
    }
    return await this.#inTurn(group, async () => {
      let feed = this.#groups.get(group);
      if (feed === undefined) {
        feed = new GroupFeed(this.#context, { topic, group });
        await feed.start(masters);
      }
      this.#groups.set(group, feed);
      return this.#join(request, feed, () => {});
    });
  }

  async #toDurable(request: AttachRequest, topic: string): Promise<Attachment> {
    const { client, source, name } = request;
    const group = subscriptionGroupOf(source.isGlobal ? "" : client.clientId, name);
    const filter = filterOf(source.selector, source.noLocal ? originOf(client.clientId) : undefined);
    await client.authorize(onTopic(topic, "Sub"), onGroup(group, "Sub"));
    const masters = await this.#poppableMasters(topic);
    return await this.#inTurn(group, async () => {
      let feed = this.#groups.get(group);
      if (feed?.consumerCount && !source.isShared) throw inUse(name);
      const stored = await findDefinition(await this.#peers(topic), group);
      const isNew = stored === undefined || !isSameSubscription(stored, source);
      if (isNew && stored !== undefined) {
        await client.authorize(onTopic(topicOf(stored.address), "Sub"));
        // On the topic's masters the new subscription replaces the old one, which keeps the group's settings.
        await this.#unsubscribe(group, name, topic, masters);
      }
      const { address, selector, noLocal } = source;
      const definition = isNew
        ? { address, selector, noLocal, sinceMs: this.#context.clock.nowMs() }
        : stored;
      feed = this.#groups.get(group);
      // Another broker, or an operator, may have deleted or changed the subscription.
      const known = feed?.options.durable?.definition ?? definition;
      if (feed?.isInUse) {
        if (isNew || !isSameSubscription(known, definition)) throw inUse(name);
      } else if (isNew || known.sinceMs !== definition.sinceMs) {
        await this.#discard(group);
        feed = undefined;
      }
      if (feed === undefined) {
        feed = new GroupFeed(this.#context, { topic, group, durable: { definition, isNew, filter } });
        await feed.start(masters);
        this.#groups.set(group, feed);
      }
      const unsubscribe = () => this.#inTurn(group, () => this.#unsubscribe(group, name, topic));
      return this.#join(request, feed, (isFinal) => isFinal ? unsubscribe() : undefined);
    });
  }

  async #unsubscribe(
    group: string,
    name: string,
    topic: string,
    except: readonly Master[] = [],
  ): Promise<void> {
    const peers = await this.#peers(topic);
    if (this.#groups.get(group)?.isInUse || await hasOtherMembers(peers, group, memberIdOf(this.#context))) {
      throw inUse(name);
    }
    await this.#discard(group);
    const others = peers.filter((peer) => !except.some(({ address }) => address === peer.address));
    await Promise.all(others.map(async (peer) => {
      await deleteGroup(peer, group, true);
      // The feed's heartbeats have created it.
      await deleteTopic(peer, retryTopicOf(group));
    }));
  }

  async #discard(group: string): Promise<void> {
    const feed = this.#groups.get(group);
    if (feed === undefined) return;
    this.#groups.delete(group);
    this.#all.delete(feed);
    await feed.discard();
  }

  /**
   * Users share a subscription only if they have the right on its group. A user without that right has one apart,
   * as long as no other user has taken the name.
   */
  #toShared(request: AttachRequest, topic: string): Promise<Attachment> {
    const { client, source, name } = request;
    const { username } = client;
    const group = subscriptionGroupOf(source.isGlobal ? "" : client.clientId, name);
    return this.#inTurn(group, async () => {
      const key = await client.authorize(onGroup(group, "Sub")).then(() => group, (refusal) => {
        const apart = `${group} apart`;
        const other = this.#shared.get(apart);
        if (this.#shared.has(group) || (other !== undefined && other.username !== username)) throw refusal;
        return apart;
      });
      const shared = this.#shared.get(key) ?? { feed: await this.#tail(request, topic), source, username };
      if (!isSameSubscription(shared.source, source)) throw inUse(name);
      this.#shared.set(key, shared);
      return this.#join(request, shared.feed, () => {
        if (shared.feed.consumerCount > 0) return;
        this.#shared.delete(key);
        this.#drop(shared.feed);
      });
    });
  }

  async #toTemporary(request: AttachRequest): Promise<Attachment> {
    const { address, isDurable, isShared, isBrowser } = request.source;
    const temporary = this.#temporaries.get(address);
    if (temporary?.owner !== request.client) {
      throw new AmqpError(
        Condition.NOT_FOUND,
        "only the connection that created a temporary destination can read it",
      );
    }
    if (isDurable || isShared || isBrowser) {
      const problem = "a temporary destination has no browsers and no durable or shared subscriptions";
      throw new AmqpError(Condition.NOT_IMPLEMENTED, problem);
    }
    if (temporary.feed !== undefined) return this.#join(request, temporary.feed, () => {});
    return this.#alone(request, await this.#tail(request, TEMPORARY_TOPIC, address));
  }

  async #tail({ client, source }: AttachRequest, topic: string, tag?: string): Promise<Feed> {
    const filter = filterOf(source.selector, source.noLocal ? originOf(client.clientId) : undefined);
    const { masters } = await this.#context.cluster.require(topic);
    const feed = new TailFeed(
      this.#context,
      this.#tails.of(topic, tag),
      filter,
      requirementOf(source.selector),
    );
    await feed.start(masters);
    return feed;
  }

  #alone(request: AttachRequest, feed: Feed): Attachment {
    feed.isExclusive = true;
    return this.#join(request, feed, () => this.#drop(feed));
  }

  #join({ consumer }: AttachRequest, feed: Feed, onLeft: Attachment["leave"]): Attachment {
    this.#all.add(feed);
    feed.add(consumer);
    return {
      feed,
      leave: (isFinal) => {
        feed.remove(consumer);
        return onLeft(isFinal);
      },
    };
  }

  #drop(feed: Feed): void {
    this.#all.delete(feed);
    feed.close();
  }

  async #poppableMasters(topic: string) {
    const { masters, attributes } = await this.#context.cluster.require(topic);
    if (attributes.get("queue.type") !== "BatchCQ") return masters;
    throw new AmqpError(
      Condition.NOT_IMPLEMENTED,
      `${topic} is a batch topic: only non-durable subscribers can read it`,
    );
  }

  /** The masters of this cluster, and those of a topic. */
  async #peers(topic?: string) {
    const { cluster } = this.#context;
    const masters = [
      ...await cluster.allMasters(),
      ...topic === undefined ? [] : (await cluster.topic(topic)).masters,
    ];
    return [...new Set(masters.map(({ address }) => address))].map((address) => cluster.peer(address));
  }

  /** Runs the changes of one named feed one after another. */
  #inTurn<T>(key: string, change: () => Promise<T>): Promise<T> {
    const result = (this.#changes.get(key) ?? Promise.resolve()).then(change);
    const ended: Promise<void> = result.catch(() => {}).then(() => {
      if (this.#changes.get(key) === ended) this.#changes.delete(key);
    });
    this.#changes.set(key, ended);
    return result;
  }
}

function inUse(name: string): AmqpError {
  return new AmqpError(Condition.LOCKED, `the subscription ${name} is in use`);
}
