// SPDX-License-Identifier: Apache-2.0
/**
 * A mirrored message carries its link and its source offset as a negative `preparedTransactionOffset`. No producer
 * can set that field, no retry inherits it, and it costs no byte. This is a stored format.
 */
type Marked = { readonly preparedTransactionOffset: number };

export const MAX_MIRROR_LINKS = 512;
export const MAX_MIRRORED_OFFSET = 2 ** 44 - 2;

const OFFSET_RANGE = 2 ** 44;

export function mirrorMark(linkNumber: number, sourceOffset: number): number {
  return -(linkNumber * OFFSET_RANGE + sourceOffset + 1);
}

export function isMirrored({ preparedTransactionOffset }: Marked): boolean {
  return preparedTransactionOffset < 0;
}

/** Undefined unless this link has stored the record. */
export function sourceOffsetOf(
  { preparedTransactionOffset }: Marked,
  linkNumber: number,
): number | undefined {
  const offset = -preparedTransactionOffset - 1 - linkNumber * OFFSET_RANGE;
  return offset >= 0 && offset <= MAX_MIRRORED_OFFSET ? offset : undefined;
}
