// SPDX-License-Identifier: Apache-2.0

/** Replaces a method of the real code. @returns a function that restores it */
export function plant<T, K extends keyof T>(
  prototype: T,
  name: K,
  defective: (original: T[K]) => T[K],
): () => void {
  const original = prototype[name];
  prototype[name] = defective(original);
  return () => void (prototype[name] = original);
}
