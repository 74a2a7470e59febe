// SPDX-License-Identifier: Apache-2.0
/**
 * The memory for incomplete frames, shared by a server's connections. A large frame reserves its whole length before
 * more of it is read, so a reservation can always complete. Without room its connection waits, and TCP slows the
 * sender down. While any connection waits, those that sit on a reservation are closed.
 */
import { clientBuffers } from "../base/memory/client_buffers.ts";
import type { Clock, Timer } from "../base/loop/clock.ts";

/** An incomplete frame needs no reservation up to this size. */
export const UNRESERVED_BYTES = 65_536;
const MAX_RESERVED_BYTES = 134_217_728;
/** The part for connections without an admitted request, so that they can't starve the others. */
const MAX_STRANGERS_BYTES = 67_108_864;
const WATCH_MS = 500;
/** A holder is closed after this many rounds of watching without a byte, or `MAX_ROUNDS` in all. */
const MAX_SILENT_ROUNDS = 2;
const MAX_ROUNDS = 20;

export interface FrameReader {
  /** Grows whenever bytes arrive. */
  readonly progress: number;
  /** The reservation that it has waited for is made. Must not read at once. */
  onReserved(): void;
  /** Must call `release`. */
  closeStalled(): void;
}

interface Claim {
  readonly bytes: number;
  readonly isStranger: boolean;
  progress: number;
  silentRounds: number;
  rounds: number;
}

export class FrameBudget {
  readonly #clock: Clock;
  readonly #holders = new Map<FrameReader, Claim>();
  /** Oldest first. */
  readonly #waiters = { admitted: new Map<FrameReader, Claim>(), strangers: new Map<FrameReader, Claim>() };
  #reservedBytes = 0;
  #strangersBytes = 0;
  #watch: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @returns false if the reader must wait for `onReserved` */
  reserve(reader: FrameReader, bytes: number, isStranger: boolean): boolean {
    const claim = { bytes, isStranger, progress: -1, silentRounds: 0, rounds: 0 };
    if (this.#watch === undefined && this.#fits(claim)) {
      this.#grant(reader, claim);
      return true;
    }
    this.#waiters[isStranger ? "strangers" : "admitted"].set(reader, claim);
    this.#watch ??= this.#clock.every(WATCH_MS, () => this.#closeStalled());
    this.#serveWaiters();
    return this.#holders.has(reader);
  }

  /** Ends a reservation, or the wait for one. */
  release(reader: FrameReader): void {
    const claim = this.#holders.get(reader);
    if (claim === undefined) {
      for (const waiters of Object.values(this.#waiters)) waiters.delete(reader);
    } else {
      this.#holders.delete(reader);
      this.#reservedBytes -= claim.bytes;
      if (claim.isStranger) this.#strangersBytes -= claim.bytes;
    }
    if (this.#watch !== undefined) this.#serveWaiters();
  }

  #fits({ bytes, isStranger }: Claim): boolean {
    const maxBytes = Math.min(MAX_RESERVED_BYTES, clientBuffers.halfBytes);
    const maxStrangersBytes = Math.min(MAX_STRANGERS_BYTES, maxBytes / 2);
    return !clientBuffers.isStoringFull && this.#reservedBytes + bytes <= maxBytes &&
      (!isStranger || this.#strangersBytes + bytes <= maxStrangersBytes);
  }

  #grant(reader: FrameReader, claim: Claim): void {
    this.#holders.set(reader, claim);
    this.#reservedBytes += claim.bytes;
    if (claim.isStranger) this.#strangersBytes += claim.bytes;
  }

  readonly #serveWaiters = (): void => {
    if (clientBuffers.isStoringFull) return clientBuffers.whenStored(this.#serveWaiters);
    for (const waiters of [this.#waiters.admitted, this.#waiters.strangers]) {
      for (const [reader, claim] of waiters) {
        if (!this.#fits(claim)) return;
        waiters.delete(reader);
        this.#grant(reader, claim);
        reader.onReserved();
      }
    }
    this.#watch?.cancel();
    this.#watch = undefined;
  };

  /** Counts rounds, not time, so that a pause of this process does not look like a stalled sender. */
  #closeStalled(): void {
    for (const [reader, claim] of [...this.#holders]) {
      claim.silentRounds = reader.progress === claim.progress ? claim.silentRounds + 1 : 0;
      claim.progress = reader.progress;
      claim.rounds++;
      if (claim.silentRounds >= MAX_SILENT_ROUNDS || claim.rounds >= MAX_ROUNDS) reader.closeStalled();
    }
  }
}
