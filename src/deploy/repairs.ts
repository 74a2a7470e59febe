// SPDX-License-Identifier: Apache-2.0
/**
 * Decides which servers get their new files at once, although the cluster is not whole: those that don't serve
 * anyway. A server that only fails to answer this machine may be serving its clients, so that alone is not enough.
 */
import type { ServerProblem } from "./server_problems.ts";
import { isAmong, type Server, titleOf } from "./servers.ts";

export class Repairs {
  /** When each server was first seen unhealthy, without a break since. */
  #unhealthySinceMs = new Map<string, number>();

  /**
   * @param servers all that are expected to serve
   * @param unproven those that have never served in a whole cluster
   * @param graceMs how long a server may take to settle
   */
  constructor(
    readonly servers: readonly Server[],
    readonly unproven: readonly Server[],
    readonly graceMs: number,
  ) {}

  /** The servers that are still unhealthy after the grace period. */
  lasting(problems: readonly ServerProblem[], nowMs: number): Server[] {
    const silent = problems.filter(({ isSilent }) => isSilent).map(({ server }) => server);
    const isCertain = ({ server, isSilent }: ServerProblem) =>
      !isSilent || isAmong(this.unproven, server) ||
      this.servers.some((peer) => peer.name === server.name && !isAmong(silent, peer));
    const titles = problems.filter(isCertain).map(({ server }) => titleOf(server));
    this.#unhealthySinceMs = new Map(
      titles.map((title) => [title, this.#unhealthySinceMs.get(title) ?? nowMs]),
    );
    return this.servers.filter((server) =>
      nowMs - (this.#unhealthySinceMs.get(titleOf(server)) ?? Infinity) >= this.graceMs
    );
  }

  /** Gives all servers their time again, because a repair of one may cure the others. */
  beginAnew(): void {
    this.#unhealthySinceMs.clear();
  }
}
