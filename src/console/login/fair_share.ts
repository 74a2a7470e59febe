// SPDX-License-Identifier: Apache-2.0
/** The key to drop from a full table: the first of the user with the most, so that nobody pushes others out. */
export function keyToDrop<T>(
  table: ReadonlyMap<string, T>,
  userOf: (entry: T) => string | undefined,
): string {
  const shares = Map.groupBy(table, ([, entry]) => userOf(entry));
  const [[key]] = shares.values().reduce((most, share) => share.length > most.length ? share : most);
  return key;
}
