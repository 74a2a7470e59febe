// SPDX-License-Identifier: Apache-2.0
/** What the contract needs from a client of each protocol. */
import type { Buffer } from "node:buffer";
import type { World } from "./world.ts";

export type ProtocolName = "remoting" | "gRPC" | "proxy" | "MQTT" | "AMQP";

export interface Outgoing {
  readonly body: string | Buffer;
  readonly tag?: string;
  /** Set the way an application sets its own properties. */
  readonly properties?: Record<string, string>;
  /** Set in the protocol's own field. */
  readonly timeToLiveSeconds?: number;
  readonly deliverAtMs?: number;
}

export interface Incoming {
  readonly body: Buffer;
  readonly tag: string | undefined;
  /** What the application sees as properties. */
  readonly properties: Record<string, string>;
}

export interface Sender {
  /** Resolves once the message is acknowledged, and rejects if it is refused. */
  send(message: Outgoing): Promise<void>;
}

export interface Receiver {
  /** Grows as messages arrive. */
  readonly received: Incoming[];
  /** Takes no more messages until `resume`. */
  pause(): Promise<void>;
  resume(): Promise<void>;
}

export interface ReceiveOptions {
  /** Gives up on each message instead of acknowledging it. */
  readonly rejects?: boolean;
}

export interface Protocol {
  readonly name: ProtocolName;
  sender(world: World, topic: string): Promise<Sender>;
  /** The group that `receiver` will use. */
  groupOf(topic: string): string | undefined;
  receiver(world: World, topic: string, options: ReceiveOptions): Promise<Receiver>;
}
