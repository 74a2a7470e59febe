// SPDX-License-Identifier: Apache-2.0
/** One AMQP session: its links, its transfer window, and the deliveries that its consumers have not settled. */
import { Buffer } from "node:buffer";
import { SessionSender } from "../cluster/sender.ts";
import type { UnsettledMessage } from "../delivery/feed.ts";
import { AmqpError, Condition } from "../wire/errors.ts";
import { encodeFrame, type Frame, type Performative, performatives, uintField } from "../wire/frames.ts";
import { decodeState, type DeliveryState } from "../wire/states.ts";
import { isCoordinator } from "../wire/terminus.ts";
import { isTrue, numberOf, type Typed } from "../wire/values.ts";
import { ConsumerLink } from "./consumer_link.ts";
import { CoordinatorLink } from "./coordinator_link.ts";
import { AttachField, type Link } from "./link.ts";
import { NumberPool } from "./number_pool.ts";
import type { DeliveringLink, OwningConnection, OwningSession } from "./owners.ts";
import { ProducerLink } from "./producer_link.ts";
import { PendingWork } from "./pending_work.ts";
import { RollbackWatch } from "./rollback_watch.ts";

/** Link credit and the socket limit what a peer sends, so the window need not. */
const WINDOW = 0x7fffffff;
const MAX_LINKS_PER_CONNECTION = 10_000;
const MAX_LINKS = 100_000;
const MAX_BLOCKED_PER_CONNECTION = 200_000;
/** More than the frame header and the fields of a transfer take. */
const TRANSFER_BYTES = 64;
const DispositionField = { ROLE: 0, LAST: 2, SETTLED: 3, STATE: 4 } as const;
const FlowField = { NEXT_INCOMING_ID: 0, HANDLE: 4, ECHO: 9 } as const;

/** A frame that waits for the peer's window. */
interface Blocked {
  readonly isTransfer: boolean;
  /** What it counts in `bufferedBytes.out`. Its message may be settled already, and then counts nowhere else. */
  readonly byteCount: number;
  send(): void;
}

export class Session implements OwningSession {
  readonly sender: SessionSender;
  readonly rollbackWatch: RollbackWatch;
  /** The links, by the peer's handle. */
  readonly #links = new Map<number, Link>();
  readonly #handles = new NumberPool();
  /** The unsettled messages, by delivery id. */
  readonly #unsettled = new Map<number, { link: DeliveringLink; held: UnsettledMessage }>();
  /** Sends and acknowledgements that are being stored, and links that are being closed. */
  readonly #work = new PendingWork();
  /** Transfers that wait for the peer's window, and the frames that must follow them. */
  readonly #blocked: Blocked[] = [];
  /** The newest delivery that was given back because its link ended. */
  #lastTakenId: number | undefined;
  #nextIncomingId: number;
  #nextOutgoingId = 0;
  #nextDeliveryId = 0;
  #remoteWindow: number;
  #isEnded = false;
  #finishing: Promise<void> | undefined;

  constructor(readonly connection: OwningConnection, readonly channel: number, begin: Frame) {
    this.sender = new SessionSender(connection.context);
    this.rollbackWatch = new RollbackWatch(connection, this.#unsettled);
    this.#nextIncomingId = uintField(begin.fields, "next_outgoing_id");
    this.#remoteWindow = uintField(begin.fields, "incoming_window");
    const windows = { incoming_window: WINDOW, outgoing_window: WINDOW };
    this.send(performatives.begin({ remote_channel: begin.channel, next_outgoing_id: 0, ...windows }));
  }

  get isClear(): boolean {
    return this.#remoteWindow > 0 && !this.connection.transport.isCongested && this.#finishing === undefined;
  }

  /** @throws AmqpError, which ends the connection */
  onFrame({ name, fields, payload }: Frame): void {
    if (name === "attach") return this.#onAttach(fields);
    if (name === "disposition") return this.#onDisposition(fields);
    if (name === "flow") return this.#onFlow(fields);
    if (name === "detach") return this.#onDetach(fields);
    if (name !== "transfer") throw new AmqpError(Condition.NOT_ALLOWED, `unexpected ${name} frame`);
    this.#nextIncomingId = (this.#nextIncomingId + 1) >>> 0;
    this.#linkOf(fields).onTransfer(fields, payload);
  }

  /** Called when messages can be sent again. */
  resume(): void {
    for (const link of this.#links.values()) link.resume();
  }

  /** See `Link.interrupt`. */
  interrupt(error: AmqpError): void {
    for (const link of this.#links.values()) link.interrupt(error);
  }

  /** Ends all links, and resolves once nothing is in flight. Never rejects. */
  finish(isOrderly: boolean): Promise<void> {
    this.rollbackWatch.stop();
    this.#finishing ??= (async () => {
      for (const link of this.#links.values()) this.track(this.#end(link, isOrderly, false));
      this.#links.clear();
      while (!this.#work.isEmpty) await this.#work.settled();
      this.#isEnded = true;
      this.#dequeue(this.#blocked.length);
    })();
    return this.#finishing;
  }

  track(work: Promise<unknown>): void {
    this.#work.track(work);
  }

  send(fields: Performative): void {
    if (!this.#isEnded) this.connection.send(this.channel, fields);
  }

  sendInOrder(make: () => Performative): void {
    this.#enqueue({ isTransfer: false, byteCount: 0, send: () => this.send(make()) });
  }

  flowOf(link: object): Performative {
    const ids = { next_incoming_id: this.#nextIncomingId, next_outgoing_id: this.#nextOutgoingId };
    return performatives.flow({ ...ids, incoming_window: WINDOW, outgoing_window: WINDOW, ...link });
  }

  sendOutcome(deliveryId: number, state: Typed, settled: boolean): void {
    this.send(performatives.disposition({ role: true, first: deliveryId, settled, state }));
  }

  transfer(link: DeliveringLink, payload: Buffer, held: UnsettledMessage | undefined): number {
    const id = this.#nextDeliveryId;
    this.#nextDeliveryId = (id + 1) >>> 0;
    if (held !== undefined) this.#unsettled.set(id, { link, held });
    const tag = Buffer.allocUnsafe(4);
    tag.writeUInt32BE(id);
    const { transport, maxFrameBytes } = this.connection;
    const step = maxFrameBytes - TRANSFER_BYTES;
    for (let at = 0; at < payload.length; at += step) {
      const piece = payload.subarray(at, at + step);
      const more = at + step < payload.length;
      const fields = performatives.transfer({
        handle: link.handle,
        delivery_id: id,
        delivery_tag: tag,
        message_format: 0,
        settled: held === undefined,
        more,
      });
      const send = () => {
        transport.write(encodeFrame(this.channel, fields, piece.length));
        transport.write(piece);
      };
      // The last piece keeps the whole payload in memory.
      this.#enqueue({ isTransfer: true, byteCount: more ? 0 : payload.length, send });
    }
    return id;
  }

  takeUnsettled(deliveryId: number): UnsettledMessage {
    const { held } = this.#unsettled.get(deliveryId)!;
    this.#unsettled.delete(deliveryId);
    if (!this.#mayBeTaken(deliveryId)) this.#lastTakenId = deliveryId;
    return held;
  }

  #mayBeTaken(deliveryId: number): boolean {
    return this.#lastTakenId !== undefined && (this.#lastTakenId - deliveryId | 0) >= 0;
  }

  #enqueue(frame: Blocked): void {
    if (this.#isEnded) return;
    const { connection } = this;
    this.#blocked.push(frame);
    connection.context.counts.bufferedBytes.out += frame.byteCount;
    if (++connection.blockedCount > MAX_BLOCKED_PER_CONNECTION) {
      connection.fail(new AmqpError(Condition.LIMIT, "the client keeps its session window closed"));
    }
    this.#sendBlocked();
  }

  #sendBlocked(): void {
    let count = 0;
    for (const { isTransfer, send } of this.#blocked) {
      if (isTransfer && this.#remoteWindow === 0) break;
      if (isTransfer) {
        this.#remoteWindow--;
        this.#nextOutgoingId = (this.#nextOutgoingId + 1) >>> 0;
      }
      send();
      count++;
    }
    this.#dequeue(count);
  }

  #dequeue(count: number): void {
    const { connection } = this;
    connection.blockedCount -= count;
    for (const { byteCount } of this.#blocked.splice(0, count)) {
      connection.context.counts.bufferedBytes.out -= byteCount;
    }
  }

  #onAttach(fields: Performative): void {
    const { connection } = this;
    const handle = uintField(fields, "handle");
    if (this.#links.has(handle)) {
      throw new AmqpError("amqp:session:handle-in-use", `the handle ${handle} is in use`);
    }
    const { links } = connection.context.counts;
    if (connection.linkCount >= MAX_LINKS_PER_CONNECTION || links.producer + links.consumer >= MAX_LINKS) {
      const limits = `${MAX_LINKS_PER_CONNECTION} producers and consumers, and a broker ${MAX_LINKS}`;
      throw new AmqpError(Condition.LIMIT, `a connection can have at most ${limits}`);
    }
    const isConsumer = isTrue(fields.value[AttachField.ROLE]);
    const kind = isConsumer
      ? ConsumerLink
      : isCoordinator(fields.value[AttachField.TARGET])
      ? CoordinatorLink
      : ProducerLink;
    const link = new kind(this, this.#handles.take(), fields);
    connection.linkCount++;
    links[link.role]++;
    this.#links.set(handle, link);
    link.attach(fields);
  }

  #onDetach(fields: Performative): void {
    const link = this.#linkOf(fields);
    this.#links.delete(uintField(fields, "handle"));
    const isClosed = isTrue(fields.value[1]);
    // A program that has closed its consumer relies on its acknowledgements being stored.
    const earlier = this.#work.settled();
    this.track(
      this.#end(link, true, isClosed).then(async (error) => {
        await earlier;
        link.detach(isClosed, error);
        // The detach may wait for the window, and an attach does not.
        this.#enqueue({ isTransfer: false, byteCount: 0, send: () => this.#handles.free(link.handle) });
      }),
    );
  }

  async #end(link: Link, isOrderly: boolean, isFinal: boolean): Promise<AmqpError | undefined> {
    const error = await link.end(isOrderly, isFinal);
    this.connection.linkCount--;
    this.connection.context.counts.links[link.role]--;
    return error;
  }

  #onFlow(fields: Performative): void {
    const wasClosed = this.#remoteWindow === 0;
    const inTransit = (this.#nextOutgoingId - (numberOf(fields.value[FlowField.NEXT_INCOMING_ID]) ?? 0)) >>>
      0;
    this.#remoteWindow = Math.max(0, uintField(fields, "incoming_window") - inTransit);
    this.#sendBlocked();
    const isEcho = isTrue(fields.value[FlowField.ECHO]);
    if (numberOf(fields.value[FlowField.HANDLE]) !== undefined) this.#linkOf(fields).onFlow(fields, isEcho);
    else if (isEcho) this.send(this.flowOf({}));
    if (wasClosed) this.resume();
  }

  #onDisposition(fields: Performative): void {
    // Nothing is kept of a producer's delivery once it has its outcome.
    if (!isTrue(fields.value[DispositionField.ROLE])) return;
    const first = uintField(fields, "first");
    const span = ((numberOf(fields.value[DispositionField.LAST]) ?? first) - first) >>> 0;
    const isSettled = isTrue(fields.value[DispositionField.SETTLED]);
    const state = fields.value[DispositionField.STATE];
    const { outcome = isSettled ? "failed" : undefined, ...details } = this.#stateOf(state);
    const { transactionId, rejection, isUndeliverableHere } = details;
    if (outcome === undefined) return;
    const ids = span < this.#unsettled.size
      ? Array.from({ length: span + 1 }, (_, at) => (first + at) >>> 0)
      : [...this.#unsettled.keys()].filter((id) => (id - first) >>> 0 <= span);
    const hasUnknown = ids.length <= span || !ids.every((id) => this.#unsettled.has(id));
    // Another consumer may have that message by now, so the commit must not store what was made of it.
    if (transactionId !== undefined && hasUnknown && this.#mayBeTaken(first)) {
      const problem = new AmqpError(
        Condition.NOT_ALLOWED,
        "a message was settled after its consumer was closed",
      );
      this.connection.transactions.doom(transactionId, problem);
    }
    for (const id of ids) {
      const { link, held } = this.#unsettled.get(id) ?? {};
      if (link === undefined || held === undefined) continue;
      this.#unsettled.delete(id);
      this.rollbackWatch.onSettled(link);
      link.onSettled(id, held, transactionId !== undefined);
      if (isUndeliverableHere) link.bar(held);
      held.rejection = rejection ? `the consumer rejected it: ${rejection}` : undefined;
      const stored = transactionId === undefined
        ? held.feed.settle(held, outcome)
        : this.connection.transactions.retire(transactionId, held, outcome);
      this.track(stored);
      if (isSettled) continue;
      const confirm = () =>
        this.send(performatives.disposition({ role: false, first: id, settled: true, state }));
      this.track(stored.then(confirm, (error) => link.fail(error)));
    }
  }

  /** Qpid JMS says undeliverable-here when it gives a message up, as after `maxRedeliveries`. */
  #stateOf(encoded: Typed | undefined): DeliveryState {
    const state = decodeState(encoded);
    if (!state.isUndeliverableHere || !this.connection.isQpidJms) return state;
    return {
      ...state,
      outcome: "rejected",
      rejection: "Qpid JMS gave it up (maxRedeliveries, or it can't be read)",
    };
  }

  #linkOf(fields: Performative): Link {
    const handle = uintField(fields, "handle");
    const link = this.#links.get(handle);
    if (link === undefined) {
      throw new AmqpError("amqp:session:unattached-handle", `the handle ${handle} is not attached`);
    }
    return link;
  }
}
