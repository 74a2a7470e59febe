// SPDX-License-Identifier: Apache-2.0
/** Stores what one connection publishes, and acknowledges it in order once it is durable. */
import { crc32 } from "node:zlib";
import type { SendCall, SendResult } from "../broker/operations.ts";
import { propertyItem } from "../protocol/message/properties.ts";
import { MqttProperty } from "../protocol/message/reserved_properties.ts";
import type { DurabilityWaiter } from "./confirmations.ts";
import { MAX_TOPIC_ALIASES } from "./delivery/outbox.ts";
import { asMqttError, type Draft, Drafts, retainedRowOf, storeDraft } from "./messages/publisher.ts";
import { requireTopic } from "./messages/topics.ts";
import { NotAuthenticated, type Rights } from "./rights.ts";
import type { Client, Session } from "./sessions/session.ts";
import type { State } from "./state.ts";
import { PacketType } from "./wire/framer.ts";
import type { Output } from "./wire/output.ts";
import { type Publish, writeAck } from "./wire/publish.ts";
import { MqttError, protocolError, Reason } from "./wire/reasons.ts";

export interface InboxConnection extends Client {
  readonly output: Output;
  readonly isOpen: boolean;
  /** The client's name in log lines. */
  readonly name: string;
  /** Continues to read packets. */
  resume(): void;
  /** Reads no packets until the returned function is called, once. */
  pause(): () => void;
  revoke(error: MqttError): void;
}

/** The packet type of an answer that is never sent: that of QoS 0. */
const NO_ANSWER = 0;

export class Inbox {
  readonly state: State;
  readonly connection: InboxConnection;
  readonly #session: Session;
  readonly #drafts: Drafts;
  readonly #receiveMaximum: number;
  #aliases: string[] | undefined;
  /** The unsent answers, as a linked list. */
  #first: Answer | undefined;
  #last: Answer | undefined;
  #count = 0;
  /** A client of MQTT 3 learns of a refusal by the end of its connection, and sends the later messages again. */
  #isEnding = false;

  constructor(
    state: State,
    connection: InboxConnection,
    session: Session,
    rights: Rights,
    receiveMaximum: number,
  ) {
    this.state = state;
    this.connection = connection;
    this.#session = session;
    this.#drafts = new Drafts(session.clientId, state.mapping, rights);
    this.#receiveMaximum = receiveMaximum;
  }

  /** Several clients ignore the receive maximum, so the connection stops reading instead of closing. */
  get isFull(): boolean {
    return this.#count > this.#receiveMaximum || this.#isEnding;
  }

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /** @throws MqttError if the connection must end */
  onPublish(publish: Publish): void {
    const { qos, packetId } = publish;
    const { counts } = this.state;
    const { received } = this.#session;
    this.#resolveAlias(publish);
    const isOneTooMany = qos === 2 && received?.size! >= this.#receiveMaximum && !received!.has(packetId);
    if (isOneTooMany && this.connection.version === 5) {
      throw new MqttError(
        "receive_maximum_exceeded",
        `more than ${this.#receiveMaximum} QoS 2 messages are not released`,
      );
    }
    const answer = this.#addAnswer(
      qos === 0 ? NO_ANSWER : qos === 1 ? PacketType.PUBACK : PacketType.PUBREC,
      packetId,
    );
    counts.received[qos]++;
    counts.payloadBytes.in += publish.payload.length;
    try {
      this.#store(publish, answer);
    } catch (error) {
      if (error instanceof NotAuthenticated) this.connection.revoke(error);
      else answer.fail(error);
    }
  }

  #resolveAlias(publish: Publish): void {
    const alias = publish.properties?.topicAlias;
    if (alias === 0 || alias! > MAX_TOPIC_ALIASES) {
      throw new MqttError(
        "topic_alias_invalid",
        `the topic alias ${alias} is not from 1 to ${MAX_TOPIC_ALIASES}`,
      );
    }
    if (alias !== undefined && publish.topic === "") {
      const topic = this.#aliases?.[alias];
      if (topic === undefined) throw protocolError(`the topic alias ${alias} has no topic yet`);
      publish.topic = topic;
    } else {
      if (!this.#drafts.knows(publish.topic)) requireTopic(publish.topic);
      if (alias !== undefined) {
        this.#aliases ??= [];
        this.#aliases[alias] = publish.topic;
      }
    }
  }

  #store(publish: Publish, answer: Answer): void {
    const { retained, confirmations, placement } = this.state;
    const draft = placement.place(this.#drafts.of(publish), this.#drafts.rights);
    const row = draft.retain ? retainedRowOf(this.state, draft, this.connection.user) : undefined;
    throwIf(row && retained.refusalOf(row));
    if (row !== undefined) answer.awaitedCount++;
    if (publish.qos < 2 || this.#holdPacketId(draft, answer)) storeDraft(this.state, draft, answer);
    else confirmations.add(answer);
    if (row === undefined || answer.error !== undefined) return;
    // A duplicate is retained too: a crash may have separated the first copy from this record.
    throwIf(retained.set(row));
    if (publish.qos > 0) confirmations.add(answer);
  }

  /**
   * False if the QoS 2 message is stored already. The id alone does not tell: its release can be lost with the end
   * of the log, and some clients don't mark what they send again.
   */
  #holdPacketId(draft: Draft, answer: Answer): boolean {
    const session = this.#session;
    const { packetId } = answer;
    const checksum = crc32(draft.payload, crc32(draft.topic));
    answer.holdsPacketId = true;
    answer.isStored = session.received?.get(packetId) === checksum;
    if (answer.isStored) return false;
    session.received ??= new Map();
    session.received.set(packetId, checksum);
    if (session.isKept) {
      draft.properties += propertyItem(MqttProperty.PACKET_ID, packetId);
      throwIf(this.state.journal.write(["received", session.clientId, packetId, checksum]));
    }
    return true;
  }

  onPubrel(packetId: number): void {
    const answer = this.#addAnswer(PacketType.PUBCOMP, packetId);
    // A kept session repeats a PUBREL whose answer it missed. MQTT.js would report that publish as failed.
    const isUnknown = !this.#session.isKept && !this.#session.received?.has(packetId);
    if (isUnknown) answer.code = Reason.packet_id_not_found;
    const error = this.#release(packetId);
    // After the PUBCOMP the client reuses the id, which a restored session must not take for a duplicate.
    if (error !== undefined) answer.fail(error);
    else if (this.#session.isKept) this.state.confirmations.add(answer);
    else answer.confirm();
  }

  #release(packetId: number): Error | undefined {
    const session = this.#session;
    if (session.received?.delete(packetId) && session.received.size === 0) session.received = undefined;
    return session.isKept ? this.state.journal.write(["released", session.clientId, packetId]) : undefined;
  }

  #addAnswer(type: number, packetId: number): Answer {
    const answer = new Answer(this, type, packetId);
    if (type === NO_ANSWER) return answer;
    if (this.#last === undefined) this.#first = answer;
    else this.#last.next = answer;
    this.#count++;
    this.#last = answer;
    return answer;
  }

  onFailed(answer: Answer): void {
    if (answer.holdsPacketId && !answer.isStored) this.#release(answer.packetId);
    if (answer.type !== NO_ANSWER && this.#endsConnection(answer)) this.#isEnding = true;
    else this.state.counts.refuse(`a message of ${this.connection.name} is rejected`, answer.error!);
    this.sendAnswers();
  }

  /**
   * A reason code says that the message is not stored, so its sender would publish it anew. Where that may be
   * untrue, the client must instead send the same packet again, perhaps to the next master.
   */
  #endsConnection({ error, type, isStored }: Answer): boolean {
    if (error === undefined) return false;
    const isInDoubt = isStored || this.state.store.refusal?.reason === "REPLACED";
    return isInDoubt || this.connection.version < 5 || type === PacketType.PUBCOMP;
  }

  sendAnswers(): void {
    const { connection } = this;
    const wasFull = this.isFull;
    for (let answer = this.#first; answer?.isSettled && connection.isOpen; answer = this.#first) {
      this.#first = answer.next;
      if (this.#first === undefined) this.#last = undefined;
      this.#count--;
      if (this.#endsConnection(answer)) return connection.close(answer.error!);
      const code = answer.error === undefined ? answer.code : Reason[answer.error.reason];
      writeAck(connection.output, answer.type, answer.packetId, connection.version === 5 ? code : 0);
    }
    if (wasFull && !this.isFull) connection.resume();
  }
}

class Answer implements SendCall, DurabilityWaiter {
  next: Answer | undefined = undefined;
  /** The confirmations that are still missing. */
  awaitedCount = 1;
  code: number = Reason.success;
  error: MqttError | undefined = undefined;
  /** Whether a failure must free the packet id of its QoS 2 message. */
  holdsPacketId = false;
  /** Whether the message is in the log, confirmed or not. */
  isStored = false;

  constructor(readonly inbox: Inbox, readonly type: number, readonly packetId: number) {}

  get connection(): InboxConnection {
    return this.inbox.connection;
  }

  /** A client of MQTT 3 can't be told of a rejection, and no client repeats QoS 0. */
  get isUnrejectable(): boolean {
    return true;
  }

  pauseSender(): () => void {
    return this.connection.pause();
  }

  get isWanted(): boolean {
    return this.inbox.connection.isOpen;
  }

  get isSettled(): boolean {
    return this.awaitedCount === 0 || this.error !== undefined;
  }

  answer({ outcome }: SendResult): void {
    this.isStored = typeof outcome === "string";
    if (this.type !== NO_ANSWER) this.inbox.state.confirmations.settle(this, outcome);
  }

  confirm(): void {
    if (--this.awaitedCount === 0) this.inbox.sendAnswers();
  }

  fail(error: unknown): void {
    if (this.error !== undefined) return;
    this.error = asMqttError(error);
    this.inbox.onFailed(this);
  }

  release(): void {}
}

function throwIf(error: Error | undefined): void {
  if (error !== undefined) throw error;
}
