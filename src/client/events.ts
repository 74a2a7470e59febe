// SPDX-License-Identifier: Apache-2.0
/** What a client tells its application besides the results of calls. */
import { getLogger } from "@logtape/logtape";
import { messageOf } from "../base/message_of.ts";
import { printable } from "../base/text/printable.ts";

const logger = getLogger(["rmq", "client"]);

export interface ClientEvents {
  /** A failure that no call can report, such as a handler's exception, which is its `cause`. The client goes on. */
  error: Error;
  /** With the `host:port` of a name server or broker. */
  connect: string;
  disconnect: string;
}

type Listener<E extends keyof ClientEvents> = (value: ClientEvents[E]) => void;

/** Unlike Node's EventEmitter, it does not throw an error that nobody listens to: it prints it. */
export class EventSource {
  readonly #listeners: { [E in keyof ClientEvents]: Set<Listener<E>> } = {
    error: new Set(),
    connect: new Set(),
    disconnect: new Set(),
  };

  on<E extends keyof ClientEvents>(event: E, listener: Listener<E>): this {
    if (!Object.hasOwn(this.#listeners, event)) {
      throw new TypeError(`unknown event ${event}; there are ${Object.keys(this.#listeners).join(", ")}`);
    }
    this.#listeners[event].add(listener);
    return this;
  }

  off<E extends keyof ClientEvents>(event: E, listener: Listener<E>): this {
    this.#listeners[event]?.delete(listener);
    return this;
  }

  protected readonly report: Report = (what, cause) => {
    const error = new Error(`${what}: ${messageOf(cause)}`, { cause });
    logger.warn("{what}: {error}", { what, error: cause });
    if (this.#listeners.error.size > 0) this.#emit("error", error);
    else if (!logger.isEnabledFor("warning")) console.error(`rmq: ${printable(what)}:`, cause);
  };

  protected reportConnection(connection: { onClose(listener: () => void): void }, address: string): void {
    this.#emit("connect", address);
    connection.onClose(() => this.#emit("disconnect", address));
  }

  /** Later, so that a listener's exception can't break the client. */
  #emit<E extends keyof ClientEvents>(event: E, value: ClientEvents[E]): void {
    for (const listener of this.#listeners[event]) queueMicrotask(() => listener(value));
  }
}

export type Report = (what: string, cause: unknown) => void;
