// SPDX-License-Identifier: Apache-2.0
/**
 * Delays responses to Go clients. They never flag a request as one-way, and close the socket without reading
 * the responses. The resulting TCP reset discards their unsent messages and offsets. Responses therefore wait
 * for an event loop turn without new input, which costs a few microseconds.
 */
import type { Clock } from "../base/loop/clock.ts";

/** Maximum delay, so that a peer that never stops sending still gets responses. */
const MAX_WAIT_MS = 2;
/** Maximum delay for a peer with a backlog of more than one turn; it may have closed already. */
const MAX_BACKLOG_WAIT_MS = 250;
/** Silence required after a backlog, since a paused socket takes a few turns to deliver more. */
const QUIET_MS = 2;
/** A peer still sending after the long delay has not closed, and is exempt from that delay for this long. */
const STAYING_MS = 10_000;

export class ResponseDelay {
  readonly #clock: Clock;
  #chunks = 0;
  /** -1 if no response is waiting. */
  #waitsSinceMs = -1;
  #newAtMs = 0;
  #hasBacklog = false;
  /** When the peer last outlasted the long delay. */
  #stayedAtMs = -Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Call when more input has arrived than this turn can serve. */
  onBacklog(): void {
    this.#hasBacklog = this.#clock.monotonicMs() - this.#stayedAtMs >= STAYING_MS;
  }

  /**
   * Call at the end of each turn while output is pending.
   * @param receivedChunks the connection's total so far
   */
  isOver(receivedChunks: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#waitsSinceMs < 0) this.#waitsSinceMs = nowMs;
    const isQuiet = receivedChunks === this.#chunks;
    this.#chunks = receivedChunks;
    if (!isQuiet) this.#newAtMs = nowMs;
    const waitedMs = nowMs - this.#waitsSinceMs;
    const isOver = this.#hasBacklog
      ? nowMs - this.#newAtMs >= QUIET_MS || waitedMs >= MAX_BACKLOG_WAIT_MS
      : isQuiet || waitedMs >= MAX_WAIT_MS;
    if (!isOver) return false;
    if (this.#hasBacklog && waitedMs >= MAX_BACKLOG_WAIT_MS) this.#stayedAtMs = nowMs;
    this.#hasBacklog = false;
    this.#waitsSinceMs = -1;
    return true;
  }
}
