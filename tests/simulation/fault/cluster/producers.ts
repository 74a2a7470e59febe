// SPDX-License-Identifier: Apache-2.0
/** The application that sends to the topic which all groups read. */
import type { Buffer } from "node:buffer";
import { type OutgoingMessage, Producer } from "../../../../src/client/mod.ts";
import type { Decision } from "../../../../src/client/transactions.ts";
import type { Process } from "./runtime/process.ts";
import { DELAY_LEVELS_MS, ROOT } from "./servers.ts";
import type { World } from "./world.ts";

export const TOPIC = "orders";

/** What handlers do with a message until the healing begins. */
export type Trouble = "none" | "fails-once" | "fails" | "hangs" | "crashes";

export interface Order
  extends Pick<OutgoingMessage, "delayMs" | "delayLevel" | "ttlMs" | "brokerName" | "tags"> {
  readonly topic?: string;
  readonly key?: string | undefined;
  readonly trouble?: Trouble;
}

/** Finds bodies, with their ids. */
export const BODY = /#(\d+) [a-z-]+ \./g;

export function bodyOf(id: number, trouble: Trouble = "none"): string {
  return `#${id} ${trouble} `.padEnd(20 + id * 37 % 200, ".");
}

export function parseBody(body: Uint8Array | string): { id: number; trouble: Trouble } {
  const [id, trouble] = (typeof body === "string" ? body : new TextDecoder().decode(body)).split(" ");
  return { id: Number(id.slice(1)), trouble: trouble as Trouble };
}

/** The messages whose bodies are in these bytes. */
export function idsIn(packet: Buffer): number[] {
  return [...packet.toString("latin1").matchAll(BODY)].map(([, id]) => Number(id));
}

/** The options that all clients have. */
export function connectionOf(world: World, user = "team") {
  const credentials = { accessKey: user, secretKey: ROOT.secretKey };
  const nameServers = world.servers.addressOf(world.servers.nameServerOfClients);
  return { nameServers, ...world.has("access control") && { credentials } };
}

export class Producers {
  readonly process: Process;
  /** The outcomes of local transactions, by message id. */
  readonly decisions = new Map<number, Decision>();
  producer!: Producer;
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
    this.process = world.spawn("producer", () => {
      this.producer = new Producer({
        ...connectionOf(world),
        group: "shop",
        // Only attempts that certainly stored nothing are repeated, so each message is stored at most once.
        retries: 0,
        failoverTimeoutMs: 10_000,
        decide: ({ body }) => this.decisions.get(parseBody(body).id) ?? "ROLLBACK",
      }).on("error", () => {});
    });
  }

  /** Tells the model of a message. @returns its id */
  announce(
    { key, ttlMs, delayLevel, delayMs = delayLevel && DELAY_LEVELS_MS[delayLevel - 1] }: Order,
  ): number {
    return this.#world.model.sent({ topic: TOPIC, key, ttlMs, delayMs });
  }

  /** @returns the ids */
  send(orders: readonly Order[]): number[] {
    return orders.map((order) => {
      const id = this.announce(order);
      this.#world.work(this.process, () => this.attempt(id, order));
      return id;
    });
  }

  /** @returns whether the message is acknowledged */
  async attempt(id: number, order: Order, properties: Record<string, string> = {}): Promise<boolean> {
    const { model } = this.#world;
    const { key, trouble, ...options } = order;
    const message = { topic: TOPIC, ...options, body: bodyOf(id, trouble), keys: `k${id}`, properties };
    try {
      const { status, brokerName: broker, queueId, queueOffset: offset } = await this.producer
        .send({ ...message, messageGroup: key });
      if (status !== "SEND_OK") throw new Error(status);
      const isDelayed = order.delayMs !== undefined || order.delayLevel !== undefined;
      model.acknowledged(id, isDelayed ? undefined : { broker, queueId, offset });
      return true;
    } catch (error) {
      model.note(id, `is not acknowledged: ${(error as Error).message}`);
      return false;
    }
  }
}

export function idsText(ids: readonly number[]): string {
  return ids.length === 1 ? `#${ids[0]}` : `#${ids[0]} to #${ids.at(-1)}`;
}
