// SPDX-License-Identifier: Apache-2.0
/**
 * Stores a transaction. A master commits its part atomically, so the transaction goes to one master if any can
 * take all of it. Otherwise all sends are stored before any receipt, and a crash can duplicate but never lose.
 */
import { messageOf } from "../../base/message_of.ts";
import { stepByStep } from "../../base/loop/steps.ts";
import { refusal } from "../../requests/answer.ts";
import { decodeIndexes, encodeInSteps } from "../../protocol/bodies/jms_commit.ts";
import { RequestCode } from "../../protocol/request_code.ts";
import { ResponseCode } from "../../protocol/response_code.ts";
import { MAX_FRAME_BYTES } from "../../remoting/frame.ts";
import type { Master } from "../channel.ts";
import { type PlacedSend, type SessionSender, UnconfirmedError } from "../cluster/sender.ts";
import type { Context } from "../context.ts";
import { ignore, type UnsettledMessage } from "../delivery/feed.ts";
import type { Draft } from "../message/to_stored.ts";
import { AmqpError, Condition } from "../wire/errors.ts";
import type { Outcome } from "../wire/states.ts";

/** Leaves room for the header of a request to another broker. */
const MAX_REMOTE_BYTES = MAX_FRAME_BYTES - (64 << 10);
/** Plain sends are stored this many at a time, so that other clients are served in between. */
const BATCH_COUNT = 500;

/** The transaction may be stored, or a part of it if it is not atomic. */
export class InDoubtError extends AmqpError {
  constructor(cause: unknown) {
    super(Condition.INTERNAL, `the outcome of the commit is unknown: ${messageOf(cause)}`);
  }
}

export interface Send {
  readonly sender: SessionSender;
  readonly topic: string;
  readonly draft: Draft;
}

/** What one master stores at once. */
interface Step {
  readonly address: string;
  readonly sends: readonly PlacedSend[];
  readonly received: readonly UnsettledMessage[];
}

/** Leaves the messages that it has not settled to the caller. @throws InDoubtError, or else nothing is stored */
export async function commit(
  context: Context,
  sends: readonly Send[],
  retirements: readonly (readonly [UnsettledMessage, Outcome])[],
): Promise<void> {
  const topics = [...new Set(sends.map(({ topic }) => topic))];
  const masters = new Map(
    await Promise.all(
      topics.map(async (topic) => [topic, (await context.cluster.require(topic)).masters] as const),
    ),
  );
  const accepted = retirements.flatMap(([held, outcome]) => outcome === "accepted" ? [held] : []);
  const received = Map.groupBy(
    accepted.filter((held) => held.feed.receiptOf(held) !== undefined),
    (held) => held.feed.receiptOf(held)!.address,
  );
  const steps = stepsOf(placeAll(sends, masters, [...received.keys()]), received);
  const progress = new Progress(context);
  try {
    for (const step of steps) await progress.store(step);
  } catch (error) {
    throw progress.mayHaveStored ? new InDoubtError(error) : error;
  }
  const isAtomic = steps.length === 1 && progress.isAtomic;
  if (steps.length > 0) context.counts.commits[isAtomic ? "true" : "false"]++;
  // A message that was rejected or given back comes again if this fails, which does not undo the commit.
  await Promise.allSettled(retirements.map(([held, outcome]) => held.feed.settle(held, outcome)));
}

/** @param sources the masters of the received messages @throws AmqpError */
function placeAll(
  sends: readonly Send[],
  masters: ReadonlyMap<string, readonly Master[]>,
  sources: readonly string[],
): PlacedSend[] {
  const [first = [], ...others] = masters.values();
  const home = sends[0]?.sender.choose(
    first.filter(({ address }) =>
      sources.every((source) => source === address) &&
      others.every((list) => list.some((other) => other.address === address && other.writeQueueCount > 0))
    ),
  );
  return sends.map(({ sender, topic, draft }) => {
    const allowed = masters.get(topic)!.filter(({ address }) => address === (home?.address ?? address));
    return sender.place(topic, allowed, draft);
  });
}

/** The last sends share their step with the receipts of their master. */
function stepsOf(
  placed: readonly PlacedSend[],
  received: ReadonlyMap<string, readonly UnsettledMessage[]>,
): Step[] {
  const sending = [...Map.groupBy(placed, ({ address }) => address)]
    .sort(([a], [b]) => Number(received.has(a)) - Number(received.has(b)));
  const last = sending.at(-1)?.[0];
  return [
    ...sending.map(([address, sends]) => ({
      address,
      sends,
      received: address === last ? received.get(address) ?? [] : [],
    })),
    ...[...received].flatMap(([address, received]) =>
      address === last ? [] : [{ address, sends: [], received }]
    ),
  ];
}

class Progress {
  mayHaveStored = false;
  /** Whether each master has stored its step at once. */
  isAtomic = true;
  readonly #context: Context;

  constructor(context: Context) {
    this.#context = context;
  }

  async store(step: Step): Promise<void> {
    if (await this.#storeAtOnce(step)) return;
    this.isAtomic = false;
    await this.#sendEach(step.sends);
    if (step.received.length === 0) return;
    if (step.sends.length > 0 && await this.#storeAtOnce({ ...step, sends: [] })) return;
    this.mayHaveStored = true;
    await Promise.all(step.received.map((held) => held.feed.settle(held, "accepted")));
  }

  /** @returns false if the master can't do that, or the step is too large to reach it */
  async #storeAtOnce({ address, sends, received }: Step): Promise<boolean> {
    const { cluster, counts, settings } = this.#context;
    const receipts = received.map((held) => held.feed.receiptOf(held)!);
    const body = await stepByStep(encodeInSteps({ sends, receipts }));
    if (address !== settings().address && body.length > MAX_REMOTE_BYTES) return false;
    const response = await cluster.request(address, { code: RequestCode.COMMIT_JMS_TRANSACTION, body })
      .catch((error) => ({ code: ResponseCode.FLUSH_DISK_TIMEOUT, remark: messageOf(error), body: null }));
    const { code } = response;
    if (code === ResponseCode.REQUEST_CODE_NOT_SUPPORTED) return false;
    if (code === ResponseCode.SUCCESS) {
      this.mayHaveStored = true;
      counts.messagesIn.stored += sends.length;
      // The commit has consumed them. If an acknowledgement is lost, the message is dropped when it comes again.
      for (const held of received) held.feed.settle(held, "accepted").catch(ignore);
      return true;
    }
    if (code !== ResponseCode.MESSAGE_ILLEGAL) sends[0]?.sender.avoid(address);
    if (code === ResponseCode.TOPIC_NOT_EXIST) sends.forEach(({ topic }) => cluster.forget(topic));
    const isUnknown = code === ResponseCode.FLUSH_DISK_TIMEOUT;
    this.mayHaveStored ||= isUnknown;
    // Only the master can tell whether these are still due.
    const doubtful = isUnknown ? received : decodeIndexes(response.body).map((index) => received[index]);
    for (const held of doubtful) held.feed.forget(held);
    throw refusal(response);
  }

  async #sendEach(sends: readonly PlacedSend[]): Promise<void> {
    for (let from = 0; from < sends.length; from += BATCH_COUNT) {
      const batch = sends.slice(from, from + BATCH_COUNT);
      const results = await Promise.allSettled(batch.map((send) => send.sender.store(send)));
      const errors = results.flatMap((result) => result.status === "rejected" ? [result.reason] : []);
      this.mayHaveStored ||= errors.length < batch.length ||
        errors.some((one) => one instanceof UnconfirmedError);
      if (errors.length > 0) throw errors[0];
    }
  }
}
