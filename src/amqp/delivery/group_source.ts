// SPDX-License-Identifier: Apache-2.0
import type { Clock } from "../../base/loop/clock.ts";
import { messageOf } from "../../base/message_of.ts";
import type { AdminPeer } from "../../requests/ask.ts";
import { PopApi } from "../../requests/pop_api.ts";
import { type LeaseSource, PopLease } from "../../requests/pop_lease.ts";
import type { ReceivedMessage } from "../../requests/received_message.ts";
import { TAG_EXPRESSION } from "../../protocol/bodies/subscription_data.ts";
import type { PopReceipt } from "../../protocol/pop_receipt.ts";
import { findConsumed } from "../cluster/reads.ts";
import type { Context } from "../context.ts";
import type { PollTarget } from "./polls.ts";

/** How long a master that knows no JMS commits, such as Apache's, is not asked about them. */
const UNSUPPORTED_PAUSE_MS = 60_000;
const ALL_MESSAGES = { expressionType: TAG_EXPRESSION, subString: "*" };

export type Lease = PopLease<GroupSource>;

/** A group's topic on one master. */
export class GroupSource implements LeaseSource {
  readonly clock: Clock;
  readonly api: PopApi;
  readonly #context: Context;
  readonly #group: string;
  /** The acknowledgements of this turn. */
  #batch: { receipts: PopReceipt[]; stored: Promise<boolean> } | undefined;
  #askFromMs = 0;

  constructor(context: Context, topic: string, group: string, readonly target: PollTarget) {
    this.clock = context.clock;
    this.api = new PopApi(group, topic);
    this.#context = context;
    this.#group = group;
  }

  call<T>(request: (broker: AdminPeer) => Promise<T>): Promise<T> {
    return request(this.#peer);
  }

  /** One attempt: the message of a request that fails comes again. */
  readonly persist = this.call;

  async pop(maxCount: number, waitMs: number): Promise<Lease[]> {
    const { amqpLeaseMs } = this.#context.settings();
    const endMs = this.clock.monotonicMs() + amqpLeaseMs;
    const popped = await this.api.pop(this.#peer, {
      brokerName: this.target.master.name,
      subscription: ALL_MESSAGES,
      from: "first",
      maxCount,
      invisibleMs: amqpLeaseMs,
      isRenewed: true,
      waitMs,
      nowMs: this.clock.nowMs(),
    });
    return popped.map((one) => new PopLease(this, one, endMs));
  }

  /** The indexes of the messages that a commit has consumed. If that is unknown, a second commit fails instead. */
  async findConsumed(messages: readonly ReceivedMessage[]): Promise<number[]> {
    if (this.clock.monotonicMs() < this.#askFromMs) return [];
    const found = await findConsumed(this.#peer, this.#group, messages);
    if (found === undefined) this.#askFromMs = this.clock.monotonicMs() + UNSUPPORTED_PAUSE_MS;
    return found ?? [];
  }

  ackTogether(receipt: PopReceipt): Promise<boolean> {
    this.#batch ??= { receipts: [], stored: Promise.resolve().then(() => this.#sendBatch()) };
    this.#batch.receipts.push(receipt);
    return this.#batch.stored;
  }

  async #sendBatch(): Promise<boolean> {
    const { receipts } = this.#batch!;
    this.#batch = undefined;
    await this.api.ackBatch(this.#peer, receipts).catch((error) => {
      const problem =
        `${this.target.master.name} may redeliver messages that ${this.#group} has acknowledged`;
      this.#context.log("warn", `${problem}: ${messageOf(error)}`);
      throw error;
    });
    return true;
  }

  get #peer(): AdminPeer {
    return this.#context.cluster.peer(this.target.master.address);
  }
}
