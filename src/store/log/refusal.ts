// SPDX-License-Identifier: Apache-2.0
import { type AppendKind, type RefusalReason, StoreRefusedError } from "../types.ts";

/** When several reasons apply, the most severe is reported. */
const WEIGHT: Record<RefusalReason, number> = {
  IS_COPY: 0,
  DISK_FULL: 1,
  WRITE_FAILED: 2,
  SYNC_FAILED: 3,
  REPLACED: 4,
  SHUT_DOWN: 5,
};

export interface CurrentRefusal {
  reason: RefusalReason;
  message: string;
}

/** Whether the store rejects appends, and why. */
export class Refusal {
  /** Whether copies go on for as long as the state of consumers does. */
  copiesIntoReserve = () => false;
  /** Keyed by source, since each source clears only its own reason. */
  readonly #reasons = new Map<string, CurrentRefusal>();
  #now: CurrentRefusal | undefined;
  #isFinal = false;
  #noRoom: ReadonlyMap<AppendKind, CurrentRefusal> | undefined;

  /** Undefined while new messages are accepted. */
  get now(): CurrentRefusal | undefined {
    return this.of("message");
  }

  of(kind: AppendKind): CurrentRefusal | undefined {
    return this.#now ?? this.#noRoom?.get(kind === "copy" && this.copiesIntoReserve() ? "state" : kind);
  }

  /** Sets the kinds of append for which the disk is too full. @param cause is added for new messages */
  lackRoomFor(kinds: readonly AppendKind[], message: string, cause?: string): void {
    const refusalOf = (kind: AppendKind): CurrentRefusal => ({
      reason: "DISK_FULL",
      message: kind === "message" && cause !== undefined ? `${message} (${cause})` : message,
    });
    this.#noRoom = kinds.length === 0 ? undefined : new Map(kinds.map((kind) => [kind, refusalOf(kind)]));
  }

  /**
   * @param isFinal only a restart helps
   * @param by the source, if several can report the same reason
   */
  refuse(reason: RefusalReason, message: string, isFinal: boolean, by: string = reason): void {
    const known = this.#reasons.get(by);
    if (known === undefined || WEIGHT[reason] > WEIGHT[known.reason]) {
      this.#reasons.set(by, { reason, message });
    }
    this.#isFinal ||= isFinal;
    this.#choose();
  }

  /** Clears the reason reported by this source. */
  accept(by: string): void {
    if (!this.#isFinal && this.#reasons.delete(by)) this.#choose();
  }

  #choose(): void {
    this.#now = undefined;
    for (const each of this.#reasons.values()) {
      if (this.#now === undefined || WEIGHT[each.reason] > WEIGHT[this.#now.reason]) this.#now = each;
    }
  }

  /** Whether something happened that only a restart can check. */
  get isFinal(): boolean {
    return this.#isFinal;
  }

  /** @throws StoreRefusedError while appends are rejected */
  check(kind: AppendKind = "message"): void {
    const refusal = this.of(kind);
    if (refusal !== undefined) throw new StoreRefusedError(refusal.reason, refusal.message);
  }
}
