// SPDX-License-Identifier: Apache-2.0
/** Runs a case of the contract for pairs of sending and receiving protocol. */
import { until } from "../../../harness/until.ts";
import type {
  Incoming,
  Outgoing,
  Protocol,
  ProtocolName,
  ReceiveOptions,
  Receiver,
  Sender,
} from "./protocol.ts";
import type { Defer, World } from "./world.ts";

/** The protocols that don't follow a rule, on purpose. */
export interface Differences {
  readonly senders?: Partial<Record<ProtocolName, string>>;
  readonly receivers?: Partial<Record<ProtocolName, string>>;
}

/** A sender and a receiver with a topic of their own. */
export class Pair {
  readonly topic: string;
  /** Undefined if the receiving protocol has no groups. */
  readonly group: string | undefined;
  receiver!: Receiver;
  #sender: Sender | undefined;

  constructor(readonly world: World, readonly from: Protocol, readonly to: Protocol) {
    this.topic = `${world.topicPrefix}${from.name}-${to.name}`;
    this.group = to.groupOf(this.topic);
  }

  differs({ senders = {}, receivers = {} }: Differences): boolean {
    return this.from.name in senders || this.to.name in receivers;
  }

  async listen(options: ReceiveOptions = {}): Promise<void> {
    this.receiver = await this.to.receiver(this.world, this.topic, options);
  }

  async send(message: Outgoing): Promise<void> {
    this.#sender ??= await this.from.sender(this.world, this.topic);
    await this.#sender.send(message);
  }

  /** Whether the message was acknowledged. */
  isAccepted(message: Outgoing): Promise<boolean> {
    return this.send(message).then(() => true, () => false);
  }

  /** The bodies of all messages received so far. */
  get bodies(): string[] {
    return this.receiver.received.map(({ body }) => String(body));
  }

  /** Waits for the message with this body. */
  async receive(body: string): Promise<Incoming> {
    await until(() => this.bodies.includes(body));
    return this.receiver.received[this.bodies.indexOf(body)];
  }

  /** Sends a message, and waits for the next one. */
  async pass(message: Outgoing): Promise<Incoming> {
    const { received } = this.receiver;
    const count = received.length;
    await this.send(message);
    await until(() => received.length > count);
    return received[count];
  }
}

/** Runs a step for all pairs at once. @throws an error that names each pair that failed */
export type EachPair = (step: (pair: Pair) => unknown) => Promise<void>;

export interface Case {
  readonly name: string;
  readonly needsSecondSet: boolean;
  run(each: EachPair, world: World): Promise<void>;
}

/** Filled by `contract`; import it from `cases.ts`. */
export const CASES: Case[] = [];

export function contract(name: string, run: Case["run"], { needsSecondSet = false } = {}): void {
  CASES.push({ name, run, needsSecondSet });
}

export async function runCase(
  { run }: Case,
  openWorld: (defer: Defer) => Promise<World>,
  protocols: readonly (readonly [from: Protocol, to: Protocol])[],
): Promise<void> {
  const cleanUps: (() => unknown)[] = [];
  try {
    const world = await openWorld((cleanUp) => cleanUps.unshift(cleanUp));
    const pairs = protocols.map(([from, to]) => new Pair(world, from, to));
    const each: EachPair = async (step) => {
      const results = await Promise.allSettled(pairs.map(async (pair) => await step(pair)));
      const failed = pairs.map(({ topic }, at) => ({ topic, error: results[at].reason }))
        .filter(({ error }) => error);
      const lines = [...Map.groupBy(failed, ({ error }) => error.message)]
        .map(([message, same]) => `${same.map(({ topic }) => topic).join(" ")}: ${message}`);
      if (lines.length > 0) throw new Error(lines.join("\n"), { cause: failed[0].error });
    };
    await each(({ topic }) => world.putTopic(topic));
    await run(each, world);
  } finally {
    for (const cleanUp of cleanUps) await cleanUp();
  }
}
