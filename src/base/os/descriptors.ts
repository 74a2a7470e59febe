// SPDX-License-Identifier: Apache-2.0
/**
 * The process's one budget of file descriptors. All client ports draw from the same share, so what is left for the
 * store, replication and outgoing connections does not depend on how many ports are open.
 */
import type { EventEmitter } from "node:events";
import { type MemoryBudget, memoryBudget } from "../memory/memory_budget.ts";
import { brokersInProcess } from "../memory/process_share.ts";
import { readSystemFile } from "./system_file.ts";

/** The share of descriptors for the connections of all client ports together. */
export const CLIENT_SHARE = 0.75;
/** gRPC, MQTT and AMQP stop earlier, which keeps room for brokers and operators on the remoting ports. */
export const PROTOCOL_SHARE = 0.6;
/** A proxy has no store. Its connections to brokers go on into that share, so that admitted clients reach theirs. */
export const RELAY_SHARE = 0.87;
export const STORE_SHARE = 0.12;
/** For each HTTP port. They stay out of the pool, so that probes and operators get through when clients fill it. */
export const HTTP_SHARE = 0.04;

/** The memory that a connection counts with. An idle one takes 6 to 15 KB. */
const CONNECTION_BYTES = 16_384;

let known: number | undefined;

/**
 * The file descriptor limit (`ulimit -n`), or Infinity if unknown. A process at the limit can't accept
 * connections, and Deno never resumes accepting.
 */
export function descriptorLimit(): number {
  known ??= Number(
    /^Max open files\s+([0-9]+)/m.exec(readSystemFile("/proc/self/limits") ?? "")?.[1] ?? Infinity,
  );
  return known;
}

/** A share of this thread's part of the limit. */
export function descriptorsFor(share: number): number {
  return Math.floor(descriptorLimit() / brokersInProcess() * share);
}

/** The connections of a port that have sent no request yet. */
export interface SilentConnections {
  readonly pending: number;
  /** Closes the oldest. False if there is none. */
  evict(): boolean;
}

/** Counts the connections of several ports. */
export class ConnectionPool {
  readonly ports = new Set<SilentConnections>();
  #heldCount = 0;
  #memoryBytes = memoryBudget().totalBytes;
  /** One listener for all sockets: a closure for each would cost thousands of idle clients memory. */
  readonly #onClose = () => void this.#heldCount--;

  resize({ totalBytes }: MemoryBudget): void {
    this.#memoryBytes = totalBytes;
  }

  /** The connections that a share of the file descriptors allows, and the same share of the memory. */
  maxCountFor(share: number): number {
    return Math.min(descriptorsFor(share), Math.floor(this.#memoryBytes * share / CONNECTION_BYTES));
  }

  get count(): number {
    return [...this.ports].reduce((sum, { pending }) => sum + pending, this.#heldCount);
  }

  /** Counts a socket that is no longer pending, until it closes. */
  hold(socket: EventEmitter & { readonly destroyed: boolean }): void {
    if (socket.destroyed) return;
    this.#heldCount++;
    socket.on("close", this.#onClose);
  }

  /** Whether a new connection fits under `maxCount`, if need be in place of a pending one of any port. */
  makeRoom(maxCount: number): boolean {
    let pendingCount = 0;
    let fullest: SilentConnections | undefined;
    for (const port of this.ports) {
      pendingCount += port.pending;
      if (port.pending > (fullest?.pending ?? 0)) fullest = port;
    }
    if (this.#heldCount + pendingCount < maxCount) return true;
    return this.#heldCount < maxCount && fullest !== undefined && fullest.evict();
  }
}

/** The pool of this thread. */
export const clientConnections = new ConnectionPool();
