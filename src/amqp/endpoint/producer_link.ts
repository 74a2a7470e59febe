// SPDX-License-Identifier: Apache-2.0
/** A JMS producer, with a destination or without. A link with a dynamic target owns a temporary destination. */
import { Buffer } from "node:buffer";
import { onTopic } from "../../access/access.ts";
import { BORN_HOST, JmsProperty } from "../../protocol/message/reserved_properties.ts";
import { Property } from "../../protocol/message/properties.ts";
import type { TopicInfo } from "../channel.ts";
import { isTemporary, topicOf } from "../cluster/names.ts";
import { decodeSections, PropertyField } from "../message/sections.ts";
import { Annotation } from "../message/stored_form.ts";
import { type Draft, originOf, toStored } from "../message/to_stored.ts";
import { AmqpError, asAmqpError, Condition } from "../wire/errors.ts";
import { ACCEPTED, inTransaction, rejected } from "../wire/states.ts";
import { decodeTarget, encodeTarget, splitAddress, type Terminus } from "../wire/terminus.ts";
import { numberOf, textOf, type Typed } from "../wire/values.ts";
import { AttachField } from "./link.ts";
import { bytesOf, type Delivery, ReceivingLink } from "./receiving_link.ts";

/** The values of `Annotation.DESTINATION_KIND` for a topic and a temporary topic. */
const TOPIC_KINDS: readonly unknown[] = [1, 3];

export class ProducerLink extends ReceivingLink {
  #target: Terminus = { address: undefined, isDynamic: false, isTopic: false };
  #removeTemporary: (() => void) | undefined;
  #origin: string | undefined;

  protected async open(fields: readonly Typed[]): Promise<Typed> {
    const { connection } = this.session;
    let target = decodeTarget(fields[AttachField.TARGET]);
    if (target.isDynamic) {
      const { address, remove } = await connection.feeds.createTemporary(connection, target.isTopic);
      target = { ...target, address };
      this.#removeTemporary = remove;
    } else if (target.address !== undefined) {
      await this.#resolve(target.address);
    }
    this.#target = target;
    return encodeTarget(target);
  }

  protected override release(): void {
    super.release();
    this.#removeTemporary?.();
  }

  protected onDelivery(delivery: Delivery): void {
    const { intake, transactions, quotas } = this.session.connection;
    const { transactionId } = delivery;
    this.session.rollbackWatch.onSend();
    const concluded = intake.inOrder(delivery, async () => {
      const { topic, info, draft } = await this.#prepare(delivery).catch((error) => {
        // A client may not wait for the outcome of a send, and must not commit without it.
        if (transactionId !== undefined) transactions.doom(transactionId, asAmqpError(error));
        throw error;
      });
      const pacing = quotas.pace("send", topic, draft.body.length);
      if (pacing !== undefined && await pacing === "lost") {
        const problem = new AmqpError(
          Condition.LIMIT,
          "the connection was lost while a send waited for a quota",
        );
        if (transactionId !== undefined) transactions.doom(transactionId, problem);
        throw problem;
      }
      const { sender } = this.session;
      if (transactionId === undefined) {
        return { stored: sender.store(sender.place(topic, info.masters, draft)) };
      }
      transactions.post(transactionId, { sender, topic, draft }, delivery);
      return {};
    }).then(() => this.#answer(delivery, undefined), (error) => this.#answer(delivery, asAmqpError(error)));
    this.session.track(concluded);
  }

  #answer(delivery: Delivery, error: AmqpError | undefined): void {
    const { transactionId, isSettled } = delivery;
    const outcome = error === undefined ? ACCEPTED : rejected(error);
    this.conclude(
      delivery,
      transactionId === undefined ? outcome : inTransaction(Buffer.from(transactionId, "hex"), outcome),
    );
    if (error === undefined) return;
    this.session.connection.context.counts.messagesIn.rejected++;
    // Nothing else can tell a sender that wants no outcomes.
    if (isSettled) this.fail(error);
  }

  async #prepare(delivery: Delivery): Promise<{ topic: string; info: TopicInfo; draft: Draft }> {
    const { context, clientId, username, host } = this.session.connection;
    const sections = decodeSections(bytesOf(delivery));
    const address = this.#target.address ?? textOf(sections.properties[PropertyField.TO]);
    if (address === undefined) throw new AmqpError(Condition.NOT_FOUND, "the message has no destination");
    const { name, topic, info } = await this.#resolve(address);
    const kind = sections.annotations.find(([key]) => key.value === Annotation.DESTINATION_KIND)?.[1];
    const added: [string, string][] = [[BORN_HOST, host]];
    if (isTemporary(name)) added.push([Property.TAGS, name]);
    if (splitAddress(address).isTopic ?? (this.#target.isTopic || TOPIC_KINDS.includes(numberOf(kind)))) {
      this.#origin ??= originOf(clientId);
      added.push([JmsProperty.ORIGIN, this.#origin]);
    }
    const { maxMessageBytes, timerMaxDelayMs } = context.settings();
    const usesPriority = info.attributes.get("message.type") === "PRIORITY";
    const sending = {
      nowMs: context.clock.nowMs(),
      destination: name,
      maxMessageBytes,
      timerMaxDelayMs,
      username,
      added,
      usesPriority,
    };
    return { topic, info, draft: toStored(sections, sending) };
  }

  async #resolve(address: string): Promise<{ name: string; topic: string; info: TopicInfo }> {
    const { connection } = this.session;
    const name = await connection.context.cluster.nameOf(address);
    const topic = topicOf(name);
    await connection.authorize(onTopic(topic, "Pub"));
    connection.feeds.requireNotDeleted(name);
    const info = await connection.context.cluster.require(topic);
    connection.producers.onUse(info.masters);
    return { name, topic, info };
  }
}
