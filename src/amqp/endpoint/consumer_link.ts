// SPDX-License-Identifier: Apache-2.0
/** A link on which the broker sends: a JMS consumer, subscriber or browser. */
import { ANY_TOPIC } from "../../access/access.ts";
import { MAY_CONSUME, onMessage } from "../../access/copies.ts";
import { nextTurn } from "../../base/loop/slices.ts";
import { messageOf } from "../../base/message_of.ts";
import { withPlainBody } from "../../requests/received_message.ts";
import { encodeProperties } from "../../protocol/message/properties.ts";
import { isDlqTopic, isRetryTopic } from "../../protocol/message/retry_topic.ts";
import { isTemporary, topicOf } from "../cluster/names.ts";
import type { Consumer, UnsettledMessage } from "../delivery/feed.ts";
import type { Attachment, AttachRequest } from "../delivery/feeds.ts";
import { encodeMessage, type Place } from "../message/from_stored.ts";
import { type Filter, filterOf } from "../selector/selector.ts";
import { AmqpError, Condition } from "../wire/errors.ts";
import type { Performative } from "../wire/frames.ts";
import { decodeSource, decodeTarget, encodeSource, encodeTarget } from "../wire/terminus.ts";
import { isTrue, numberOf, symbolsOf, type Typed } from "../wire/values.ts";
import { AttachField, FlowField, Link, SendMode } from "./link.ts";
import type { DeliveringLink } from "./owners.ts";

/** The share of `amqpMaxBufferedBytes` that one consumer may leave unsettled. */
const UNSETTLED_SHARE = 1 / 4;
/** Qpid JMS appends this and a suffix to the name of a shared subscription, to make link names unique. */
const NAME_END = "|";
/** A compiled selector can take a hundred times the memory of its text. */
const MAX_TOTAL_SELECTOR_LENGTH = 4 << 20;

/** The length of the selectors of all consumers in this worker. */
let totalSelectorLength = 0;

export class ConsumerLink extends Link implements Consumer, DeliveringLink {
  readonly role = "consumer";
  filter: Filter | undefined;
  #attachment: Attachment | undefined;
  #removeTemporary: (() => void) | undefined;
  #place: Place = { address: "", kind: 0 };
  readonly #isPresettled = this.sendMode === SendMode.SETTLED;
  #maxMessageBytes = Infinity;
  #selectorLength = 0;
  #releaseSelector: (() => void) | undefined;
  #credit = 0;
  #deliveryCount = 0;
  /** Delivery ids, oldest first. */
  readonly #unsettled = new Set<number>();
  #unsettledBytes = 0;
  /** The client settles in transactions, which get each message before the application does. */
  #isTransacted = false;
  /** The drain that the peer waits for. */
  #drain: { readonly deliveryCount: number; isSearching: boolean } | undefined;
  /** Set while the broker checks the right on the topic of a dead letter or delays for a quota, or until the next turn. */
  #awaited: Promise<void> | undefined;

  get room(): number {
    const maxBytes = this.session.connection.context.settings().amqpMaxBufferedBytes * UNSETTLED_SHARE;
    if (this.#awaited !== undefined) return 0;
    return this.isActive && this.session.isClear && this.#unsettledBytes < maxBytes ? this.#credit : 0;
  }

  deliver(held: UnsettledMessage): void {
    if (isDlqTopic(held.message.topic) && !this.#mayRead(held)) return;
    const { context } = this.session.connection;
    let payload;
    try {
      const message = withPlainBody(held.message);
      if (message.bodyProblem !== undefined) throw new Error(message.bodyProblem);
      payload = encodeMessage(message, this.#place, held.failedCount, context.clock.nowMs());
    } catch (error) {
      context.log(
        "warn",
        `can't deliver the message ${held.message.messageId} of ${held.message.topic}: ${messageOf(error)}`,
      );
      held.rejection = `it can't be delivered: ${messageOf(error)}`;
      this.#yieldTurn();
      return this.session.track(held.feed.settle(held, "rejected"));
    }
    if (payload.length > this.#maxMessageBytes) {
      this.#yieldTurn();
      return this.#skipOversized(held, payload.length);
    }
    held.holder = this.session.connection.clientId;
    this.#credit--;
    this.#deliveryCount = (this.#deliveryCount + 1) >>> 0;
    context.counts.messagesOut.delivered++;
    const id = this.session.transfer(this, payload, this.#isPresettled ? undefined : held);
    this.#pace(held);
    if (this.#isPresettled) return this.session.track(held.feed.settle(held, "accepted"));
    this.#unsettled.add(id);
    this.#unsettledBytes += held.byteCount;
  }

  /** A message that is not sent uses no credit, so the feed would unpack all its messages at once. */
  #yieldTurn(): void {
    this.#awaited = nextTurn().then(() => {
      this.#awaited = undefined;
      this.resume();
    });
  }

  #pace({ message }: UnsettledMessage): void {
    // A redelivery comes from a retry topic.
    const topic = isRetryTopic(message.topic) ? topicOf(this.#place.address) : message.topic;
    this.#awaited = this.session.connection.quotas.pace("consume", topic, message.body.length)?.then(() => {
      this.#awaited = undefined;
      this.resume();
    });
  }

  /** A dead letter needs the right on its own topic too. It goes back to the feed once the broker has answered. */
  #mayRead(held: UnsettledMessage): boolean {
    const { connection } = this.session;
    const { topic, properties } = held.message;
    const needs = onMessage({ topic, properties: encodeProperties(properties) }, ["Sub"], MAY_CONSUME);
    if (connection.hasRights(needs)) return true;
    const onRefused = (error: unknown) => {
      const isForbidden = error instanceof AmqpError && error.condition === Condition.UNAUTHORIZED;
      // The letter waits for another consumer, if the feed can have one.
      if (isForbidden && !held.feed.isExclusive) this.bar(held);
      else this.fail(error);
    };
    this.#awaited = connection.authorize(...needs).catch(onRefused).then(() => {
      this.#awaited = undefined;
      this.session.track(held.feed.settle(held, "released"));
    });
    return false;
  }

  onSettled(deliveryId: number, { byteCount, feed }: UnsettledMessage, isTransacted: boolean): void {
    this.#isTransacted = isTransacted;
    this.#unsettled.delete(deliveryId);
    this.#unsettledBytes -= byteCount;
    feed.dispatchSoon();
  }

  bar(held: UnsettledMessage): void {
    held.barred ??= new WeakSet();
    held.barred.add(this);
  }

  onFlow({ value: fields }: Performative, isEcho: boolean): void {
    const inTransit = (this.#deliveryCount - (numberOf(fields[FlowField.DELIVERY_COUNT]) ?? 0)) >>> 0;
    const credit = numberOf(fields[FlowField.CREDIT]);
    if (credit !== undefined) this.#credit = Math.max(0, (credit >>> 0) - inTransit);
    const isDrain = isTrue(fields[FlowField.DRAIN]);
    if (isDrain) this.session.rollbackWatch.onDrain(this);
    this.#drain = isDrain ? { deliveryCount: this.#deliveryCount, isSearching: false } : undefined;
    if (isEcho && !isDrain && this.isActive) this.#sendFlow(false);
    this.resume();
  }

  resume(): void {
    if (!this.isActive) return;
    this.#attachment!.feed.dispatchSoon();
    if (this.#drain?.isSearching === false) void this.#serveDrain();
  }

  protected async open(fields: readonly Typed[]): Promise<Typed> {
    const { connection } = this.session;
    this.#maxMessageBytes = numberOf(fields[AttachField.MAX_MESSAGE_SIZE]) || Infinity;
    const [name] = this.name.split(NAME_END);
    const given = await this.#sourceOf(fields, name);
    const source = { ...given, address: await connection.context.cluster.nameOf(given.address) };
    if (source.selector !== "") await connection.authorize(ANY_TOPIC);
    this.#reserveSelector(source.selector);
    this.#releaseSelector = await connection.quotas.take("selectorCharacters", source.selector.length);
    // A subscription applies its selector itself, and skips what does not match. A queue keeps that for others.
    if (!source.isTopic && !source.isBrowser) this.filter = filterOf(source.selector);
    const onError = (error: unknown) => this.fail(error);
    this.#attachment = await connection.feeds.attach({
      client: connection,
      source,
      name,
      consumer: this,
      onError,
    });
    this.#place = {
      address: source.address,
      kind: Number(source.isTopic) + (isTemporary(source.address) ? 2 : 0),
    };
    return encodeSource(given);
  }

  protected answerOf(fields: readonly Typed[], source: Typed | undefined): object {
    return {
      role: false,
      source,
      target: encodeTarget(decodeTarget(fields[AttachField.TARGET])),
      initial_delivery_count: 0,
    };
  }

  /**
   * A client that closes in order has reported the messages that it had begun to process, and the rest were only
   * prefetched. After a lost connection any may have been seen, but only the oldest can be blamed for a crash,
   * unless a transaction has the one that the application was working on.
   */
  protected async release(isOrderly: boolean, isFinal: boolean): Promise<void> {
    [...this.#unsettled].forEach((id, at) => {
      const held = this.session.takeUnsettled(id);
      this.session.track(
        held.feed.settle(held, isOrderly ? "released" : "failed", at === 0 && !this.#isTransacted),
      );
    });
    totalSelectorLength -= this.#selectorLength;
    this.#releaseSelector?.();
    this.#removeTemporary?.();
    await this.#attachment?.leave(isFinal);
  }

  #skipOversized(held: UnsettledMessage, byteCount: number): void {
    const { context, host } = this.session.connection;
    const { messageId, topic } = held.message;
    context.log(
      "warn",
      `a consumer at ${host} skips the message ${messageId} of ${topic}: it has ${byteCount} bytes, and the ` +
        `consumer's max-message-size is ${this.#maxMessageBytes}`,
    );
    this.bar(held);
    this.session.track(held.feed.settle(held, "released"));
  }

  #reserveSelector({ length }: string): void {
    if (totalSelectorLength + length > MAX_TOTAL_SELECTOR_LENGTH) {
      const limit = `${MAX_TOTAL_SELECTOR_LENGTH} characters`;
      throw new AmqpError(Condition.LIMIT, `the selectors of all consumers of a broker can have ${limit}`);
    }
    this.#selectorLength = length;
    totalSelectorLength += length;
  }

  /** A link without a source resumes a durable subscription; Qpid JMS does so to unsubscribe. */
  async #sourceOf(fields: readonly Typed[], name: string): Promise<AttachRequest["source"]> {
    const { connection } = this.session;
    const source = decodeSource(fields[AttachField.SOURCE]);
    if (source === undefined) {
      const isGlobal = symbolsOf(fields[AttachField.DESIRED_CAPABILITIES]).includes("global");
      return await connection.feeds.findDurable(connection, name, isGlobal);
    }
    if (source.isDynamic) {
      await connection.authorize(ANY_TOPIC);
      const { address, remove } = await connection.feeds.createTemporary(connection, source.isTopic);
      this.#removeTemporary = remove;
      return { ...source, address };
    }
    if (source.address === undefined) throw new AmqpError(Condition.NOT_FOUND, "the source has no address");
    return { ...source, address: source.address };
  }

  /** A drain asks whether a message is there now, so the brokers are asked before the credit is given up. */
  async #serveDrain(): Promise<void> {
    const drain = this.#drain!;
    const { feed } = this.#attachment!;
    const { clock } = this.session.connection.context;
    const deadlineMs = clock.monotonicMs() + feed.maxSearchMs;
    const isCurrent = () => this.#drain === drain && this.isActive;
    const isEmpty = () => this.#credit > 0 && this.#deliveryCount === drain.deliveryCount;
    drain.isSearching = true;
    // Later frames of the same read may give messages back.
    await Promise.resolve();
    feed.dispatch();
    while (
      isCurrent() && isEmpty() && this.room > 0 && clock.monotonicMs() < deadlineMs &&
      await feed.refresh()
    );
    const awaited = this.#awaited;
    if (awaited !== undefined) await awaited;
    drain.isSearching = false;
    if (awaited !== undefined) return this.resume();
    // `resume` tries again.
    if (!isCurrent() || (isEmpty() && !this.session.isClear)) return;
    this.#drain = undefined;
    this.#deliveryCount = (this.#deliveryCount + this.#credit) >>> 0;
    this.#credit = 0;
    this.#sendFlow(true);
  }

  #sendFlow(drain: boolean): void {
    const state = {
      handle: this.handle,
      delivery_count: this.#deliveryCount,
      link_credit: this.#credit,
      drain,
    };
    this.session.sendInOrder(() => this.session.flowOf(state));
  }
}
