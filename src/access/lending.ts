// SPDX-License-Identifier: Apache-2.0
/**
 * The one way to act for a client on another server. That server sees only this one's own super user, so a request
 * is signed only if this server has checked its clients. One that checks nobody never signs. Nor does one whose dry
 * run has lately served a client that it would refuse: the other servers may be enforcing.
 */
import type { Clock } from "../base/loop/clock.ts";
import { RemotingClient, type RemotingClientOptions } from "../remoting/client.ts";

/** Longer than a call keeps working after its check. */
const WAIVED_CALL_MS = 180_000;

/**
 * Whose clients a `DelegatingClient` acts for. The ports count apart, or two servers in a dry run would keep each other from
 * signing for ever: an unsigned request is itself waived, on the other server's remoting port.
 */
export type ClientPort = "remoting" | "grpc" | "mqtt" | "amqp" | "any";

export interface Lender {
  /** Whether the port's clients have the rights for all that they are served. */
  mayLend(port: ClientPort): boolean;
}

/** When a dry run last served a request that it would refuse. */
export class Waivers {
  readonly #clock: Clock;
  readonly #lastMs = new Map<ClientPort, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @param request see `Caller.request` */
  note(request: string): void {
    const nowMs = this.#clock.monotonicMs();
    this.#lastMs.set(portOf(request), nowMs).set("any", nowMs);
  }

  hasRecent(port: ClientPort): boolean {
    return this.#clock.monotonicMs() - (this.#lastMs.get(port) ?? -Infinity) <= WAIVED_CALL_MS;
  }
}

function portOf(request: string): ClientPort {
  if (request === "mqtt" || request === "amqp") return request;
  return Number.isInteger(Number(request)) ? "remoting" : "grpc";
}

export class DelegatingClient extends RemotingClient {
  /** @param lender undefined while no access control is open; requests are then unsigned */
  constructor(
    readonly port: ClientPort,
    lender: () => Lender | undefined,
    options: Omit<RemotingClientOptions, "maySign">,
  ) {
    super({ ...options, maySign: () => lender()?.mayLend(port) ?? false });
  }
}

/** The type for code that acts for a client. A server's own `RemotingClient` does not have it. */
export type LentRequests = Pick<DelegatingClient, "request" | "port">;
