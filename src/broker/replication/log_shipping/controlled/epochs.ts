// SPDX-License-Identifier: Apache-2.0
/**
 * An epoch is the part of the log that one master wrote after one election. Two logs with the same entry are
 * equal up to the earlier end of that epoch. Epochs without messages keep their entry: an Apache slave that
 * knows only such an entry could otherwise find nothing in common.
 */

export interface Epoch {
  readonly epoch: number;
  readonly startOffset: number;
}

/** A log's epochs, oldest first, and its end. */
export interface EpochHistory {
  readonly epochs: readonly Epoch[];
  readonly endOffset: number;
}

/** Where a member keeps its epochs. */
export interface EpochStore {
  readonly entries: readonly Epoch[];
  /** Durable on return. @throws I/O errors */
  replace(entries: readonly Epoch[]): void;
}

/** The entry that covers the byte at `offset`. */
export function epochAt(epochs: readonly Epoch[], offset: number): Epoch | undefined {
  for (let index = epochs.length - 1; index >= 0; index--) {
    if (epochs[index].startOffset <= offset) return epochs[index];
  }
  return undefined;
}

/** How far a log goes. The later of two logs has every confirmed message of the earlier. */
export interface LogEnd {
  /** -1 if the log has none. */
  readonly epoch: number;
  readonly maxOffset: number;
}

export function logEndOf({ epochs, endOffset }: EpochHistory): LogEnd {
  return { epoch: epochAt(epochs, endOffset)?.epoch ?? -1, maxOffset: endOffset };
}

export function compareEnds(one: LogEnd, other: LogEnd): number {
  return one.epoch - other.epoch || one.maxOffset - other.maxOffset;
}

/** The offset up to which two logs are equal by their epochs; undefined if they share no entry. */
export function commonEnd(one: EpochHistory, other: EpochHistory): number | undefined {
  for (let index = one.epochs.length - 1; index >= 0; index--) {
    const { epoch, startOffset } = one.epochs[index];
    const otherIndex = other.epochs.findIndex((its) =>
      its.epoch === epoch && its.startOffset === startOffset
    );
    if (otherIndex >= 0) return Math.min(endOf(one, index), endOf(other, otherIndex));
  }
  return undefined;
}

function endOf({ epochs, endOffset }: EpochHistory, index: number): number {
  return Math.min(epochs[index + 1]?.startOffset ?? Infinity, endOffset);
}

/** Whether epochs rise and their starts never fall. */
export function isOrdered(epochs: readonly Epoch[]): boolean {
  return epochs.every(({ epoch, startOffset }, index) =>
    epoch > (epochs[index - 1]?.epoch ?? -1) && Number.isSafeInteger(startOffset) &&
    startOffset >= (epochs[index - 1]?.startOffset ?? 0)
  );
}

/** Formats epochs like the epoch file: `1-0, 2-4096`. */
export function describeEpochs(epochs: readonly Epoch[]): string {
  return epochs.map(({ epoch, startOffset }) => `${epoch}-${startOffset}`).join(", ") || "none";
}
